//! Condition keys: the facts about a request that policies can test, or use as variables.

use std::borrow::Cow;

use super::{
    action::{Action, Target},
    work::Work,
};
use crate::metadata::rows::Tags;

/// The `aws:userid` of an unsigned request.
pub(super) const ANONYMOUS_USER_ID: &str = "anonymous";

/// The request headers that policies can test, as the condition keys `s3:NAME`.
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
    /// The time at which a role's session was issued.
    TokenIssueTime,
    SessionClaim(&'static str),
    /// A claim of the identity token, for use in a trust policy. The name is as the policy spells
    /// it, and its case is ignored.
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
    /// A query parameter of a listing, such as `prefix`.
    Parameter(&'static str),
    Header(&'static str),
    /// Whether the request creates an object, which the earlier requests of a multipart upload do
    /// not.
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
    /// `s3:prefix`.
    pub(crate) const PREFIX: Self = Self::Parameter("prefix");

    /// Parses the name of a condition key, ignoring case. A tag's name keeps its case here, but is
    /// also matched without regard to case.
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
            ("s3:prefix", _) => Self::PREFIX,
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

    /// Whether this condition key exists in the decision for `action`. A request may need several
    /// actions, and each sees only the keys that describe it, so that the headers for a copy's
    /// destination do not affect reading its source.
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
            // ListParts is judged by the headers of its upload.
            _ if action == Action::ListMultipartUploadParts => true,
            _ => action.is_s3() && !action.is_read(),
        }
    }

    /// Whether the key describes the caller or the connection, and so has the same value in all
    /// decisions of a request.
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

    /// Whether the key can have several values. An object may have tags whose names differ only in
    /// case, and a claim may be a list.
    pub(super) fn has_several_values(&self) -> bool {
        matches!(
            self,
            Self::ExistingTag(_) | Self::RequestTag(_) | Self::RequestTagKeys | Self::Claim(_)
        )
    }
}

/// A request as policies see it: the source of the condition keys that do not come from the
/// principal or the stored object.
pub trait Context {
    /// Returns a condition key's value, or `None` if the request lacks it. The lookup charges its
    /// cost to the request's work limit.
    fn value(&self, key: &Key) -> Option<Cow<'_, str>>;

    /// Returns the names and values of the tags that the request sets.
    fn request_tags(&self) -> &[(String, String)];

    /// Returns the names and values of the claims in the request's identity token, with one entry
    /// for each item of a list.
    fn claims(&self) -> &[(String, String)] {
        &[]
    }

    /// Returns the values that MinIO would give a condition key, for an object with the given
    /// existing tags. `None` means that they are the same as here.
    fn values_on_minio(&self, _: &Key, _existing: Option<&Tags>) -> Option<Vec<String>> {
        None
    }

    /// Returns the work counter that all access decisions of this request share.
    fn work(&self) -> &Work;
}
