//! Chooses the master's and the volume server's ports, which MinIO does not have. A conflict on
//! them must not keep a single server from starting.

use std::net::{Ipv4Addr, TcpListener};

use dulse_shared::net::address::{DEFAULT_MASTER_PORT, default_cluster_port};

const DEFAULT_VOLUME_PORT: u16 = 8080;
/// The offset that is added to a default port if MinIO's settings already use that port.
const STEP: u16 = 100;
/// The flags which indicate that clients or other servers may rely on the usual ports.
pub(super) const PUBLISHING_FLAGS: [&str; 7] =
    ["advertise", "cluster-secret-file", "config", "ip", "peers", "public-url", "s3-only"];

/// Chooses the default ports of the master and the volume server, where 0 means any free port.
/// `given` are the ports in MinIO's settings.
///
/// A standalone server keeps only the master's usual port, and only if it is free, because commands
/// and monitoring look there.
pub(super) fn choose(given: &[u16], is_on_its_own: bool) -> [u16; 2] {
    let moved = |usual| if given.contains(&usual) { usual + STEP } else { usual };
    let [master, volume] = [DEFAULT_MASTER_PORT, DEFAULT_VOLUME_PORT].map(moved);
    let is_free =
        |port| !given.contains(&port) && TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok();
    if !is_on_its_own {
        [master, volume]
    } else if is_free(master) && default_cluster_port(master).is_some_and(is_free) {
        [master, 0]
    } else {
        [0, 0]
    }
}
