//! Rebuilds the cluster state from the volume servers, after all masters have lost it.

use serde::{Deserialize, Serialize};

use super::{Incarnation, RunToken, Timeline, VolumeConfig};
use crate::id::{ClusterId, ServerId};

/// `GET /admin/volumes` on a volume server's cluster port: its volumes, according to their sidecars.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeldVolumes {
    pub server: ServerId,
    /// The cluster that its directories belong to; `None` until it has joined one.
    pub cluster: Option<ClusterId>,
    /// The configuration in each volume's sidecar.
    pub volumes: Vec<VolumeConfig>,
    /// The highest volume id in any file name, including foreign files and the trash; 0 if there is none.
    pub max_volume_id: u32,
    /// Its highest needle key below [`GRANTED_BELOW`].
    pub max_key: u64,
    /// `host:port` of the masters of its cluster that it can currently reach.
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
    /// Whether full volumes are coded without `--erasure-coding`, if the sender knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub codes_by_default: Option<bool>,
    /// The timeline that the sender has stored.
    #[serde(default, skip_serializing_if = "Timeline::is_initial")]
    pub timeline: Timeline,
    /// The recipient's token in the roster, from feature level 4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_token: Option<RunToken>,
    /// Why the sender cannot call the recipient, although it can call other servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable: Option<String>,
    /// The process of the volume server that sends [`HeldVolumes`].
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

/// Keys at or above this were chosen by clients, not assigned. At a million assignments per second,
/// a cluster would need nine years to reach it.
pub const GRANTED_BELOW: u64 = 1 << 48;

/// `POST /admin/recover` on a master's cluster port. Returns a [`RecoveryReport`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StartRecovery {
    /// The volume servers, `host:port` or `host:port.clusterport`.
    pub from: Vec<String>,
    /// Report the result without changing anything.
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
    /// Messages about the outcome for the cluster's settings.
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
    /// The address at which it was queried.
    pub address: String,
    pub server: ServerId,
    /// The number of volumes that it holds.
    pub volumes: u64,
}

/// A volume server of the cluster that the recovery did not query.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct AbsentServer {
    pub server: ServerId,
    /// `host:port` of its public listener, if it is connected.
    pub url: Option<String>,
}
