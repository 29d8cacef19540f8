//! Requests to a server that does not have the volume.

use std::{
    io::{Read, Write},
    net::TcpStream,
    thread::sleep,
    time::Duration,
};

use reqwest::Method;
use rustix::process::Signal;

use crate::{
    harness::{Role, Server, eventually},
    http::{attempt, get, send},
    masters::Addresses,
    needles::Needles,
};

#[test]
fn the_read_mode_decides_how_a_server_handles_another_servers_volume() {
    let first = Server::builder().start();
    let mut needles = Needles::default();
    let fid = needles.put(&first, b"on the first").fid;
    let others = ["proxy", "redirect", "local"]
        .map(|mode| first.volume_server().flag(format!("--read-mode={mode}")).start());
    let [proxy, redirect, local] =
        others.each_ref().map(|one| format!("{}/{fid}", one.volume_url()));
    let passed = get(&format!("{proxy}?dl=1"));
    assert_eq!((passed.status, passed.text().as_str()), (200, "on the first"));
    assert!(passed.header("content-disposition").unwrap().starts_with("attachment"));
    let sent = get(&format!("{redirect}?dl=1"));
    let there = format!("{}/{fid}?dl=1", first.volume_url());
    assert_eq!((sent.status, sent.header("location")), (307, Some(there)));
    get(&local).error(404, "volume_not_found");
    // Writes go where they belong in every mode.
    assert_eq!(send(Method::PUT, &local, &[], b"changed".to_vec()).status, 201);
    assert_eq!(get(&proxy).text(), "changed");
    assert_eq!(send(Method::DELETE, &redirect, &[], Vec::new()).status, 202);
    assert_eq!(get(&proxy).status, 404);
    get(&format!("{}/4711,01637037d6", others[0].volume_url())).error(404, "volume_not_found");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_master_that_has_not_joined_reports_no_volume_as_absent() {
    let addresses = Addresses::choose();
    let _waiting_for_its_peers = addresses.master(1);
    for path in ["1,01637037d6", "dir/lookup?volumeId=1"] {
        let url = format!("{}/{path}", addresses.url(1));
        let lookup = || attempt(Method::GET, &url, &[], Vec::new()).ok();
        eventually("the master listens", Duration::from_secs(30), lookup).error(503, "not_ready");
    }
}

#[test]
fn a_forwarded_upload_is_finished_by_a_server_that_is_stopping() {
    // More than the socket buffers hold, so the holder is reading by the time it has been sent.
    let body = vec![b'x'; 48 << 20];
    let master = Server::builder().role(Role::Master).start();
    let holder = master.volume_server().start();
    let assigned = get(&format!("{}/dir/assign", master.master_url())).json();
    let fid = assigned["fid"].as_str().unwrap();
    let forwarder = master.volume_server().start();

    let address = forwarder.volume_url().replace("http://", "");
    let mut upload = TcpStream::connect(&address).unwrap();
    let head = format!(
        "PUT /{fid} HTTP/1.1\r\nHost: {address}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n",
        body.len() + 1
    );
    upload.write_all(head.as_bytes()).unwrap();
    upload.write_all(&body).unwrap();
    holder.signal(Signal::TERM);
    // The forwarder checks the holder several times meanwhile, and finds its port closed.
    sleep(Duration::from_secs(3));
    upload.write_all(b"x").unwrap();
    let mut response = String::new();
    upload.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 201"), "{response}");
}
