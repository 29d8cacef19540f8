//! This machine's addresses: which ones a wildcard listener accepts, and how it is reached from here.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs, UdpSocket};

use super::address::bare;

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

/// Whether `host` resolves to an address of this machine, which is tested by binding it. Blocks.
pub fn is_this_machine(host: &str) -> bool {
    let addresses = (bare(host), 0).to_socket_addrs();
    addresses.is_ok_and(|mut addresses| addresses.any(|to| UdpSocket::bind(to).is_ok()))
}
