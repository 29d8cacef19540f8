//! Rebuilds the cluster state from the volume servers, after all masters have lost it.

use serde::{Deserialize, Serialize};

use super::{Incarnation, RunToken, Timeline, VolumeConfig};
use crate::id::{ClusterId, ServerId};

/// A volume server's volumes, according to their sidecars: the response to `GET /admin/volumes` on
/// its cluster port.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeldVolumes {
    pub server: ServerId,
    /// The cluster that the server's directories belong to; `None` until it has joined one.
    pub cluster: Option<ClusterId>,
    /// The configuration in each volume's sidecar.
    pub volumes: Vec<VolumeConfig>,
    /// The highest volume id in any file name, including foreign files and the trash; 0 if there is none.
    pub max_volume_id: u32,
    /// The server's highest needle key below [`GRANTED_BELOW`].
    pub max_key: u64,
    /// The `host:port` of each master of the server's cluster that it can currently reach.
    pub masters: Vec<String>,
    /// A message for each item that is unreadable or belongs to another server.
    pub left_out: Vec<String>,
}

/// A message with the cluster's settings beside its fields. Masters send them in the response to a heartbeat, and
/// volume servers return them with [`HeldVolumes`]. Older builds ignore them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WithSettings<T> {
    #[serde(flatten)]
    pub message: T,
    /// Whether full volumes are erasure-coded when `--erasure-coding` is not given; `None` if the
    /// sender does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub codes_by_default: Option<bool>,
    /// The timeline (branch of the masters' history) that the sender has stored.
    #[serde(default, skip_serializing_if = "Timeline::is_initial")]
    pub timeline: Timeline,
    /// The identity token that the masters' roster has for the recipient, from feature level 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_token: Option<RunToken>,
    /// Why the sender cannot connect to the recipient, although it can connect to other servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable: Option<String>,
    /// The run of the volume server process that sends [`HeldVolumes`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<Incarnation>,
}

impl<T> WithSettings<T> {
    pub fn new(message: T, codes_by_default: Option<bool>) -> Self {
        Self {
            message,
            codes_by_default,
            timeline: Timeline::default(),
            run_token: None,
            unreachable: None,
            process: None,
        }
    }

    /// Sets the timeline.
    #[must_use]
    pub fn on(self, timeline: Timeline) -> Self {
        Self { timeline, ..self }
    }
}

/// The bound on the needle keys that masters assign. Keys at or above it were chosen by clients. At
/// a million assignments per second, a cluster would need nine years to reach it.
pub const GRANTED_BELOW: u64 = 1 << 48;

/// A request to rebuild the cluster state from volume servers: `POST /admin/recover` on a master's
/// cluster port. Returns a [`RecoveryReport`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StartRecovery {
    /// The volume servers to recover from, each `host:port` or `host:port.clusterport`.
    pub from: Vec<String>,
    /// Whether to only report the result, without changing anything.
    pub dry_run: bool,
}

/// What a recovery found and did.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecoveryReport {
    pub cluster: ClusterId,
    /// The volume servers that were queried.
    pub servers: Vec<RecoveredServer>,
    /// The number of volumes added to the cluster state, or that a dry run would add.
    pub restored: u64,
    /// The number of volumes that the masters already knew.
    pub known: u64,
    /// The lower bound for new needle keys.
    pub next_key: u64,
    /// The lower bound for new volume ids; 0 if they are exhausted.
    pub next_volume_id: u32,
    /// Servers of the cluster that were not queried.
    pub absent: Vec<AbsentServer>,
    /// A message for each item that was not recovered.
    pub left_out: Vec<String>,
}

/// The response to a [`StartRecovery`]: its report, with further fields that older builds ignore.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecoveryOutcome {
    #[serde(flatten)]
    pub report: RecoveryReport,
    /// Messages that tell the operator how the recovery affected the cluster's settings.
    #[serde(default)]
    pub notices: Vec<String>,
}

impl RecoveryOutcome {
    pub fn new(report: RecoveryReport, notices: Vec<String>) -> Self {
        Self { report, notices }
    }
}

/// A volume server that the recovery queried.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecoveredServer {
    /// The address at which the server was queried.
    pub address: String,
    pub server: ServerId,
    /// The number of volumes that the server holds.
    pub volumes: u64,
}

/// A volume server of the cluster that the recovery did not query.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct AbsentServer {
    pub server: ServerId,
    /// The `host:port` of the server's public listener, if the server is connected.
    pub url: Option<String>,
}
