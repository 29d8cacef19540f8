//! Resolves the name that an operator gives for one volume server, or for all those of a machine.

use std::collections::BTreeMap;

use dulse_shared::{
    id::VolumeId,
    wire::{Code, Problem},
};

use crate::topology::{Topology, VolumeServer, full_address, host_of};

/// The volume servers, running or not, that `name` refers to.
///
/// A server's id and its own addresses name that server. A host names all servers of the machine,
/// and the public address of a process names all its disks. A public address that several machines
/// share names nothing.
pub fn servers_at<'a>(topology: &'a Topology, name: &str) -> Vec<&'a VolumeServer> {
    let matching = |is_match: &dyn Fn(&VolumeServer) -> bool| -> Vec<&'a VolumeServer> {
        topology.servers().filter(|server| !server.url.is_empty() && is_match(server)).collect()
    };
    if let Some(server) = name.parse().ok().and_then(|id| topology.server(id)) {
        return vec![server];
    }
    let own = matching(&|server| {
        server.url == name
            || host_of(&server.url) == name
            || full_address(&server.url, &server.cluster_url) == name
    });
    if !own.is_empty() {
        return own;
    }
    let shared = matching(&|server| server.public_url == name || server.cluster_url == name);
    let is_one_machine = shared.windows(2).all(|two| host_of(&two[0].url) == host_of(&two[1].url));
    if is_one_machine { shared } else { Vec::new() }
}

/// The volume servers that `name` refers to, sorted by address. Where several have had the same
/// address, only the live or most recent one is returned. Fails if there are none.
pub fn find_servers<'a>(
    topology: &'a Topology,
    name: &str,
) -> Result<Vec<&'a VolumeServer>, Problem> {
    let mut named = servers_at(topology, name);
    // A process with several disks may have replaced a server at this address.
    let is_disk = |server: &&VolumeServer| {
        server.public_url == name && server.url != name && host_of(&server.url) == host_of(name)
    };
    if !named.iter().any(|server| server.is_alive) && topology.alive().any(|it| is_disk(&it)) {
        named = topology.servers().filter(is_disk).collect();
    }
    named.sort_by_key(|server| (server.is_alive, server.last_seen));
    let latest: BTreeMap<&str, &VolumeServer> =
        named.into_iter().map(|server| (server.url.as_str(), server)).collect();
    if latest.is_empty() {
        let known: Vec<&str> = topology.alive().map(|server| &*server.url).collect();
        let message = format!(
            "unknown volume server {name}: name a machine by its host, or one of the connected \
             servers: {}",
            known.join(", ")
        );
        return Err(Problem::new(Code::BadRequest, message));
    }
    Ok(latest.into_values().collect())
}

/// The volume server that `name` refers to. If it refers to several, returns the only one with a
/// replica of `volume`.
pub fn find_holder<'a>(
    topology: &'a Topology,
    name: &str,
    volume: VolumeId,
) -> Result<&'a VolumeServer, Problem> {
    let named = find_servers(topology, name)?;
    let mut holders = named.clone();
    holders.retain(|server| server.volumes.contains_key(&volume));
    match (named.as_slice(), holders.as_slice()) {
        ([only], _) | (_, [only]) => Ok(only),
        (_, []) => {
            Err(Problem::new(Code::BadRequest, format!("{name} has no replica of volume {volume}")))
        }
        (_, several) => {
            let urls: Vec<&str> = several.iter().map(|server| &*server.url).collect();
            let message = format!(
                "{name} has several replicas of volume {volume}: name {}",
                urls.join(" or ")
            );
            Err(Problem::new(Code::BadRequest, message))
        }
    }
}

pub fn no_such_volume(id: VolumeId) -> Problem {
    Problem::new(Code::VolumeNotFound, format!("volume {id} does not exist in this cluster"))
}

#[cfg(test)]
mod tests {
    use dulse_shared::{clock::BootTime, wire::Heartbeat};

    use super::*;
    use crate::testing::{heartbeat, report, server, volume};

    /// Machine `a` has a process with two disks, and `b` and `c` are behind one proxy.
    fn topology() -> Topology {
        let mut topology = Topology::default();
        let servers = [
            ("a:8081", "a:18081", "a:8080", vec![report(1)]),
            ("a:8082", "a:7000", "a:8080", vec![report(1), report(2)]),
            ("b:8080", "b:18080", "proxy:80", vec![]),
            ("c:8080", "c:18080", "proxy:80", vec![]),
        ];
        for (n, (url, cluster_url, public_url, volumes)) in (1..).zip(servers) {
            let heartbeat = Heartbeat {
                url: url.to_owned(),
                cluster_url: cluster_url.to_owned(),
                public_url: public_url.to_owned(),
                ..heartbeat(n, volumes)
            };
            topology.receive(heartbeat, BootTime::default()).unwrap();
        }
        topology
    }

    #[test]
    fn a_name_means_one_server_or_one_machine() {
        let topology = topology();
        let urls = |name: &str| {
            let servers = find_servers(&topology, name).unwrap_or_default();
            servers.iter().map(|server| &*server.url).collect::<Vec<_>>().join(" ")
        };
        for name in ["a", "a:8080"] {
            assert_eq!(urls(name), "a:8081 a:8082", "{name}");
        }
        for name in ["a:8082", "a:7000", "a:8082.7000", &server(2).to_string()] {
            assert_eq!(urls(name), "a:8082", "{name}");
        }
        for name in ["a:8083", "d", "proxy:80", ""] {
            assert_eq!(urls(name), "", "{name}");
        }
    }

    #[test]
    fn an_address_means_the_disks_that_have_replaced_a_dead_server() {
        let mut topology = topology();
        let replaced = Heartbeat { url: "a:8080".to_owned(), ..heartbeat(5, Vec::new()) };
        let run = replaced.incarnation;
        topology.receive(replaced, BootTime::default()).unwrap();
        topology.declare_dead(server(5), run);
        let found = find_servers(&topology, "a:8080").unwrap();
        assert_eq!(found.iter().map(|it| &*it.url).collect::<Vec<_>>(), ["a:8081", "a:8082"]);
        assert_eq!(servers_at(&topology, "a:8080")[0].id, server(5), "forget takes the dead one");
    }

    #[test]
    fn a_volume_selects_one_server_of_a_machine_unless_two_have_it() {
        let topology = topology();
        assert_eq!(find_holder(&topology, "a", volume(2)).unwrap().url, "a:8082");
        let refusal = |n| find_holder(&topology, "a", volume(n)).unwrap_err().message;
        assert!(refusal(1).ends_with("name a:8081 or a:8082"));
        assert!(refusal(3).contains("no replica"));
    }
}
