//! The current addresses of the other masters, which the committed membership may not have yet.
//!
//! A master that has moved announces its new address, which is used at once and later committed by
//! the leader. Safety does not depend on it: every message names its recipient's node id, and a
//! node rejects those for another.

use std::{collections::BTreeMap, sync::Arc};

use dulse_shared::net::address::ServerAddress;
use parking_lot::RwLock;

use super::type_config::NodeId;

/// More than a cluster ever has masters.
const MAX_ADDRESSES: usize = 100;

/// Clones share the addresses.
#[derive(Clone, Debug, Default)]
pub(super) struct AddressBook {
    addresses: Arc<RwLock<BTreeMap<NodeId, ServerAddress>>>,
}

impl AddressBook {
    pub(super) fn learn(&self, node: NodeId, address: ServerAddress) {
        let mut addresses = self.addresses.write();
        if addresses.len() < MAX_ADDRESSES || addresses.contains_key(&node) {
            addresses.insert(node, address);
        }
    }

    /// A node's last known address.
    pub(super) fn address(&self, node: NodeId) -> Option<ServerAddress> {
        let addresses = self.addresses.read();
        addresses.get(&node).cloned()
    }

    pub(super) fn all(&self) -> Vec<ServerAddress> {
        let addresses = self.addresses.read();
        addresses.values().cloned().collect()
    }
}
