//! The ports of this process under its advertised name, so that its roles reach each other without DNS.
//!
//! A container often cannot resolve the name that its clients use, and a new pod's name resolves late.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use parking_lot::RwLock;

use super::{address::bare, wildcard::reachable_ip};

/// The socket addresses of this process's listeners, by advertised `name:port`.
static OWN_PORTS: RwLock<BTreeMap<String, SocketAddr>> = RwLock::new(BTreeMap::new());

/// Records a listener under its advertised name. Does nothing if that is an IP address, which needs
/// no DNS lookup.
pub(super) fn register(advertised: &str, mut bound: SocketAddr) {
    if bare(advertised).parse::<IpAddr>().is_ok() {
        return;
    }
    bound.set_ip(reachable_ip(bound.ip()));
    OWN_PORTS.write().insert(format!("{advertised}:{}", bound.port()), bound);
}

/// Returns the socket address of `name:port`, if that is one of this process's own listeners.
pub(super) fn find(address: &str) -> Option<SocketAddr> {
    OWN_PORTS.read().get(address).copied()
}
