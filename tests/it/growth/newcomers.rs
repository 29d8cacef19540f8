//! A volume server that joins receives files within a few uploads, through every upload API.

use std::{thread, time::Duration};

use reqwest::Method;

use crate::{
    harness::{Role, Server},
    http::send,
    needles::{Needles, body},
    s3_client::Caller,
    s3_locality::{needles, standalone_gateway},
};

/// After this time, a gateway replaces a batch of fids that is in use.
const BATCH_RENEWAL: Duration = Duration::from_secs(2);

#[track_caller]
pub(crate) fn assert_soon_used(newcomer: &Server, mut upload: impl FnMut(usize)) {
    let is_used = (0..10).any(|n| {
        upload(n);
        needles(newcomer) > 0
    });
    assert!(is_used, "none of ten uploads went to the new server");
}

#[test]
fn a_new_server_gets_assigned_fids_and_large_uploads_of_any_collection() {
    let master = Server::builder().start();
    let url = format!("{}/submit?collection=photos", master.master_url());
    let submit = |_| {
        assert_eq!(
            send(Method::POST, &url, &[("content-type", "image/png")], body(1, 2 << 20)).status,
            201
        )
    };
    let put = |_| drop(Needles::default().put(&master, b"by fid"));
    submit(0);
    put(0);
    let second = master.volume_server().start();
    assert_soon_used(&second, put);
    assert_soon_used(&master.volume_server().start(), submit);
}

fn assert_new_server_gets_objects(master: &Server, caller: &Caller) {
    caller.put("/bucket", Vec::new());
    let put = |key: usize| drop(caller.put(&format!("/bucket/{key}"), b"small".into()));
    // Past the first, short batch.
    (100..120).for_each(put);
    let newcomer = master.volume_server().start();
    thread::sleep(BATCH_RENEWAL);
    assert_soon_used(&newcomer, put);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_new_server_gets_small_objects_from_a_servers_gateway() {
    let server = Server::builder().start();
    assert_new_server_gets_objects(&server, &Caller::of(&server));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_new_server_gets_small_objects_from_a_standalone_gateway() {
    let master = Server::builder().role(Role::Master).start();
    let _volumes = [(); 3].map(|()| master.volume_server().start());
    let (_gateway, caller) = standalone_gateway(&master);
    assert_new_server_gets_objects(&master, &caller);
}
