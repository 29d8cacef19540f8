//! What an S3 gateway reports to every master once a second, and the response.
//!
//! Only gateways know the S3 keys, and a master may be unable to connect to a gateway. So a master
//! puts the signatures that it needs verified in its response, and gets the results in the next
//! report. The lines that commands add to the access log travel the same way.

use serde::{Deserialize, Serialize};

use super::FeatureLevel;
use crate::traffic::Traffic;

/// An S3 gateway's periodic report of its state to a master.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GatewayReport {
    /// A random id of the gateway process, new on each start. It is needed because several gateways
    /// may have one address.
    pub run: u64,
    /// The gateway's advertised `host:port`.
    pub address: String,
    pub version: String,
    /// The highest feature level that the gateway supports. The master takes it from the request's
    /// header.
    #[serde(skip)]
    pub supported_level: FeatureLevel,
    /// When the gateway's TLS certificate expires, in Unix time. `None` without TLS.
    pub certificate_expires_at_secs: Option<u64>,
    /// The counters of S3 requests since the gateway started.
    pub traffic: Traffic,
    /// The number of S3 requests that failed with a client error since the gateway started.
    pub client_errors: u64,
    /// How long ago this gateway last measured and published the status of S3's background work;
    /// `None` if it never has.
    pub status_age_secs: Option<u64>,
    /// The bucket and object counts from this gateway's last measurement.
    pub totals: Option<S3Totals>,
    /// Whether the gateway is stopping, so that this is its last report.
    pub is_stopping: bool,
    /// The results of signature checks: each [`SignatureCheck::id`], and whether an administrator
    /// made the signature.
    pub verdicts: Vec<(u64, bool)>,
    /// Whether the gateway writes an access log, and so accepts the log lines of commands.
    pub has_access_log: bool,
    /// Whether the access log has dropped a line in the last ten minutes.
    pub drops_log_lines: bool,
    /// Whether the gateway has served a request in the last day that may have reached the wrong
    /// bucket, because its host name begins with a bucket's name.
    pub serves_doubtful_hosts: bool,
    /// The ids of the [`GatewayOrders::log_lines`] that the gateway has accepted.
    pub logged: Vec<u64>,
}

/// The number of buckets and objects in S3. It is shown without authentication, so it names no
/// bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct S3Totals {
    pub buckets: u64,
    /// The number of current object versions.
    pub objects: u64,
    /// Whether some buckets were not counted, so that the totals may be too low.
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

/// The signature of an action on the admin pages, which a master asks a gateway to verify.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SignatureCheck {
    pub id: u64,
    pub access_key: String,
    pub string_to_sign: String,
    pub signature: String,
    /// The session token, if the action was signed with temporary credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_token: Option<String>,
}

impl SignatureCheck {
    /// Creates a check with a random id and no session token.
    pub fn new(access_key: String, string_to_sign: String, signature: String) -> Self {
        Self { id: rand::random(), access_key, string_to_sign, signature, session_token: None }
    }
}
