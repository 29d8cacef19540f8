//! The contents of a data directory's identity file: whose it is, and what it keeps of the cluster's
//! settings.

use dulse_shared::{
    id::{ClusterId, ServerId},
    net::access::Protections,
    wire::{FeatureLevel, Timeline},
};
use serde::{Deserialize, Serialize};

/// The server and the cluster that own a directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Identity {
    /// The directory's format version, which is the cluster's feature level.
    pub version: u32,
    pub server: ServerId,
    /// The cluster, once the server has joined one.
    pub cluster: Option<ClusterId>,
}

/// The contents of the identity file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct IdentityFile {
    #[serde(flatten)]
    pub(super) identity: Identity,
    /// The directories of the server's last start, so that a missing one is not mistaken for a new
    /// one.
    #[serde(default)]
    pub(super) dirs: Vec<String>,
    /// The cluster's default of `--erasure-coding`, kept for a recovery of its masters. Stored from
    /// format 3 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) codes_by_default: Option<bool>,
    /// The highest timeline of the masters seen so far. Masters on a lower timeline are ignored.
    /// Stored from format 3 on.
    #[serde(default, skip_serializing_if = "Timeline::is_initial")]
    pub(crate) timeline: Timeline,
    /// The protections that all masters had, for a start without them. Stored from format 10 on.
    #[serde(default, skip_serializing_if = "Protections::is_empty")]
    pub(crate) protections: Protections,
}

impl Identity {
    /// The identity of a server that starts for the first time.
    pub(super) fn fresh() -> Self {
        Self { version: FeatureLevel::INITIAL.0, server: ServerId::random(), cluster: None }
    }
}
