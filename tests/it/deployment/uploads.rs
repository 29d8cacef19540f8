//! Uploads during a graceful restart.

use std::{
    collections::BTreeSet,
    io::{Read, Write},
    net::TcpStream,
};

use serde_json::Value;

use super::{LIMIT, succeed};
use crate::{
    harness::{Role, Server, eventually},
    http::{get, get_by_way_of},
    needles::body,
};

fn address_of(server: &Server) -> String {
    server.volume_url().replace("http://", "")
}

/// A `/submit` whose body is sent piece by piece.
struct SlowUpload {
    stream: TcpStream,
    is_chunked: bool,
}

impl SlowUpload {
    /// Sends the request head, and returns once the master has begun to read the body for a volume
    /// server.
    fn begin(master: &Server, length: Option<usize>) -> Self {
        let mut stream = TcpStream::connect(master.master_url().replace("http://", "")).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        let framing = length
            .map_or("transfer-encoding: chunked".to_owned(), |n| format!("content-length: {n}"));
        let headers = "content-type: image/png\r\nconnection: close\r\nexpect: 100-continue";
        write!(stream, "POST /submit HTTP/1.1\r\nhost: dulse\r\n{headers}\r\n{framing}\r\n\r\n")
            .unwrap();
        let mut interim = [0; 25];
        stream.read_exact(&mut interim).unwrap();
        assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
        Self { stream, is_chunked: length.is_none() }
    }

    fn send(&mut self, piece: &[u8]) {
        let size = format!("{:x}\r\n", piece.len());
        let chunk = [size.as_bytes(), piece, b"\r\n"].concat();
        self.stream.write_all(if self.is_chunked { &chunk } else { piece }).unwrap();
    }

    /// Completes the upload and returns its fid.
    fn finish(mut self) -> String {
        self.send(&[]);
        let mut response = String::new();
        self.stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 201"), "{response}");
        let json: Value = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
        json["fid"].as_str().unwrap().to_owned()
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_large_upload_outlasts_the_stop_of_a_server_of_its_volume() {
    let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
    let [primary, mut secondary] = [(); 2].map(|()| master.volume_server().start());
    let grow =
        format!("{}/vol/grow?count=1&dataNode={}", master.master_url(), address_of(&primary));
    assert_eq!(get(&grow).status, 200);
    let _spare = master.volume_server().start();
    let data = body(1, 5 << 20);
    let (before, after) = data.split_at(3 << 20);
    let mut uploads = [Some(data.len()), None].map(|length| SlowUpload::begin(&master, length));
    for upload in &mut uploads {
        upload.send(before);
    }
    assert!(secondary.terminate().success());
    for mut upload in uploads {
        upload.send(after);
        assert!(get_by_way_of(&master.master_url(), &upload.finish()).body == data);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_the_holder_of_the_restart_turn_gets_only_the_uploads_that_no_other_server_can_take() {
    let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
    let mut servers = [(); 3].map(|()| master.volume_server().start());
    let url = master.master_url();
    let holder = address_of(&servers[0]);
    assert_eq!(get(&format!("{url}/vol/grow?count=9")).status, 200);
    let is_holder_assigned = |query: &str| {
        let volumes: BTreeSet<String> = (0..100)
            .map(|_| get(&format!("{url}/dir/assign?{query}")).json())
            .map(|assigned| assigned["fid"].as_str().unwrap().split(',').next().unwrap().to_owned())
            .collect();
        let lookup = |volume| get(&format!("{url}/dir/lookup?volumeId={volume}")).text();
        volumes.iter().any(|volume| lookup(volume).contains(&format!("\"{holder}\"")))
    };
    let masters = master.master_address();
    succeed(&["cluster", "prepare-stop", &holder, "--timeout", "60s", "--master", &masters]);
    assert!(!is_holder_assigned(""));
    assert!(is_holder_assigned(&format!("dataNode={holder}")));

    assert!(servers[0].terminate().success());
    servers[0].restart();
    eventually("the end of the turn", LIMIT, || is_holder_assigned("").then_some(()));
}
