//! Condition keys: the facts about a request that policies can test, or use as variables.

use std::borrow::Cow;

/// The headers that are condition keys, as `s3:NAME`.
pub(crate) const HEADERS: &[&str] = &[
    "if-match",
    "if-none-match",
    "x-amz-acl",
    "x-amz-content-sha256",
    "x-amz-copy-source",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
    "x-amz-metadata-directive",
    "x-amz-object-ownership",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-storage-class",
    "x-amz-website-redirect-location",
];

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Key {
    UserName,
    PrincipalArn,
    PrincipalType,
    SourceIp,
    SecureTransport,
    CurrentTime,
    EpochTime,
    Referer,
    UserAgent,
    AuthType,
    SignatureVersion,
    VersionId,
    /// A parameter of a listing.
    Parameter(&'static str),
    Header(&'static str),
    /// Whether the request makes an object exist, unlike the earlier requests of a multipart upload.
    CreatesObject,
    ExistingTag(String),
    RequestTag(String),
    RequestTagKeys,
    LockMode,
    LegalHold,
    RetainUntil,
    RemainingRetentionDays,
}

impl Key {
    /// Only the name of a tag is case-sensitive.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let (name, tag) =
            text.split_once('/').map_or((text, None), |(name, tag)| (name, Some(tag)));
        let unknown = || format!("the condition key {text:?} is unknown or not implemented");
        Ok(match (&*name.to_ascii_lowercase(), tag) {
            ("s3:existingobjecttag", Some(tag)) => Self::ExistingTag(tag.to_owned()),
            ("s3:requestobjecttag", Some(tag)) => Self::RequestTag(tag.to_owned()),
            (_, Some(_)) => return Err(unknown()),
            ("aws:username" | "aws:userid", _) => Self::UserName,
            ("aws:principalarn", _) => Self::PrincipalArn,
            ("aws:principaltype", _) => Self::PrincipalType,
            ("aws:sourceip", _) => Self::SourceIp,
            ("aws:securetransport", _) => Self::SecureTransport,
            ("aws:currenttime", _) => Self::CurrentTime,
            ("aws:epochtime", _) => Self::EpochTime,
            ("aws:referer", _) => Self::Referer,
            ("aws:useragent", _) => Self::UserAgent,
            ("s3:authtype", _) => Self::AuthType,
            ("s3:signatureversion", _) => Self::SignatureVersion,
            ("s3:versionid", _) => Self::VersionId,
            ("s3:prefix", _) => Self::Parameter("prefix"),
            ("s3:delimiter", _) => Self::Parameter("delimiter"),
            ("s3:max-keys", _) => Self::Parameter("max-keys"),
            ("s3:objectcreationoperation", _) => Self::CreatesObject,
            ("s3:requestobjecttagkeys", _) => Self::RequestTagKeys,
            ("s3:object-lock-mode", _) => Self::LockMode,
            ("s3:object-lock-legal-hold", _) => Self::LegalHold,
            ("s3:object-lock-retain-until-date", _) => Self::RetainUntil,
            ("s3:object-lock-remaining-retention-days", _) => Self::RemainingRetentionDays,
            (name, _) => {
                let header = HEADERS.iter().find(|header| name.strip_prefix("s3:") == Some(header));
                Self::Header(header.ok_or_else(unknown)?)
            }
        })
    }
}

/// The values of the condition keys in one request.
pub(crate) trait Context {
    /// None if the request does not have the key.
    fn value(&self, key: &Key) -> Option<Cow<'_, str>>;

    /// The values of [`Key::RequestTagKeys`], the only key that has several.
    fn request_tag_keys(&self) -> Vec<String>;
}

/// A request that is described by its keys and values.
impl Context for Vec<(Key, String)> {
    fn value(&self, key: &Key) -> Option<Cow<'_, str>> {
        self.iter().find(|(known, _)| known == key).map(|(_, value)| value.into())
    }

    fn request_tag_keys(&self) -> Vec<String> {
        let name = |(key, value): &(Key, String)| match key {
            Key::RequestTag(name) => Some(name.clone()),
            Key::RequestTagKeys => Some(value.clone()),
            _ => None,
        };
        self.iter().filter_map(name).collect()
    }
}
