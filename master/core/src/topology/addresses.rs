//! Resolves the address that an operator gives to a volume server.

use std::collections::BTreeSet;

use dulse_shared::{
    id::VolumeId,
    wire::{Code, Problem},
};

use crate::topology::{Topology, VolumeServer};

/// The servers that have or had this address. A public address that several share, such as that of a
/// machine with several disks, names none of them.
pub fn servers_at<'a>(
    topology: &'a Topology,
    address: &str,
) -> impl Iterator<Item = &'a VolumeServer> {
    let public = topology.servers().filter(|server| server.public_url == address);
    let is_shared = public.map(|server| &server.url).collect::<BTreeSet<_>>().len() > 1;
    topology.servers().filter(move |s| s.url == address || (s.public_url == address && !is_shared))
}

/// The server with this address. If several have had it, the live or most recent one.
pub fn find_server<'a>(topology: &'a Topology, address: &str) -> Result<&'a VolumeServer, Problem> {
    servers_at(topology, address)
        .max_by_key(|server| (server.is_alive, server.last_seen))
        .ok_or_else(|| {
            let known: Vec<&str> = topology.alive().map(|server| &*server.url).collect();
            let message =
                format!("unknown volume server {address}; connected servers: {}", known.join(", "));
            Problem::new(Code::BadRequest, message)
        })
}

pub fn no_such_volume(id: VolumeId) -> Problem {
    Problem::new(Code::VolumeNotFound, format!("volume {id} does not exist in this cluster"))
}
