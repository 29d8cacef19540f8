//! What an S3 gateway reports to every master once a second, and the response.
//!
//! Only gateways know the S3 keys, and a master may be unable to connect to one. So the signatures that
//! a master needs verified travel in its response, and the verdicts in the next report. The lines that commands
//! add to the access log travel the same way.

use serde::{Deserialize, Serialize};

use crate::traffic::Traffic;

/// The state of one gateway.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GatewayReport {
    /// Random for each start. Several gateways may have one address.
    pub run: u64,
    /// Its advertised `host:port`.
    pub address: String,
    pub version: String,
    /// In Unix time. `None` without TLS.
    pub certificate_expires_at_secs: Option<u64>,
    /// S3 requests since its start.
    pub traffic: Traffic,
    /// Those of them that were refused through the client's fault.
    pub client_errors: u64,
    /// How long ago it measured and published the status of S3's background work, if it ever did.
    pub status_age_secs: Option<u64>,
    /// What it counted at that time.
    pub totals: Option<S3Totals>,
    /// This is its last report.
    pub is_stopping: bool,
    /// By [`SignatureCheck::id`], whether an administrator made the signature.
    pub verdicts: Vec<(u64, bool)>,
    /// Whether it writes an access log, and so takes the lines of commands.
    pub has_access_log: bool,
    /// The ids of the [`GatewayOrders::log_lines`] that it has taken.
    pub logged: Vec<u64>,
}

impl GatewayReport {
    /// `POST` on a master's cluster port, which returns [`GatewayOrders`].
    pub const ROUTE: &str = "/s3-gateways";
}

/// What all buckets hold. It is shown without authentication, so it names none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct S3Totals {
    pub buckets: u64,
    /// Current versions.
    pub objects: u64,
    /// Some buckets were not counted, so there may be more.
    pub is_partial: bool,
}

/// A master's response to a [`GatewayReport`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GatewayOrders {
    /// The `host:port` of the other masters' cluster ports.
    pub other_masters: Vec<String>,
    pub checks: Vec<SignatureCheck>,
    /// Lines for the access log, each with an id.
    pub log_lines: Vec<(u64, String)>,
}

/// The signature of an action on the admin pages.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SignatureCheck {
    pub id: u64,
    pub access_key: String,
    pub string_to_sign: String,
    pub signature: String,
    /// Of temporary credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_token: Option<String>,
}

impl SignatureCheck {
    /// With a random id.
    pub fn new(access_key: String, string_to_sign: String, signature: String) -> Self {
        Self { id: rand::random(), access_key, string_to_sign, signature, session_token: None }
    }
}
