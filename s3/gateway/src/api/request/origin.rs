//! Where a request came from and how it was signed, for the condition keys of policies.

use std::{borrow::Cow, net::IpAddr, time::Duration};

use dulse_s3_store::auth::policy::{key::Key, work::Work};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::head::Head;

pub(crate) const PRESIGNED: &str = "REST-QUERY-STRING";
/// The cost of finding a header or formatting a value, in the steps that count towards a request's
/// policy evaluation limit.
pub const LOOKUP_STEPS: usize = 150;

#[derive(Clone, Copy, Debug)]
pub struct RequestOrigin {
    /// The client's IP address, taking trusted proxies into account.
    pub(crate) remote: Option<IpAddr>,
    /// Whether `remote` is an unlisted proxy, so that the client's address is unknown.
    pub(crate) is_behind_proxy: bool,
    pub(crate) is_tls: bool,
    pub now_secs: u64,
    pub signing: Option<Signing>,
}

#[derive(Clone, Copy, Debug)]
pub struct Signing {
    /// Where the signature was, as the value of `s3:authType`: `REST-HEADER`, `REST-QUERY-STRING`
    /// or `POST`.
    pub place: &'static str,
    pub(crate) is_v4: bool,
    /// Whether the signature is valid only for the request without its image parameters.
    pub(crate) omits_image_parameters: bool,
}

impl RequestOrigin {
    /// The value of a condition key that does not depend on the operation, such as `aws:SourceIp`.
    pub fn value<'a>(&self, head: &'a Head, key: &Key, work: &Work) -> Option<Cow<'a, str>> {
        let header = |name| {
            let value = head.header(name)?;
            // Charge for the length, because each lookup validates the value's encoding.
            work.spend(value.len());
            Some(Cow::from(value))
        };
        match key {
            Key::SourceIp if self.is_behind_proxy => {
                work.note_unknown_address();
                None
            }
            Key::SourceIp => Some(self.remote?.to_canonical().to_string().into()),
            Key::SecureTransport => Some(if self.is_tls { "true" } else { "false" }.into()),
            Key::EpochTime => Some(self.now_secs.to_string().into()),
            Key::CurrentTime => Some(format_time(self.now_secs * 1_000).into()),
            Key::Referer => header("referer"),
            Key::UserAgent => header("user-agent"),
            Key::AuthType => Some(self.signing?.place.into()),
            Key::SignatureVersion => {
                Some(if self.signing?.is_v4 { "AWS4-HMAC-SHA256" } else { "AWS" }.into())
            }
            _ => None,
        }
    }
}

/// Formats milliseconds since 1970 as an RFC 3339 time, in whole seconds.
pub fn format_time(ms: u64) -> String {
    let time = OffsetDateTime::UNIX_EPOCH
        .checked_add(Duration::from_secs(ms / 1_000).try_into().unwrap_or_default());
    time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_default()
}
