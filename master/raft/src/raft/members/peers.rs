//! Exchanges introductions with the other masters, and learns their addresses.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use dulse_shared::{
    net::{
        address::ServerAddress,
        feature_level::fetch_levels,
        peer::{PeerClient, PeerError},
    },
    wire::FeatureLevel,
};
use futures_util::future::join_all;

use super::{
    founding::Responses,
    hello::{HELLO, Introduction, MasterState},
};
use crate::raft::{
    error::ProposeError,
    persistence::format::Version,
    recovery::timeline,
    status::Status,
    type_config::{Core, Peer},
};

/// The timeout of an exchange of introductions.
pub(in crate::raft) const RESPONSE_LIMIT: Duration = Duration::from_secs(2);
/// The timeout of a reachability probe. It is short because status pages wait for the probes.
const PROBE_LIMIT: Duration = Duration::from_secs(1);

/// The client through which a node discovers and probes the other masters.
pub(in crate::raft) struct Peers {
    /// The addresses from `--peers`: the masters that the cluster should have, including this one.
    pub(in crate::raft) given: Vec<ServerAddress>,
    pub(in crate::raft) client: PeerClient,
    pub(in crate::raft) core: Core,
    pub(in crate::raft) status: Arc<Status>,
}

impl Peers {
    pub(in crate::raft) async fn introduction(&self) -> Result<Introduction, ProposeError> {
        // A master that has heard from a leader but still awaits its first snapshot counts as new,
        // and may join again.
        let is_member = self.core.with_raft_state(|state| {
            state.membership_state.effective().membership().nodes().next().is_some()
        });
        let state = if is_member.await.map_err(|_| ProposeError::Stopped)? {
            let membership = self.status.membership();
            MasterState::Member {
                cluster: self.status.applied.read(|state| state.cluster),
                members: membership.nodes().map(|(node, peer)| (*node, peer.clone())).collect(),
                leader: self.status.leader(),
            }
        } else {
            MasterState::New
        };
        Ok(Introduction {
            version: Version,
            node: self.status.id,
            address: Peer { address: self.status.address.clone() },
            peers: self.listed(),
            state,
            supported: FeatureLevel::HIGHEST,
            membership_index: self.status.applied.membership().log_id().map(|log_id| log_id.index),
            is_learner: self
                .status
                .membership()
                .non_write_voter_ids()
                .any(|node| node == self.status.id),
            timeline: self.status.applied.desired().timeline,
            stray: self.status.stray.get().cloned().or_else(|| self.status.removal.lock().clone()),
        })
    }

    /// Returns the `--peers` list, sorted and deduplicated so that masters can compare their lists.
    pub(in crate::raft) fn listed(&self) -> Vec<Peer> {
        let peers = self.given.iter().map(|address| Peer { address: address.clone() });
        let mut peers: Vec<Peer> = peers.collect();
        peers.sort_by_key(|peer| peer.address.to_string());
        peers.dedup();
        peers
    }

    /// Exchanges introductions with the master at `address`.
    pub(in crate::raft) async fn ask(
        &self,
        address: &ServerAddress,
        me: &Introduction,
    ) -> Result<Introduction, PeerError> {
        self.client.post(&address.cluster(), HELLO, me, RESPONSE_LIMIT).await
    }

    /// Exchanges introductions with all listed masters and members, at their committed and their
    /// last known addresses.
    pub(in crate::raft) async fn ask_all(&self, me: &Introduction) -> Responses {
        let mut addresses: BTreeSet<String> = self.given.iter().map(ToString::to_string).collect();
        let membership = self.status.membership();
        addresses.extend(membership.nodes().map(|(_, peer)| peer.address.to_string()));
        addresses.extend(self.status.address_book.all().iter().map(ToString::to_string));
        addresses.remove(&self.status.address.to_string());
        let asked = addresses.into_iter().map(|text| async move {
            let address: ServerAddress = text.parse().ok()?;
            let introduction = self.ask(&address, me).await.ok();
            Some((text, introduction))
        });
        let mut responses: Responses = join_all(asked).await.into_iter().flatten().collect();
        timeline::ignore_superseded(me, &mut responses);
        for introduction in responses.values().flatten() {
            self.learn(introduction);
        }
        responses
    }

    /// Probes every member and every master in `--peers`, including this one. Returns their
    /// addresses in order, each with whether it responded.
    pub(in crate::raft) async fn probe_all(&self) -> Vec<(String, bool)> {
        let here = &self.status.address;
        let members = self.status.others().into_iter().map(|(_, address)| address);
        let all = members.chain(self.given.iter().cloned()).chain([here.clone()]);
        let all: BTreeMap<String, ServerAddress> =
            all.map(|address| (address.to_string(), address)).collect();
        let probes = all.into_iter().map(|(text, address)| async move {
            (text, address == *here || self.responds(&address).await)
        });
        join_all(probes).await
    }

    /// Whether a master responds at `address`. The probe avoids that master's Raft core, which may
    /// be waiting for its disk.
    async fn responds(&self, address: &ServerAddress) -> bool {
        let address = address.cluster();
        let levels = tokio::time::timeout(PROBE_LIMIT, fetch_levels(&self.client, &address)).await;
        matches!(levels, Ok(Ok(_)))
    }

    /// Returns the highest feature level that all members support. The error is the address of a
    /// member that did not respond.
    pub(in crate::raft) async fn common_level(&self) -> Result<FeatureLevel, ServerAddress> {
        let mut common = FeatureLevel::HIGHEST;
        for (_, address) in self.status.others() {
            let levels = fetch_levels(&self.client, &address.cluster()).await;
            common = common.min(levels.map_err(|_| address)?.supported);
        }
        Ok(common)
    }

    /// Remembers the address that another master announced, if that master is a member or this
    /// node's leader.
    pub(in crate::raft) fn learn(&self, other: &Introduction) {
        if self.status.membership().get_node(&other.node).is_some()
            || self.status.followed() == Some(other.node)
        {
            self.status.address_book.learn(other.node, other.address.address.clone());
        }
    }
}
