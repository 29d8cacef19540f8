//! The values of a request's policy condition keys.
//!
//! A header or parameter counts only if the operation uses it. Otherwise a caller could satisfy a
//! condition with a header that is then ignored.

use std::{borrow::Cow, cell::OnceCell, collections::BTreeMap};

use dulse_s3_store::{
    auth::policy::{
        action::Action,
        key::{self, Key},
        work::Work,
    },
    metadata::rows::Tags,
    protocol::{
        headers::{LEGAL_HOLD, LOCK_MODE, RETAIN_UNTIL, TAGGING},
        timestamp::Timestamp,
    },
};

use super::minio_keys;
use crate::api::{
    context::Context,
    request::{
        copy_source::CopySource,
        operation::Access,
        origin::{LOOKUP_STEPS, PRESIGNED, format_time},
        query::Query,
    },
    signing::sigv4::{CONTENT_SHA256, UNSIGNED_PAYLOAD},
};

/// The headers that conditions read from each request of a multipart upload. All other headers
/// describe the object, and are taken from CreateMultipartUpload.
const PER_REQUEST: [&str; 4] =
    ["if-match", "if-none-match", "x-amz-content-sha256", "x-amz-copy-source"];

pub(in crate::api) struct RequestKeys<'a> {
    cx: &'a Context,
    /// The version id that conditions see. Defaults to the request's `versionId`.
    pub(in crate::api) version_id: Option<&'a str>,
    /// The prefix that conditions see instead of the request's `prefix`, if set.
    pub(in crate::api) prefix: Option<&'a str>,
    /// The ETag condition of one key in a DeleteObjects request.
    pub(in crate::api) if_match: Option<&'a str>,
    /// The tags that a copy takes from its source.
    pub(in crate::api) copied_tags: Option<&'a [(String, String)]>,
    /// Whether conditions see an empty prefix and the delimiter `/`. MinIO's ListBuckets checks in
    /// this way that the caller may list each bucket's top level.
    pub(in crate::api) lists_top_level: bool,
    /// The client's address, formatted only once because many statements test it.
    source_ip: OnceCell<Option<Cow<'a, str>>>,
}

impl<'a> RequestKeys<'a> {
    pub(in crate::api) fn of(cx: &'a Context) -> Self {
        Self {
            cx,
            version_id: cx.version_id(),
            prefix: None,
            if_match: None,
            copied_tags: None,
            lists_top_level: false,
            source_ip: OnceCell::new(),
        }
    }

    fn header(&self, name: &str) -> Option<&'a str> {
        let cx = self.cx;
        // Charge for the value's length: a lookup validates the value, and some lookups parse it.
        cx.auth_state.work.spend(cx.head.headers.get(name).map_or(0, |value| 4 * value.len()));
        match name {
            "if-match" => self.if_match.or_else(|| cx.declared_header(name)),
            CONTENT_SHA256 => cx.head.header(name).or_else(|| {
                let is_presigned = cx.origin.signing?.place == PRESIGNED;
                is_presigned.then_some(UNSIGNED_PAYLOAD)
            }),
            // Only `*` counts: with an ETag, an overwrite would satisfy a write-once policy.
            "if-none-match" => cx.declared_header(name).filter(|value| *value == "*"),
            _ if matches!(cx.operation.access, Access::Upload(_))
                && !PER_REQUEST.contains(&name) =>
            {
                cx.auth_state.upload_headers.get(name).map(String::as_str)
            }
            "x-amz-storage-class" if cx.operation.access == Access::NewObject => {
                cx.head.header(name)
            }
            TAGGING if cx.operation.name == "CopyObject" && !cx.replaces_tags() => None,
            _ => cx.declared_header(name),
        }
    }

    /// The text of `child` if the XML body has this root, otherwise the value of the equivalent
    /// header.
    fn element_or_header(&self, root: &str, child: &str, header: &str) -> Option<&'a str> {
        match &self.cx.document {
            Some(document) if document.name.ends_with(root) => {
                self.cx.auth_state.work.spend(10 * document.children.len());
                document.text_of(child)
            }
            _ => self.header(header),
        }
    }

    fn retain_until_secs(&self) -> Option<u64> {
        let text = self.element_or_header("Retention", "RetainUntilDate", RETAIN_UNTIL)?;
        self.cx.auth_state.work.spend(LOOKUP_STEPS + text.len());
        Timestamp::parse(text)?.unix_secs()
    }

    /// The tags that the request sets. They are not validated here: the handler rejects invalid
    /// tags later.
    fn tags(&self) -> Vec<(String, String)> {
        if self.cx.operation.name == "PutObjectTagging" {
            let tags = self.cx.document.iter().flat_map(|it| it.tag_set().unwrap_or_default());
            return tags.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        }
        self.header(TAGGING).and_then(Query::parse).unwrap_or_default().0
    }

    fn look_up(&self, key: &Key) -> Option<Cow<'a, str>> {
        let Context { head, operation, origin, auth_state, .. } = self.cx;
        auth_state.work.spend(LOOKUP_STEPS);
        match key {
            Key::VersionId => self.version_id.map(Cow::from),
            Key::Parameter("prefix") if self.prefix.is_some() => self.prefix.map(Cow::from),
            Key::Parameter("prefix") if self.lists_top_level => Some("".into()),
            Key::Parameter("delimiter") if self.lists_top_level => Some("/".into()),
            Key::Parameter(name) => {
                auth_state.work.spend(4 * head.query.0.len());
                head.query.get(name).filter(|_| operation.takes_parameter(name)).map(Cow::from)
            }
            // Use the parsed source without its version id, so that each source has only one
            // spelling.
            Key::Header(name @ "x-amz-copy-source") => {
                let CopySource { bucket, key, .. } = CopySource::parse(self.header(name)?).ok()?;
                Some(format!("{bucket}/{key}").into())
            }
            Key::Header(name) => self.header(name).map(Cow::from),
            Key::CreatesObject => {
                let uploads = [Access::NewObject, Access::Upload(Action::PutObject)];
                let creates = ["PutObject", "CopyObject", "CompleteMultipartUpload"];
                let value = if creates.contains(&operation.name) { "true" } else { "false" };
                uploads.contains(&operation.access).then_some(value.into())
            }
            Key::LockMode => self.element_or_header("Retention", "Mode", LOCK_MODE).map(Cow::from),
            Key::LegalHold => {
                self.element_or_header("LegalHold", "Status", LEGAL_HOLD).map(Cow::from)
            }
            Key::RetainUntil => Some(format_time(self.retain_until_secs()? * 1_000).into()),
            Key::RemainingRetentionDays => {
                let secs = self.retain_until_secs()?.saturating_sub(origin.now_secs);
                Some(secs.div_ceil(86_400).to_string().into())
            }
            _ => origin.value(head, key, &auth_state.work),
        }
    }
}

impl key::Context for RequestKeys<'_> {
    fn value(&self, key: &Key) -> Option<Cow<'_, str>> {
        match key {
            Key::SourceIp => {
                self.source_ip.get_or_init(|| self.look_up(key)).as_deref().map(Cow::from)
            }
            _ => self.look_up(key),
        }
    }

    fn request_tags(&self) -> &[(String, String)] {
        self.copied_tags
            .unwrap_or_else(|| self.cx.auth_state.request_tags.get_or_init(|| self.tags()))
    }

    fn values_on_minio(&self, key: &Key, existing: Option<&Tags>) -> Option<Vec<String>> {
        minio_keys::values(self.cx, self, key, existing)
    }

    fn work(&self) -> &Work {
        &self.cx.auth_state.work
    }
}

/// The headers that CreateMultipartUpload stores, so that policy conditions see the same values in
/// the upload's later requests.
pub(in crate::api) fn upload_headers(cx: &Context) -> BTreeMap<String, String> {
    let keys = RequestKeys::of(cx);
    let names = key::HEADERS.iter().chain(&[LOCK_MODE, LEGAL_HOLD, RETAIN_UNTIL, TAGGING]);
    let stored = names.filter(|name| !PER_REQUEST.contains(name));
    stored.filter_map(|name| Some(((*name).to_owned(), keys.header(name)?.to_owned()))).collect()
}
