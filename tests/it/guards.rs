//! Limits and defaults spare ordinary users: slow uploads, scripting tools, and disks that are all of one type.

use std::{
    io::{Read, Write},
    net::TcpStream,
    thread::sleep,
    time::Duration,
};

use reqwest::Method;

use crate::{
    harness::{Role, Server, eventually, free_port, process},
    http::{get, send},
    needles::{assign, body, try_assign},
    process::Process,
    s3_client::Caller,
};

const LIMIT: Duration = Duration::from_secs(60);

/// A request whose body has no declared length.
struct ChunkedUpload(TcpStream);

impl ChunkedUpload {
    fn begin(method: &str, url: &str, content_type: &str) -> Self {
        let (host, path) = url.trim_start_matches("http://").split_once('/').unwrap();
        let mut stream = TcpStream::connect(host).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        stream.set_write_timeout(Some(LIMIT)).unwrap();
        let head = format!(
            "{method} /{path} HTTP/1.1\r\nHost: {host}\r\nContent-Type: {content_type}\r\n\
             Transfer-Encoding: chunked\r\nConnection: close\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).unwrap();
        Self(stream)
    }

    fn send(&mut self, data: &[u8]) {
        let chunk = [format!("{:x}\r\n", data.len()).as_bytes(), data, b"\r\n"].concat();
        self.0.write_all(&chunk).unwrap();
    }

    /// Completes the upload and returns the response.
    fn finish(mut self) -> String {
        self.send(b"");
        let mut response = String::new();
        self.0.read_to_string(&mut response).unwrap();
        response
    }
}

/// Sends most of `data` on every upload, pauses for long enough to count as slow, and completes them, last first.
fn send_slowly(mut uploads: Vec<ChunkedUpload>, data: &[u8]) -> Vec<String> {
    let (most, rest) = data.split_at(data.len() * 9 / 10);
    uploads.iter_mut().for_each(|upload| upload.send(most));
    sleep(Duration::from_secs(2));
    let finish = |mut upload: ChunkedUpload| {
        upload.send(rest);
        upload.finish()
    };
    uploads.into_iter().rev().map(finish).collect()
}

#[test]
#[ignore = "scenario"]
fn scenario_twelve_slow_uploads_of_unknown_length_are_all_stored() {
    let server = Server::builder().start();
    let data = body(1, 1_330 << 10);
    let urls: Vec<String> = (0..12).map(|_| assign(&server).url).collect();
    let submit = format!("{}/submit", server.master_url());
    let direct = urls.iter().map(|url| ChunkedUpload::begin("PUT", url, "a/b"));
    let relayed = (0..12).map(|_| ChunkedUpload::begin("POST", &submit, "a/b"));
    for response in send_slowly(direct.chain(relayed).collect(), &data) {
        assert!(response.starts_with("HTTP/1.1 201"), "{response}");
    }
    assert!(urls.iter().all(|url| get(url).body == data));
}

#[test]
#[ignore = "scenario"]
fn scenario_twelve_slow_post_uploads_of_unknown_length_are_all_stored() {
    let server = Server::builder().start();
    let data = body(1, 100 << 10);
    let root = Caller::of(&server);
    root.put("/bucket", Vec::new());
    let policy = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*",
        "Action": "s3:PutObject", "Resource": "arn:aws:s3:::bucket/*"}]}"#;
    assert_eq!(root.send(Method::PUT, "/bucket?policy", &[], policy.into()).status, 204);
    let url = format!("{}/bucket", server.s3_url());
    let begin = |key| {
        let mut upload = ChunkedUpload::begin("POST", &url, "multipart/form-data; boundary=b");
        let part = "--b\r\nContent-Disposition: form-data; name";
        upload.send(format!("{part}=key\r\n\r\n{key}\r\n{part}=file\r\n\r\n").as_bytes());
        upload
    };
    let rest = [&data[..], b"\r\n--b--\r\n"].concat();
    for response in send_slowly((0..12).map(begin).collect(), &rest) {
        assert!(response.starts_with("HTTP/1.1 204"), "{response}");
    }
    assert!((0..12).all(|key| root.get(&format!("/bucket/{key}")).body == data));
}

#[test]
fn powershell_is_not_taken_for_a_browser() {
    let server = Server::builder().start();
    let powershell = "Mozilla/5.0 (Windows NT; Windows NT 10.0; en-US) WindowsPowerShell/5.1.19041";
    let firefox = "Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0";
    for path in ["/dir/assign", "/vol/grow?count=1"] {
        let url = format!("{}{path}", server.master_url());
        let status = |headers| send(Method::GET, &url, headers, Vec::new()).status;
        let headers = [("user-agent", powershell), ("origin", "http://page.example")];
        assert_eq!((status(&headers[..1]), status(&headers)), (200, 403), "{path}");
        let headers = [("user-agent", firefox)];
        assert_eq!(status(&headers), 403, "{path}");
    }
}

fn start_gateway(master: &Server) -> (Process, Caller) {
    let port = free_port();
    let master = format!("--master={}", master.master_address());
    let args = vec!["s3".to_owned(), master, format!("--s3-port={port}")];
    let access_key = "root".to_owned();
    let secret_key = "password".to_owned();
    let variables = vec![
        ("DULSE_S3_ACCESS_KEY".to_owned(), access_key.clone()),
        ("DULSE_S3_SECRET_KEY".to_owned(), secret_key.clone()),
    ];
    let mut gateway = process(tempfile::tempdir().unwrap(), args, variables);
    gateway.spawn();
    gateway.await_ready();
    (gateway, Caller { host: format!("127.0.0.1:{port}"), access_key, secret_key })
}

#[test]
fn uploads_that_name_no_disk_type_use_the_only_one() {
    let scratch = tempfile::tempdir().unwrap();
    let master = Server::builder().role(Role::Master).start();
    let dir = format!("--dir={}:ssd", scratch.path().join("data").display());
    let _ssd = master.volume_server().no_dir().flag(dir).start();
    let assigned = eventually("a fid", LIMIT, || try_assign(&master, "").ok());
    assert_eq!(send(Method::PUT, &assigned.url, &[], vec![1]).status, 201);
    let submit = format!("{}/submit", master.master_url());
    assert_eq!(send(Method::POST, &submit, &[("content-type", "a/b")], vec![2]).status, 201);
    let (_gateway, root) = start_gateway(&master);
    root.put("/bucket", Vec::new());
    root.put("/bucket/key", vec![3]);
    assert_eq!(root.get("/bucket/key").body, [3]);
    assert_eq!(try_assign(&master, "disk=hdd").err().unwrap().status, 400);

    let hdd = master.volume_server().start();
    eventually("hdd is the default again", LIMIT, || {
        try_assign(&master, "").ok().filter(|it| it.url.starts_with(&hdd.volume_url()))
    });
}

#[test]
fn a_first_hdd_server_takes_no_uploads_that_need_two_and_its_loss_is_reported() {
    for (replication, is_enough) in [("001", false), ("000", true)] {
        let flag = format!("--default-replication={replication}");
        let scratch = tempfile::tempdir().unwrap();
        let master = Server::builder().role(Role::Master).flag(flag).start();
        let _ssds = ["a", "b"].map(|name| {
            let dir = format!("--dir={}:ssd", scratch.path().join(name).display());
            master.volume_server().no_dir().flag(dir).start()
        });
        eventually("a fid", LIMIT, || try_assign(&master, "").ok());
        let health = || get(&format!("{}/cluster/health", master.master_url())).json();
        let await_alive = |count: usize| {
            eventually("the master notices", LIMIT, || {
                let servers = health()["servers"].as_array()?.clone();
                (servers.iter().filter(|it| it["is_alive"] == true).count() == count).then_some(())
            })
        };
        let mut hdd = master.volume_server().start();
        await_alive(3);
        hdd.kill9();
        await_alive(2);
        eventually("uploads work, or the status says that they do not", LIMIT, || {
            let is_refused = try_assign(&master, "").is_err();
            let is_reported = health()["verdict"] == "unavailable";
            (is_refused == is_enough && is_reported == is_enough).then_some(())
        });
    }
}
