//! An upload that is in progress when its own server is told to stop.

use std::{
    io::{Read, Write},
    net::TcpStream,
    thread,
    time::Duration,
};

use reqwest::Method;
use rustix::process::Signal;

use super::uploads::grow;
use crate::{harness::eventually, needles::body, s3_locality::three_gateways};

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
