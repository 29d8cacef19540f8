//! Condition keys: the facts about a request that policies can test, or use as variables.

use std::borrow::Cow;

use super::{
    action::{Action, Target},
    work::Work,
};
use crate::metadata::rows::Tags;

/// The `aws:userid` of an unsigned request.
pub(super) const ANONYMOUS_USER_ID: &str = "anonymous";

/// The headers that are condition keys, as `s3:NAME`.
pub const HEADERS: &[&str] = &[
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

/// The claims of an identity token that its session keeps, as the condition keys `jwt:NAME`.
pub(crate) const SESSION_CLAIMS: [&str; 3] = ["sub", "email", "preferred_username"];

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Key {
    UserName,
    UserId,
    PrincipalArn,
    PrincipalType,
    /// Of a role's session.
    TokenIssueTime,
    SessionClaim(&'static str),
    /// In a trust policy, a claim of the identity token, as the policy spells it. Its case is ignored.
    Claim(String),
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
    /// Names are not case-sensitive, and neither is that of a tag when it is looked up.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (name, tag) =
            text.split_once('/').map_or((text, None), |(name, tag)| (name, Some(tag)));
        let unknown = || format!("the condition key {text:?} is unknown or not implemented");
        Ok(match (&*name.to_ascii_lowercase(), tag) {
            ("s3:existingobjecttag", Some(tag)) => Self::ExistingTag(tag.to_owned()),
            ("s3:requestobjecttag", Some(tag)) => Self::RequestTag(tag.to_owned()),
            (_, Some(_)) => return Err(unknown()),
            ("aws:username", _) => Self::UserName,
            ("aws:userid", _) => Self::UserId,
            ("aws:principalarn", _) => Self::PrincipalArn,
            ("aws:principaltype", _) => Self::PrincipalType,
            ("aws:tokenissuetime", _) => Self::TokenIssueTime,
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
            (name, _) if name.starts_with("jwt:") => {
                let claim =
                    SESSION_CLAIMS.iter().find(|claim| name.strip_prefix("jwt:") == Some(claim));
                Self::SessionClaim(claim.ok_or_else(unknown)?)
            }
            (name, _) => {
                let header = HEADERS.iter().find(|header| name.strip_prefix("s3:") == Some(header));
                Self::Header(header.ok_or_else(unknown)?)
            }
        })
    }

    /// A request may need several actions. Each has only the keys that describe it, so that the headers of a
    /// copy's target do not decide about reading its source.
    pub(super) fn exists_for(&self, action: Action) -> bool {
        match self {
            Self::Parameter(_) => action.is_listing(),
            Self::Claim(_) => action == Action::AssumeRoleWithWebIdentity,
            Self::VersionId => {
                action.target() == Target::Object && action.on_version(Some("")) == action
            }
            Self::ExistingTag(_) => action.has_existing_object(),
            Self::Header(
                "x-amz-content-sha256" | "x-amz-server-side-encryption-customer-algorithm",
            ) => action.is_s3(),
            _ if self.describes_caller() => true,
            // It is judged by the headers of its upload.
            _ if action == Action::ListMultipartUploadParts => true,
            _ => action.is_s3() && !action.is_read(),
        }
    }

    /// Whether it has the same value in all decisions of a request.
    pub(super) fn describes_caller(&self) -> bool {
        matches!(
            self,
            Self::UserName
                | Self::UserId
                | Self::PrincipalArn
                | Self::PrincipalType
                | Self::TokenIssueTime
                | Self::SessionClaim(_)
                | Self::SourceIp
                | Self::SecureTransport
                | Self::CurrentTime
                | Self::EpochTime
                | Self::Referer
                | Self::UserAgent
                | Self::AuthType
                | Self::SignatureVersion
        )
    }

    /// An object may have tags whose names differ only in case, and a claim may be a list.
    pub(super) fn has_several_values(&self) -> bool {
        matches!(
            self,
            Self::ExistingTag(_) | Self::RequestTag(_) | Self::RequestTagKeys | Self::Claim(_)
        )
    }

    pub(super) fn needs_level_4(&self) -> bool {
        matches!(self, Self::TokenIssueTime | Self::SessionClaim(_))
    }
}

/// One request, as far as policies see it. Its principal and its object supply the other keys.
pub trait Context {
    /// None if the request does not have the key. A lookup spends the work that it takes.
    fn value(&self, key: &Key) -> Option<Cow<'_, str>>;

    /// The names and values of the tags that it sets.
    fn request_tags(&self) -> &[(String, String)];

    /// The names and values of the claims of its identity token. A list has an entry for each item.
    fn claims(&self) -> &[(String, String)] {
        &[]
    }

    /// The values that MinIO would give a key, on an object with these tags. None if they are the same as here.
    fn values_on_minio(&self, _: &Key, _existing: Option<&Tags>) -> Option<Vec<String>> {
        None
    }

    /// Shared by all its decisions.
    fn work(&self) -> &Work;
}
