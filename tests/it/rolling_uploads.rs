//! Uploads to `/submit` and to S3 of a running server need no retries while the other servers restart in turn.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use reqwest::Method;

use crate::{
    deaths::uploads::SIZES,
    harness::{Server, dulse, run},
    http::send,
    masters::{Addresses, ready},
    needles::{Needles, any_content, body},
    s3_client::Caller,
};

/// Bounds the data of a run.
const UPLOAD_PAUSE: Duration = Duration::from_millis(50);

fn administer(addresses: &Addresses, words: &[&str]) {
    let output =
        run(dulse().args(words).arg("--timeout=90s").env("DULSE_MASTER", &addresses.peers));
    assert!(output.status.success(), "{output:?}");
}

fn await_whole(addresses: &Addresses) {
    administer(addresses, &["cluster", "wait", "--healthy", "--servers=3"]);
}

/// Uploads sequentially until `is_done`, without retries.
fn upload_until(is_done: impl Fn() -> bool, master_url: &str, size_bytes: usize) -> Needles {
    let url = format!("{master_url}/submit");
    let mut needles = Needles::default();
    while !is_done() {
        let data = any_content(needles.len() as u64, size_bytes);
        let response = send(Method::POST, &url, &[("content-type", "image/png")], data.clone());
        assert_eq!(response.status, 201, "{size_bytes} bytes: {}", response.text());
        needles.note(response.json()["fid"].as_str().unwrap(), &data);
        thread::sleep(UPLOAD_PAUSE);
    }
    needles
}

/// Overwrites an object that is streamed to its volume, and reads the last version back.
fn put_until(is_done: impl Fn() -> bool, caller: &Caller) {
    let data = body(1, 5_000_000);
    while !is_done() {
        caller.put("/bucket/large", data.clone());
    }
    assert!(caller.get("/bucket/large").body == data);
}

fn restart_each_under_uploads(prepare: impl Fn(&Addresses, &Server) + Sync) {
    let addresses = Addresses::choose();
    let mut servers = ready((0..3).map(|n| addresses.both(n, &[])).collect());
    await_whole(&addresses);
    let mut needles = Needles::default();
    let root = Caller::of(&servers[0]);
    root.put("/bucket", Vec::new());
    let caller_at =
        |server: &Server| Caller { host: server.s3_url().replace("http://", ""), ..root.clone() };
    let callers: Vec<Caller> = servers.iter().map(caller_at).collect();
    for (n, server) in servers.iter_mut().enumerate() {
        let master_url = addresses.url((n + 1) % 3);
        let operator_has_ended = AtomicBool::new(false);
        let is_done = || operator_has_ended.load(Ordering::Relaxed);
        thread::scope(|scope| {
            let master_url = &master_url;
            let clients =
                SIZES.map(|size| scope.spawn(move || upload_until(is_done, master_url, size)));
            let caller = &callers[(n + 1) % 3];
            scope.spawn(move || put_until(is_done, caller));
            let operator = scope.spawn(|| {
                prepare(&addresses, server);
                assert!(server.terminate().success());
                server.restart();
                await_whole(&addresses);
            });
            let outcome = operator.join();
            operator_has_ended.store(true, Ordering::Relaxed);
            outcome.unwrap();
            for client in clients {
                needles.extend(client.join().unwrap());
            }
        });
    }
    needles.assert_kept(&servers[0]);
}

#[test]
#[ignore = "scenario"]
fn scenario_no_upload_fails_while_each_server_restarts_after_prepare_stop() {
    restart_each_under_uploads(|addresses, server| {
        let address = server.volume_url().replace("http://", "");
        administer(addresses, &["cluster", "prepare-stop", &address]);
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_no_upload_fails_while_each_server_restarts_unannounced() {
    restart_each_under_uploads(|_, _| {});
}
