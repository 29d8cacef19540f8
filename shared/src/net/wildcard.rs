//! Listeners on a wildcard address: which protocols they accept, and how this machine reaches them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// Whether a listener on `::` can be opened, and accepts IPv4 connections too.
pub fn is_dual_stack() -> bool {
    UdpSocket::bind((Ipv4Addr::LOCALHOST.to_ipv6_mapped(), 0)).is_ok()
}

/// The address at which this machine reaches a listener that is bound to `bound`.
pub fn reachable_ip(bound: IpAddr) -> IpAddr {
    match bound {
        _ if !bound.is_unspecified() => bound,
        // IPv4 comes first, because a container may listen on `::`, and yet have no `::1`.
        IpAddr::V6(_) if !is_dual_stack() => Ipv6Addr::LOCALHOST.into(),
        _ => Ipv4Addr::LOCALHOST.into(),
    }
}
