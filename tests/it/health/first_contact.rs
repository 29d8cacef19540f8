//! A new user's first commands succeed, or say what to do.

use std::{fs, path::Path};

use reqwest::Method;
use serde_json::Value;

use super::{LIMIT, machines::Machines};
use crate::{
    harness::{Server, eventually},
    http::send,
};

fn cluster_of(machines: &Machines, n: usize) -> Value {
    eventually("a cluster id", LIMIT, || {
        Some(machines.health(n)?["cluster"].take()).filter(Value::is_string)
    })
}

fn has_state_aside(dir: &Path) -> bool {
    let mut entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.any(|path| path.join("master/raft.redb").exists() && path.join("dulse.json").exists())
}

#[test]
#[ignore = "scenario"]
fn scenario_servers_that_were_tried_alone_become_one_cluster() {
    let machines = Machines::new();
    let mut tried = [0, 1].map(|n| machines.alone(n).start());
    let old = cluster_of(&machines, 1);
    assert!(tried[0].terminate().success());
    tried[1].kill9();
    // An earlier start was interrupted while it moved the state.
    let aside = machines.dir(1).join(format!("unused-{}", old.as_str().unwrap()));
    fs::create_dir(&aside).unwrap();
    fs::rename(machines.dir(1).join("dulse.json"), aside.join("dulse.json")).unwrap();

    let _servers = machines.cluster();
    assert!([1, 2].iter().all(|n| cluster_of(&machines, *n) == cluster_of(&machines, 0)));
    assert!(has_state_aside(&machines.dir(0)) && has_state_aside(&machines.dir(1)));
    machines.await_readable(&machines.upload(1, 1));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_store_with_any_use_does_not_yield_to_peers() {
    let uses: [fn(&Machines); 5] = [
        |machines| drop(machines.upload(0, 1)),
        |machines| drop(machines.succeed(&["s3", "user", "add", "wiki"])),
        |machines| drop(machines.succeed(&["s3", "key", "add"])),
        |machines| drop(machines.volume_server(1, 1).start()),
        |machines| fs::write(machines.dir(0).join("7.idx"), "").unwrap(),
    ];
    for (number, use_store) in uses.into_iter().enumerate() {
        let machines = Machines::new();
        let mut server = machines.alone(0).start();
        let cluster = cluster_of(&machines, 0);
        use_store(&machines);
        assert!(server.terminate().success());
        let _server = machines.peer(0).spawn();
        assert_eq!(cluster_of(&machines, 0), cluster, "use {number}");
    }
}

#[test]
fn a_start_names_the_status_page_and_the_other_ports_name_that_of_s3() {
    let server = Server::builder().start();
    assert!(server.stdout().contains(&format!("{}/ui\n", server.master_url())));
    let s3_url = server.s3_url();
    let s3_port = s3_url.rsplit(':').next().unwrap();
    let signature = [("authorization", "AWS4-HMAC-SHA256 Credential=key")];
    for (url, port) in [(server.master_url(), s3_port), (server.volume_url(), "8333")] {
        for (method, path) in [(Method::GET, "/"), (Method::PUT, "/photos"), (Method::GET, "/a/b")]
        {
            let text = send(method, &format!("{url}{path}"), &signature, vec![]).text();
            assert!(text.contains(&format!("S3 listens on {port}")), "{url}{path}: {text}");
        }
        let of_fid = send(Method::GET, &format!("{url}/3,01637037d6"), &signature, vec![]).text();
        assert!(!of_fid.contains("S3 listens"), "{of_fid}");
    }
}

#[test]
fn a_relative_directory_follows_the_working_directory_and_a_second_store_gets_a_warning() {
    let scratch = tempfile::tempdir().unwrap();
    let config = scratch.path().join("dulse.toml");
    fs::write(&config, "dir = 'data'").unwrap();
    let warns_in = |dir: &Path| {
        let server = Server::builder().no_dir().flag(format!("--config={}", config.display()));
        let server = server.run_by(&["env", "-C", dir.to_str().unwrap()]).start();
        assert!(dir.join("data/dulse.json").exists());
        server.stderr().contains("creating a new store")
    };
    assert!(!warns_in(scratch.path()));
    assert!(warns_in(tempfile::tempdir().unwrap().path()));
}
