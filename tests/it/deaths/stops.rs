//! Uploads that are in progress when their server is told to stop.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    thread,
    time::Duration,
};

use reqwest::Method;
use rustix::process::Signal;

use super::uploads::grow;
use crate::{
    harness::{Role, Server, eventually},
    http::{get, send},
    needles::body,
    s3_locality::three_gateways,
};

const LIMIT: Duration = Duration::from_secs(60);
/// Enough for the masters to fail over the volumes of a server that has stopped.
const CLIENT_PAUSE: Duration = Duration::from_secs(1);

#[test]
#[ignore = "scenario"]
fn scenario_an_s3_upload_outlasts_the_stop_of_its_gateways_server() {
    let (mut servers, callers) = three_gateways(&[]);
    grow(&servers[0], "s3", &servers[0]);
    callers[0].put("/bucket", Vec::new());
    let host = &callers[0].host;
    let data = body(1, 10 << 20);
    let mut stream = TcpStream::connect(host).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    write!(stream, "PUT /bucket/large HTTP/1.1\r\ncontent-length: {}\r\n", data.len()).unwrap();
    for (name, value) in callers[0].sign(&Method::PUT, "/bucket/large", &[], &data) {
        write!(stream, "{name}: {value}\r\n").unwrap();
    }
    stream.write_all(b"\r\n").unwrap();
    // More than sockets buffer, and less than one needle.
    let (first, rest) = data.split_at(7 << 20);
    stream.write_all(first).unwrap();

    servers[0].signal(Signal::TERM);
    eventually("the port is closed", LIMIT, || TcpStream::connect(host).err());
    thread::sleep(CLIENT_PAUSE);
    stream.write_all(rest).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    assert!(servers[0].wait_for_exit().success());
    let read = || Some(callers[1].get("/bucket/large")).filter(|it| it.status != 503);
    assert!(eventually("the object", LIMIT, read).body == data);
}

#[test]
fn a_stop_does_not_wait_for_a_large_write_whose_client_has_gone() {
    let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
    let [mut primary, mut secondary] = [(); 2].map(|()| master.volume_server().start());
    let assigned = eventually("a first write, which begins the epoch", LIMIT, || {
        let assigned = get(&format!("{}/dir/assign", master.master_url())).json();
        let url = format!("http://{}/{}", assigned["url"].as_str()?, assigned["fid"].as_str()?);
        (send(Method::PUT, &url, &[], b"first".into()).status == 201).then_some(assigned)
    });
    if secondary.volume_url() == format!("http://{}", assigned["url"].as_str().unwrap()) {
        std::mem::swap(&mut primary, &mut secondary);
    }
    let fid = assigned["fid"].as_str().unwrap();
    let (volume, _) = fid.split_once(',').unwrap();
    let data_file = primary.dir().join(format!("{volume}.dat"));
    // Without the secondary the write cannot commit, and without the master no new epoch ends it.
    master.signal(Signal::STOP);
    secondary.signal(Signal::STOP);
    let data = body(1, 200 << 10);
    let mut stream = TcpStream::connect(primary.volume_url().replace("http://", "")).unwrap();
    write!(stream, "PUT /{fid} HTTP/1.1\r\nhost: localhost\r\ncontent-type: image/png\r\n")
        .unwrap();
    write!(stream, "content-length: {}\r\n\r\n", data.len()).unwrap();
    stream.write_all(&data).unwrap();
    let is_appended = || fs::metadata(&data_file).unwrap().len() > data.len() as u64;
    eventually("the needle is appended", LIMIT, || is_appended().then_some(()));
    drop(stream);

    assert!(primary.terminate().success());
    let log = primary.stderr();
    assert!(!log.contains("aborting requests"), "{log}");
}
