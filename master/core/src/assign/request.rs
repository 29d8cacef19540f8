//! A request for fids, as the leader receives it.

use serde::{Deserialize, Serialize};

use crate::{control::growth::GrowthOptions, placement::LocationFilter, volume_layout::LayoutKey};

/// A request for fids. Followers forward it to the leader, so its serialized field names must not
/// change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AssignRequest {
    /// The number of fids, from 1 to [`dulse_master_raft::key_range::MAX_GRANT`].
    pub count: u64,
    /// How many keys to leave unused before the first fid, so that no stranger can predict it.
    #[serde(default)]
    pub(crate) skipped_keys: u64,
    pub key: LayoutKey,
    /// Whether the client left the replication to the default. The leader then chooses it, because
    /// a follower that has just started may not have applied the recorded default yet.
    #[serde(default)]
    pub(crate) follows_default: bool,
    /// Restricts the location of the volume's primary.
    #[serde(rename = "wish")]
    pub location: LocationFilter,
    /// The expected size of each needle, or 0 if it is unknown.
    #[serde(default)]
    pub(crate) data_bytes: u64,
    /// How many volumes to create if the layout must grow. By default the plan decides.
    pub(crate) volumes_to_grow: Option<usize>,
    /// The address of the volume server in the uploading process, which is preferred as the
    /// primary.
    #[serde(rename = "local", default, skip_serializing_if = "Option::is_none")]
    pub(crate) local_server: Option<String>,
}

impl AssignRequest {
    pub(super) fn demand(&self, volumes: Option<usize>) -> GrowthOptions {
        GrowthOptions { volumes, follows_default: self.follows_default }
    }
}
