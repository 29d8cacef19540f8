//! A bucket's website configuration: its XML, its limits, and which rule applies to a request. Pure.

use std::{collections::HashMap, sync::Arc};

use dulse_s3_store::{
    error::Error,
    metadata::{rows::Bucket, rows::WEBSITE_SETTING, store::Store, xml::Element},
};
use http::{StatusCode, uri::Authority};
use parking_lot::Mutex;

use crate::api::{
    bucket::settings::{DeclaredAs, OnImport, Setting},
    documents::schema::{Schema, parent, text},
    error_codes::ErrorCode,
    errors::{S3Result, s3_error},
    request::head::MAX_KEY_BYTES,
};

/// The maximum number of routing rules, as on AWS.
const MAX_RULES: usize = 50;
/// The maximum size of a website configuration. It is stored in the bucket's row, which every
/// request to the bucket reads and which must fit in a commit.
const MAX_XML_BYTES: usize = 32 << 10;
/// The maximum length of a redirect's `HostName`: enough for a DNS name and a port.
const MAX_AUTHORITY_BYTES: usize = 260;
const REDIRECT_CODES: [u16; 7] = [301, 302, 303, 304, 305, 307, 308];
const MAX_CACHED: usize = 256;

const RULE: Schema = parent(
    "RoutingRule",
    &[
        parent("Condition", &[text("HttpErrorCodeReturnedEquals"), text("KeyPrefixEquals")]),
        parent(
            "Redirect",
            &[
                text("HostName"),
                text("HttpRedirectCode"),
                text("Protocol"),
                text("ReplaceKeyPrefixWith"),
                text("ReplaceKeyWith"),
            ],
        )
        .required(),
    ],
);
pub const WEBSITE: Setting = Setting {
    subresource: "website",
    schema: parent(
        WEBSITE_SETTING,
        &[
            parent("RedirectAllRequestsTo", &[text("HostName").required(), text("Protocol")]),
            parent("IndexDocument", &[text("Suffix").required()]),
            parent("ErrorDocument", &[text("Key").required()]),
            parent("RoutingRules", &[RULE.repeated()]),
        ],
    ),
    absent: ErrorCode::NoSuchWebsiteConfiguration,
    validate,
    on_import: OnImport::Overwrite,
    declared_as: Some(DeclaredAs { label: "website", change: "set website", rule: None }),
};

/// The website of an imported bucket. It is kept as the source has it, even with rules that have no
/// effect.
pub const IMPORTED_WEBSITE: Setting = Setting { validate: validate_storable, ..WEBSITE };

/// A parsed website configuration. `RedirectAllRequestsTo` is represented as one rule without a
/// condition.
#[derive(Default)]
pub(super) struct Website {
    pub(super) index_suffix: String,
    pub(super) error_key: Option<String>,
    rules: Vec<Rule>,
}

pub(super) struct Rule {
    pub(super) key_prefix: String,
    /// The error status that triggers the rule after a failed read. If `None`, the rule applies
    /// instead of the read.
    error_status: Option<StatusCode>,
    pub(super) is_tls: Option<bool>,
    pub(super) host: Option<String>,
    pub(super) replacement: Replacement,
    pub(super) status: StatusCode,
}

pub(super) enum Replacement {
    None,
    Prefix(String),
    Key(String),
}

/// Rejects a website configuration that could not be served as written. `document` must already
/// match the schema.
fn validate(store: &Store, document: &mut Element) -> S3Result<()> {
    for rule in Website::parse(document)?.rules {
        let replacement = match &rule.replacement {
            Replacement::None => "",
            Replacement::Prefix(text) | Replacement::Key(text) => text,
        };
        if let Some(text) = [&rule.key_prefix, replacement].iter().find(|it| it.starts_with('/')) {
            return Err(s3_error!(
                InvalidArgument,
                "a routing rule's keys and prefixes have no leading slash: remove it from {text:?}"
            ));
        }
    }
    validate_storable(store, document)
}

fn validate_storable(_: &Store, document: &mut Element) -> S3Result<()> {
    Website::parse(document)?;
    if document.to_xml().len() > MAX_XML_BYTES {
        return Err(s3_error!(
            InvalidRequest,
            "a website configuration can have at most {MAX_XML_BYTES} bytes of XML"
        ));
    }
    Ok(())
}

impl Website {
    fn parse(document: &Element) -> S3Result<Self> {
        if let Some(target) = document.child("RedirectAllRequestsTo") {
            if document.children.iter().any(|it| it.name != target.name && it.has_text()) {
                return Err(s3_error!(
                    InvalidArgument,
                    "RedirectAllRequestsTo cannot be combined with an index document, an error \
                     document or routing rules"
                ));
            }
            return Ok(Self {
                rules: vec![Rule::parse(&Element::default(), target)?],
                ..Self::default()
            });
        }
        let index = document.child("IndexDocument").ok_or_else(|| {
            s3_error!(InvalidArgument, "a website requires IndexDocument or RedirectAllRequestsTo")
        })?;
        let index_suffix = key_text(index, "Suffix")?.unwrap_or_default();
        if index_suffix.is_empty() || index_suffix.contains('/') {
            return Err(s3_error!(
                InvalidArgument,
                "the Suffix of IndexDocument must be a name without a slash, such as index.html"
            ));
        }
        let error_key = document.child("ErrorDocument").map(|it| key_text(it, "Key"));
        let error_key = error_key.transpose()?.flatten();
        if error_key.as_deref() == Some("") {
            return Err(s3_error!(InvalidArgument, "the Key of ErrorDocument must not be empty"));
        }
        let rules = document.child("RoutingRules").map_or(Ok(Vec::new()), parse_rules)?;
        Ok(Self { index_suffix, error_key, rules })
    }

    /// The first routing rule that matches a key. `failure` is `None` before the read, or the
    /// status with which the read failed.
    pub(super) fn rule_for(&self, key: &str, failure: Option<StatusCode>) -> Option<&Rule> {
        self.rules
            .iter()
            .find(|rule| rule.error_status == failure && key.starts_with(&rule.key_prefix))
    }
}

fn parse_rules(list: &Element) -> S3Result<Vec<Rule>> {
    if list.children.len() > MAX_RULES {
        return Err(s3_error!(
            InvalidRequest,
            "a website can have at most {MAX_RULES} routing rules"
        ));
    }
    let unconditional = Element::default();
    let parse = |rule: &Element| {
        let redirect = rule.child("Redirect").filter(|it| !it.children.is_empty());
        let redirect = redirect
            .ok_or_else(|| s3_error!(InvalidRequest, "the Redirect of a routing rule is empty"))?;
        Rule::parse(rule.child("Condition").unwrap_or(&unconditional), redirect)
    };
    list.children.iter().map(parse).collect()
}

impl Rule {
    fn parse(condition: &Element, redirect: &Element) -> S3Result<Self> {
        let prefix = key_text(redirect, "ReplaceKeyPrefixWith")?;
        let replacement = match (prefix, key_text(redirect, "ReplaceKeyWith")?) {
            (None, None) => Replacement::None,
            (Some(prefix), None) => Replacement::Prefix(prefix),
            (None, Some(key)) => Replacement::Key(key),
            (Some(_), Some(_)) => {
                return Err(s3_error!(
                    InvalidRequest,
                    "a routing rule can have ReplaceKeyPrefixWith or ReplaceKeyWith, not both"
                ));
            }
        };
        let error_status = condition.text_of("HttpErrorCodeReturnedEquals").map(error_status);
        let status = redirect.text_of("HttpRedirectCode").map(redirect_status);
        Ok(Self {
            key_prefix: key_text(condition, "KeyPrefixEquals")?.unwrap_or_default(),
            error_status: error_status.transpose()?,
            is_tls: redirect.text_of("Protocol").map(is_tls).transpose()?,
            host: redirect.text_of("HostName").map(host).transpose()?,
            replacement,
            status: status.transpose()?.unwrap_or(StatusCode::MOVED_PERMANENTLY),
        })
    }
}

/// The text of a child element that holds an object key or part of one, checked against the maximum
/// key length.
fn key_text(parent: &Element, name: &str) -> S3Result<Option<String>> {
    match parent.text_of(name) {
        Some(text) if text.len() > MAX_KEY_BYTES => {
            Err(s3_error!(InvalidArgument, "{name} can have at most {MAX_KEY_BYTES} bytes"))
        }
        text => Ok(text.map(str::to_owned)),
    }
}

fn error_status(text: &str) -> S3Result<StatusCode> {
    let status = text.trim().parse::<StatusCode>().ok();
    status.filter(|it| it.is_client_error() || it.is_server_error()).ok_or_else(|| {
        s3_error!(InvalidRequest, "invalid HttpErrorCodeReturnedEquals {text:?}: use 400 to 599")
    })
}

fn redirect_status(text: &str) -> S3Result<StatusCode> {
    let status = text.trim().parse::<StatusCode>().ok();
    status.filter(|it| REDIRECT_CODES.contains(&it.as_u16())).ok_or_else(|| {
        s3_error!(InvalidRequest, "invalid HttpRedirectCode {text:?}: use 301 to 305, 307 or 308")
    })
}

fn is_tls(protocol: &str) -> S3Result<bool> {
    match protocol {
        "http" => Ok(false),
        "https" => Ok(true),
        _ => Err(s3_error!(InvalidRequest, "invalid Protocol {protocol:?}: use http or https")),
    }
}

fn host(text: &str) -> S3Result<String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    let is_valid = text.len() <= MAX_AUTHORITY_BYTES
        && text.bytes().all(is_plain)
        && text.parse::<Authority>().is_ok_and(|it| !it.host().is_empty());
    if !is_valid {
        return Err(s3_error!(
            InvalidRequest,
            "invalid HostName {text:?}: use a host with an optional port, and no scheme or path"
        ));
    }
    Ok(text.to_owned())
}

/// A cache of parsed website configurations. It is keyed by their XML, so no entry is ever stale.
#[derive(Default)]
pub(in crate::api) struct WebsiteCache(Mutex<HashMap<String, Arc<Website>>>);

impl WebsiteCache {
    pub(super) fn of(&self, name: &str, bucket: &Bucket) -> S3Result<Arc<Website>> {
        let xml = bucket.settings.get(WEBSITE_SETTING);
        let xml = xml.ok_or_else(|| s3_error!(NoSuchWebsiteConfiguration))?;
        if let Some(cached) = self.0.lock().get(xml) {
            return Ok(cached.clone());
        }
        let invalid =
            |cause| Error::Corrupt(format!("invalid {WEBSITE_SETTING} of bucket {name}: {cause}"));
        let website = Arc::new(Website::parse(&WEBSITE.of(name, bucket)?).map_err(invalid)?);
        let mut cache = self.0.lock();
        if cache.len() >= MAX_CACHED {
            cache.clear();
        }
        cache.insert(xml.clone(), website.clone());
        Ok(website)
    }
}
