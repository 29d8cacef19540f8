//! Where a request came from and how it was signed, as the condition keys of policies show it.

use std::{borrow::Cow, net::IpAddr, time::Duration};

use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::head::Head;
use crate::auth::policy::key::Key;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Origin {
    /// The peer. Forwarding headers are not used: any client can send them.
    pub(crate) remote: Option<IpAddr>,
    pub(crate) is_tls: bool,
    pub(crate) now_secs: u64,
    pub(crate) signing: Option<Signing>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Signing {
    /// `REST-HEADER`, `REST-QUERY-STRING` or `POST`.
    pub(crate) place: &'static str,
    pub(crate) is_v4: bool,
}

impl Origin {
    /// The value of a key that does not depend on the operation.
    pub(crate) fn value<'a>(&self, head: &'a Head, key: &Key) -> Option<Cow<'a, str>> {
        match key {
            Key::SourceIp => Some(self.remote?.to_canonical().to_string().into()),
            Key::SecureTransport => Some(if self.is_tls { "true" } else { "false" }.into()),
            Key::EpochTime => Some(self.now_secs.to_string().into()),
            Key::CurrentTime => Some(format_time(self.now_secs * 1_000).into()),
            Key::Referer => head.header("referer").map(Cow::from),
            Key::UserAgent => head.header("user-agent").map(Cow::from),
            Key::AuthType => Some(self.signing?.place.into()),
            Key::SignatureVersion => {
                Some(if self.signing?.is_v4 { "AWS4-HMAC-SHA256" } else { "AWS" }.into())
            }
            _ => None,
        }
    }
}

/// In RFC 3339, in whole seconds.
pub(crate) fn format_time(ms: u64) -> String {
    let time = OffsetDateTime::UNIX_EPOCH
        .checked_add(Duration::from_secs(ms / 1_000).try_into().unwrap_or_default());
    time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_default()
}
