//! Full volumes leave the writable list and new ones are created. Without capacity, assignment
//! fails with the reason until a server is added.

use std::time::Duration;

use reqwest::Method;
use serde_json::Value;

use crate::{
    harness::{Server, eventually},
    http::{Answer, get, send},
    needles::{Assigned, Needles, assign, body, try_assign},
};

const NO_SLOT: &str = "raise --max-volumes there, or add a volume server";
/// Several heartbeats on a busy machine.
const SOON: Duration = Duration::from_secs(20);
const NEEDLE_BYTES: usize = 300_000;
/// Four needles fill a volume of one megabyte.
const LIMIT: &str = "--volume-size-limit=1MB";

/// The ids of the volumes that may be assigned.
fn writables(server: &Server) -> Vec<u64> {
    let status = get(&format!("{}/dir/status", server.master_url())).json();
    let layouts = status["Topology"]["Layouts"].as_array().unwrap().clone();
    let ids = |layout: &Value| layout["writables"].as_array().unwrap().clone();
    layouts.iter().flat_map(ids).map(|id| id.as_u64().unwrap()).collect()
}

/// The volumes of a server, as `/status` lists them.
fn volumes(server: &Server) -> Vec<Value> {
    let status = get(&format!("{}/status", server.volume_url())).json();
    status["Volumes"].as_array().unwrap().clone()
}

/// Uploads one needle, or returns the response that refused it.
fn try_put(server: &Server, needles: &mut Needles, seed: u64) -> Result<Assigned, Box<Answer>> {
    let assigned = try_assign(server, "")?;
    let bytes = body(seed, NEEDLE_BYTES);
    let answer = send(Method::PUT, &assigned.url, &[], bytes.clone());
    match answer.status {
        201 => needles.note(&assigned.fid, &bytes),
        // The volume has filled up since the fid was assigned.
        507 => return Err(Box::new(answer)),
        other => panic!("{other}: {}", answer.text()),
    }
    Ok(assigned)
}

/// Uploads needles until assignment fails for lack of capacity, and returns that response.
fn fill(server: &Server, needles: &mut Needles) -> Box<Answer> {
    let mut seed = 0;
    eventually("there is no room left", SOON, || {
        seed += 1;
        try_put(server, needles, seed).err().filter(|answer| answer.status == 503)
    })
}

#[test]
fn a_full_volume_is_shown_read_only_and_new_ones_grow() {
    let server = Server::builder().flag(LIMIT).start();
    let mut needles = Needles::default();
    let first =
        try_put(&server, &mut needles, 0).unwrap_or_else(|answer| panic!("{}", answer.text()));
    let (volume, _) = first.fid.split_once(',').unwrap();
    let volume: u64 = volume.parse().unwrap();
    let before = writables(&server);
    assert!(before.contains(&volume), "{volume} in {before:?}");
    let is_full = || {
        let all = volumes(&server);
        all.into_iter().find(|other| other["Id"] == volume && other["ReadOnly"] == true)
    };
    let mut seed = 1;
    let full = eventually("the first volume is full", SOON, || {
        seed += 1;
        let _ = try_put(&server, &mut needles, seed);
        is_full()
    });
    assert!(full.to_string().contains("full"), "no reason in {full}");
    eventually("the full volume leaves the writable list", SOON, || {
        (!writables(&server).contains(&volume)).then_some(())
    });
    let more = eventually("new volumes grow", SOON, || {
        seed += 1;
        let _ = try_put(&server, &mut needles, seed);
        let now = writables(&server);
        now.iter().any(|id| !before.contains(id)).then_some(now)
    });
    assert!(!more.contains(&volume), "{volume} in {more:?}");
    needles.assert_kept(&server);
}

#[test]
fn assignments_fail_without_capacity_until_another_server_joins() {
    let mut server = Server::builder().flag(LIMIT).flag("--max-volumes=1").start();
    let mut needles = Needles::default();
    let refused = fill(&server, &mut needles);
    assert!(refused.error(503, "no_writable_volume").ends_with(NO_SLOT));
    assert!(refused.header("retry-after").is_some());
    assert!(needles.len() >= 3, "{} needles fit", needles.len());
    let submit = format!("{}/submit", server.master_url());
    let answer = send(Method::POST, &submit, &[("content-type", "text/plain")], b"words".to_vec());
    assert!(answer.error(503, "no_writable_volume").ends_with(NO_SLOT));
    needles.assert_kept(&server);

    // Being full is no accident that a restart forgets.
    assert!(server.terminate().success());
    server.restart();
    let refused = eventually("assign answers", SOON, || try_assign(&server, "").err());
    assert!(refused.error(503, "no_writable_volume").ends_with(NO_SLOT));

    let second = server.volume_server().start();
    let stored = eventually("the new server takes a write", SOON, || {
        try_put(&server, &mut needles, 9000).ok()
    });
    assert!(stored.url.starts_with(&second.volume_url()), "{}", stored.url);
    needles.assert_kept(&server);
}

#[test]
fn a_full_volume_takes_assigned_fids_within_a_margin_and_deletes_but_no_overwrites() {
    let builder = Server::builder().flag(LIMIT).flag("--min-free-space=4MB");
    let server = builder.flag("--max-volumes=1").start();
    let mut needles = Needles::default();
    let assigned = try_assign(&server, "count=6").unwrap_or_else(|it| panic!("{}", it.text()));
    let stored = needles.put(&server, &body(7, NEEDLE_BYTES));
    needles.put(&server, &body(8, 3 * NEEDLE_BYTES));
    let put = |url: &str| send(Method::PUT, url, &[], body(9, NEEDLE_BYTES));
    put(&stored.url).error(507, "volume_full");
    // Three more take the volume to half the reserve.
    for n in 1..=3 {
        assert_eq!(put(&format!("{}_{n}", assigned.url)).status, 201);
        needles.note(&format!("{}_{n}", assigned.fid), &body(9, NEEDLE_BYTES));
    }
    put(&assigned.url).error(507, "volume_full");
    // The same bytes again need no room.
    assert_eq!(send(Method::PUT, &stored.url, &[], body(7, NEEDLE_BYTES)).status, 204);
    assert_eq!(send(Method::DELETE, &stored.url, &[], Vec::new()).status, 202);
    needles.note_deleted(&stored.fid);
    needles.assert_kept(&server);
}

#[test]
fn fids_that_were_assigned_together_all_take_their_uploads_in_small_volumes() {
    let builder = Server::builder().flag("--volume-size-limit=2MB");
    let server = builder.flag("--min-free-space=100MB").start();
    let assigned: Vec<Assigned> = (0..180).map(|_| assign(&server)).collect();
    let file = body(1, 100_000);
    for Assigned { url, .. } in &assigned {
        let answer = send(Method::PUT, url, &[], file.clone());
        assert_eq!(answer.status, 201, "{}", answer.text());
    }
}
