//! The current addresses of the other masters, which the committed membership may not have yet.
//!
//! A master that has moved announces its new address, which is used at once and later committed by
//! the leader. Safety does not depend on it: every message names its recipient's node id, and a
//! node rejects those for another.

use std::{collections::BTreeMap, sync::Arc};

use dulse_shared::net::address::ServerAddress;
use parking_lot::RwLock;

use crate::raft::type_config::{Membership, NodeId, Peer};

/// The maximum number of addresses remembered, which is more than a cluster ever has masters.
const MAX_ADDRESSES: usize = 100;

/// The latest address that each master has announced. Clones share the addresses.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct AddressBook {
    addresses: Arc<RwLock<BTreeMap<NodeId, ServerAddress>>>,
}

impl AddressBook {
    pub(in crate::raft) fn learn(&self, node: NodeId, address: ServerAddress) {
        let mut addresses = self.addresses.write();
        if addresses.len() < MAX_ADDRESSES || addresses.contains_key(&node) {
            addresses.insert(node, address);
        }
    }

    /// A node's last known address.
    pub(in crate::raft) fn address(&self, node: NodeId) -> Option<ServerAddress> {
        let addresses = self.addresses.read();
        addresses.get(&node).cloned()
    }

    pub(in crate::raft) fn all(&self) -> Vec<ServerAddress> {
        let addresses = self.addresses.read();
        addresses.values().cloned().collect()
    }
}

/// Returns the address changes to commit, given the addresses at which members were `heard`. An
/// unreachable member whose address another member has taken gets a vacated address, because an
/// empty master can replace it only at a distinct address.
pub(in crate::raft) fn address_changes(
    membership: &Membership,
    heard: &BTreeMap<NodeId, Peer>,
) -> BTreeMap<NodeId, Peer> {
    // A learner takes no address, because it replaces the voter that has it.
    let is_taken =
        |address: &Peer| membership.voter_ids().any(|voter| heard.get(&voter) == Some(address));
    let moved =
        membership.nodes().filter(|(node, old)| heard.get(node).is_some_and(|new| new != *old));
    let moved: Vec<_> = moved.collect();
    let vacated = moved.iter().map(|(_, old)| (*old).clone()).filter(|old| !is_taken(old));
    let displaced =
        membership.nodes().filter(|(node, at)| !heard.contains_key(node) && is_taken(at));
    let moves = moved.iter().map(|(node, _)| (**node, heard[node].clone()));
    displaced.map(|(node, _)| *node).zip(vacated).chain(moves).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_displaced_voter_gets_the_vacated_address_even_if_a_learner_is_there() {
        let at = |host: &str| Peer { address: format!("{host}:9333").parse().unwrap() };
        let [leader, moved, silent, learner] = [(); 4].map(|()| NodeId::random());
        let recorded = [(leader, at("a")), (silent, at("b")), (moved, at("c")), (learner, at("c"))];
        let voters = vec![[leader, moved, silent].into()];
        let membership = Membership::new(voters, BTreeMap::from(recorded)).unwrap();
        let heard = [(leader, at("a")), (moved, at("b")), (learner, at("c"))].into();
        let expected = [(moved, at("b")), (silent, at("c"))];
        assert_eq!(address_changes(&membership, &heard), expected.into());
    }
}
