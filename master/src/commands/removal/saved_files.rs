//! A drain does not move saved files. Where no other server has their like, it leaves a gap on a member of
//! their volume, so that no undelete takes an older version for the last one.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    time::Duration,
};

use dulse_master_core::cluster::Cluster;
use dulse_master_raft::finding::named;
use dulse_shared::{
    id::{ServerId, VolumeId},
    net::peer::{PeerClient, PeerError},
    protocol::undelete::{LeaveGap, SavedPeriod},
};

const CALL_LIMIT: Duration = Duration::from_secs(10);
/// The members of a volume vacuum at about the same time. One whose first saved file is no later than
/// this has been a member for as long as the drained server's saved files go back.
const SAME_VACUUM_NS: u64 = 3_600 * 1_000_000_000;

/// Leaves the gaps for the drained `servers`. Returns a remark for the operator, if there are any.
pub(super) async fn leave_gaps(
    cluster: &Cluster,
    peers: &PeerClient,
    servers: &[ServerId],
) -> Option<String> {
    match try_leave_gaps(cluster, peers, servers).await {
        Ok(volumes) => (!volumes.is_empty()).then(|| {
            format!("deleted files of {} can be undeleted only while it runs", named(volumes))
        }),
        Err(error) => Some(format!("it may have deleted files that no other server has ({error})")),
    }
}

async fn try_leave_gaps(
    cluster: &Cluster,
    peers: &PeerClient,
    servers: &[ServerId],
) -> Result<Vec<VolumeId>, PeerError> {
    let mut periods = Periods { peers, of_server: BTreeMap::new() };
    let mut volumes = BTreeSet::new();
    for drained in running_addresses(cluster, servers) {
        for SavedPeriod { volume, first, last } in periods.of(&drained).await?.to_vec() {
            let members = cluster.read(|state, _| {
                let members = state.volume(volume).into_iter().flat_map(|config| &config.members);
                Vec::from_iter(members.map(|member| member.server))
            });
            let addresses = running_addresses(cluster, &members);
            let is_as_early = |other: &SavedPeriod| {
                other.volume == volume && other.first.0 <= first.0.saturating_add(SAME_VACUUM_NS)
            };
            let mut is_kept_elsewhere = false;
            // An only replica has had no other member beside it.
            if members.len() > 1 {
                for address in &addresses {
                    is_kept_elsewhere |= periods.of(address).await?.iter().any(is_as_early);
                }
            }
            if !is_kept_elsewhere && let Some(member) = addresses.first() {
                let gap = LeaveGap { volume, until: last };
                peers.post::<_, ()>(member, LeaveGap::ROUTE, &gap, CALL_LIMIT).await?;
                volumes.insert(volume);
            }
        }
    }
    Ok(volumes.into_iter().collect())
}

fn running_addresses(cluster: &Cluster, servers: &[ServerId]) -> Vec<String> {
    cluster.read(|_, topology| {
        let known = servers.iter().filter_map(|server| topology.server(*server));
        known.filter(|server| server.is_alive).map(|server| server.cluster_url.clone()).collect()
    })
}

/// Asks each server once for the periods of its saved files.
struct Periods<'a> {
    peers: &'a PeerClient,
    of_server: BTreeMap<String, Vec<SavedPeriod>>,
}

impl Periods<'_> {
    async fn of(&mut self, address: &str) -> Result<&[SavedPeriod], PeerError> {
        Ok(match self.of_server.entry(address.to_owned()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                unknown.insert(self.peers.fetch(address, SavedPeriod::ROUTE, CALL_LIMIT).await?)
            }
        })
    }
}
