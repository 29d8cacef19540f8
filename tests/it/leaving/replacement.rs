//! A server that restarts at its address with an empty directory.

use super::{address, put_on, told};
use crate::{
    copies::LIMIT,
    harness::{Role, Server, ServerBuilder, eventually},
    health::{await_finding, await_healthy},
    needles::Needles,
};

fn at_address_of(builder: ServerBuilder, old: &Server) -> ServerBuilder {
    let port = |address: String| address.rsplit(':').next().unwrap().parse().unwrap();
    builder
        .port("port", port(address(old)))
        .port("cluster-port", port(old.volume_cluster_address()))
}

/// Starts a volume server on an empty directory, at the address of `old`, which has stopped.
fn replacement_of(master: &Server, old: &Server) -> Server {
    at_address_of(master.volume_server(), old).start()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_replaced_server_is_forgotten_after_the_repair_and_its_disk_may_still_return() {
    let (master, mut servers) = crate::copies::cluster(2);
    let mut needles = Needles::default();
    needles.put(&master, b"before");
    servers[0].kill9();
    let mut new = replacement_of(&master, &servers[0]);
    await_healthy(&master);
    needles.put(&master, b"meanwhile");
    let forgotten = told(&master, &["cluster", "forget", &address(&new)], 0);
    assert!(forgotten.contains("no volumes were lost"), "{forgotten}");

    // The old disk was merely not mounted.
    new.kill9();
    let old = master.volume_server().dir(servers[0].dir());
    let _old = at_address_of(old, &new).start();
    await_healthy(&master);
    servers[1].kill9();
    eventually("the other server is missed", LIMIT, || {
        (super::verdict(&master) != "healthy").then_some(())
    });
    needles.assert_kept(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_replaced_server_with_an_only_replica_waits_for_the_operator() {
    let master = Server::builder().role(Role::Master).start();
    let mut servers = [(); 2].map(|()| master.volume_server().start());
    put_on(&master, &servers[0], &mut Needles::default(), b"the only copy");
    let name = address(&servers[0]);
    servers[0].kill9();
    let _new = replacement_of(&master, &servers[0]);
    await_finding(&master, "SERVER_GONE");
    let asked = told(&master, &["cluster", "forget", &name], 1);
    assert!(
        asked.starts_with(&format!("the old server at {name} has the only replica")),
        "{asked}"
    );
    let done = told(&master, &["cluster", "forget", &name, "--yes"], 0);
    let removed =
        format!("removed the old server at {name} from the cluster, and its replacement stays");
    assert!(done.starts_with(&removed), "{done}");
    await_healthy(&master);
}
