//! Compares the corrupt needles that the replicas of a volume report, to tell those that can be
//! repaired from those that are lost. Does no I/O.
//!
//! A replica that does not report a needle may have it intact. A request for a repair makes it
//! verify the needle, and report it if it is corrupt too.

use dulse_shared::{
    id::{NeedleKey, VolumeId},
    plural::listed,
    wire::{
        VolumeConfig,
        corruption::{CorruptReplica, fid_without_cookie},
    },
};

use super::{Topology, VolumeServer};

/// The maximum number of files that one message names.
const MAX_NAMED: usize = 10;

/// Whether `server` reports this needle as corrupt.
pub(crate) fn reports(server: &VolumeServer, id: VolumeId, key: NeedleKey) -> bool {
    server.corrupt.get(&id).is_some_and(|replica| replica.keys.binary_search(&key).is_ok())
}

/// Whether the needle is not among the replica's corrupt ones. A shortened list shows that only up
/// to its last key.
fn omits(replica: &CorruptReplica, key: NeedleKey) -> bool {
    let is_covered = replica.keys.len() >= replica.count || replica.keys.last() > Some(&key);
    is_covered && replica.keys.binary_search(&key).is_err()
}

/// The needles that every member reports as corrupt. Empty unless all members are running.
pub fn corrupt_on_all_members(topology: &Topology, config: &VolumeConfig) -> Vec<NeedleKey> {
    let members: Vec<_> = topology.reports_of(config).map(|(server, _)| server).collect();
    let first = members.first().and_then(|server| server.corrupt.get(&config.id));
    let mut keys = first.map(|replica| replica.keys.clone()).unwrap_or_default();
    keys.retain(|key| {
        members.len() == config.members.len()
            && members.iter().all(|server| reports(server, config.id, *key))
    });
    keys
}

/// The running servers that have a replica of the volume, whether as members or not. `None` if the
/// volume may have further files, which report nothing: on a stopped server, or out of service.
pub(crate) fn all_replicas<'a>(
    topology: &'a Topology,
    config: &VolumeConfig,
) -> Option<Vec<&'a VolumeServer>> {
    let id = config.id;
    let is_absent = |holder| topology.live_report(holder, id).is_none();
    let has_other_files = |server: &VolumeServer| {
        server.has_unusable_files(id) || server.set_aside.iter().any(|it| it.volume == id)
    };
    if config.holders().any(|it| is_absent(it.server)) || topology.alive().any(has_other_files) {
        return None;
    }
    Some(topology.alive().filter(|server| server.volumes.contains_key(&id)).collect())
}

/// The needles of which no replica has an intact copy.
pub(crate) fn lost_keys(topology: &Topology, config: &VolumeConfig) -> Vec<NeedleKey> {
    let Some(replicas) = all_replicas(topology, config) else { return Vec::new() };
    let mut keys = corrupt_on_all_members(topology, config);
    keys.retain(|key| replicas.iter().all(|server| reports(server, config.id, *key)));
    keys
}

/// Whether a former member may have an intact copy of a needle that a member needs.
///
/// Lost needles can keep their neighbours on a bad sector from being repaired. So if there are
/// any, a needle counts only if no member may have it intact.
pub fn may_repair_members(
    topology: &Topology,
    config: &VolumeConfig,
    former: &VolumeServer,
) -> bool {
    let on_all = corrupt_on_all_members(topology, config);
    let has_lost = on_all.iter().any(|key| reports(former, config.id, *key));
    let mut corrupt = topology.reports_of(config).filter(|(_, report)| report.has_bad_needles);
    corrupt.any(|(member, _)| {
        match (member.corrupt.get(&config.id), former.corrupt.get(&config.id)) {
            (Some(needed), Some(own)) => {
                let keys = if has_lost { &on_all } else { &needed.keys };
                keys.iter().any(|key| omits(own, *key))
            }
            _ => true,
        }
    })
}

/// Whether a member has more corrupt needles than its heartbeats list.
pub fn has_unlisted_needles(topology: &Topology, config: &VolumeConfig) -> bool {
    let members = topology.reports_of(config);
    let mut replicas = members.filter_map(|(server, _)| server.corrupt.get(&config.id));
    replicas.any(|replica| replica.count > replica.keys.len())
}

/// Names the first few files by their fids, and counts the others.
pub fn named_files(files: &[(VolumeId, NeedleKey)], may_be_more: bool) -> String {
    let fids: Vec<_> = files.iter().map(|(id, key)| fid_without_cookie(*id, *key)).collect();
    let rest = if may_be_more { " at least" } else { "" };
    format!("{}{rest}", listed(&fids, MAX_NAMED, ", "))
}
