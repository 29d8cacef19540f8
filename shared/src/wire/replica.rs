//! Requests and reports about replicas, between masters, volume servers and admin commands.

use serde::{Deserialize, Serialize};

use super::{Condition, Epoch, Incarnation};
use crate::id::{
    ClusterId, Collection, Fid, LogIndex, NeedleKey, ReplicaPlacement, ServerId, VolumeId,
};

/// A log's end position, ordered by epoch and then by length. Logs with equal tips are identical.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, Serialize, Deserialize,
)]
pub struct LogTip {
    /// The epoch of the log's last record.
    pub epoch: Epoch,
    /// The index of the next record.
    pub end: LogIndex,
}

/// A server's report on its replica's log.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct LogReport {
    /// The run of the reporting server.
    pub run: Incarnation,
    /// The latest epoch that the replica has accepted. It rejects all older ones.
    pub epoch: Epoch,
    /// The end of the replica's log; `None` until both the log and the epoch are durable.
    pub tip: Option<LogTip>,
}

/// The addresses of another volume server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Neighbour {
    pub server: ServerId,
    /// The `host:port` of the server's public port.
    pub url: String,
    pub cluster_url: String,
}

/// A server's report on its replica of one volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopyReport {
    pub id: VolumeId,
    pub log: LogReport,
}

/// `POST /replica/discard` on a volume server's cluster port. Moves a replica that is not a member
/// in `epoch` to the trash, unless it has since accepted a newer epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Discard {
    /// The caller's cluster.
    pub cluster: ClusterId,
    pub volume: VolumeId,
    pub epoch: Epoch,
}

/// `GET /replica/needles` on a volume server's cluster port: one page of a replica's live needles.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopyNeedles {
    /// The key and body length of each needle, in key order.
    pub needles: Vec<(NeedleKey, u32)>,
    /// The first key of the next page; `None` on the last page.
    pub next: Option<NeedleKey>,
    pub condition: Condition,
}

/// `GET /replica/described?volume=…&first=…` on a volume server's cluster port: one page of live
/// needles with their metadata.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DescribedNeedles {
    /// Each needle's fid, data length, and name-value pairs as JSON, in key order.
    pub needles: Vec<(Fid, u64, String)>,
    /// The first key of the next page; `None` on the last page.
    pub next: Option<NeedleKey>,
}

/// `POST /admin/copies` on a master's cluster port: an admin operation. Returns [`CopiesChanged`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeCopies {
    /// Keeps the replica on `server` (`host:port`) and rebuilds the others from it. Choosing a
    /// stale replica requires `may_lose`, because it discards newer writes.
    GoOnWith { volume: VolumeId, server: String, may_lose: bool },
    /// Starts a maintenance window: for `secs` seconds, the server's replicas are not rebuilt elsewhere.
    WaitFor { server: String, secs: u64 },
    /// Raises the replication of a collection, including its existing volumes.
    Replicate { collection: Collection, placement: ReplicaPlacement },
    /// Moves a replica to the server `to`. `from` may be omitted if the volume has only one.
    Move { volume: VolumeId, from: Option<String>, to: String },
    /// Moves replicas from fuller servers to emptier ones. A dry run only lists the moves.
    Balance { is_dry_run: bool },
    /// Moves all data off a server, so that it can be removed. `stays` cancels the drain.
    Drain { server: String, stays: bool },
    /// Removes a lost server permanently. Giving up volumes that have no other replica requires `is_sure`.
    Forget { server: String, is_sure: bool },
    /// Deletes a volume. Requires `is_sure`.
    DeleteVolume { volume: VolumeId, is_sure: bool },
    /// Deletes all volumes of a collection. Requires `is_sure`.
    DeleteCollection { collection: Collection, is_sure: bool },
}

/// The result or progress of a [`ChangeCopies`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopiesChanged {
    /// A message for the operator.
    pub done: String,
    /// The number of volumes still to be processed. Repeat the request to poll the progress.
    #[serde(default)]
    pub left: usize,
    /// Whether the request needs confirmation with `is_sure`, in which case nothing was changed.
    #[serde(default)]
    pub is_asked: bool,
}
