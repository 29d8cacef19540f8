//! The ports of this process under its advertised name, so that its roles reach each other without DNS.
//!
//! A container often cannot resolve the name that its clients use, and a new pod's name resolves late.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use parking_lot::RwLock;

use super::address::bare;

/// By `name:port`.
static OWN_PORTS: RwLock<BTreeMap<String, SocketAddr>> = RwLock::new(BTreeMap::new());

/// Records a listener. An advertised IP address needs no lookup, and is left alone.
pub(super) fn register(advertised: &str, mut bound: SocketAddr) {
    if bare(advertised).parse::<IpAddr>().is_ok() {
        return;
    }
    match bound.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => bound.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => bound.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    OWN_PORTS.write().insert(format!("{advertised}:{}", bound.port()), bound);
}

/// Where `name:port` listens, if it is a port of this process.
pub(super) fn find(address: &str) -> Option<SocketAddr> {
    OWN_PORTS.read().get(address).copied()
}
