//! The memory limit, and requests while memory is short.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use reqwest::Method;

use crate::{
    harness::{Role, Server, dulse, run},
    http::send,
    needles::{assign, body, text},
    s3_protocol::store::{FIRST_PART, Store, refused},
};

const LIMIT: Duration = Duration::from_secs(60);

/// Sets the limit by a variable instead of the flag, so that releases without the limit start too.
fn store_with_little_memory() -> Store {
    Store::with(Server::builder().env("DULSE_MEMORY_LIMIT", "64MB"))
}

#[test]
fn the_limit_is_logged_and_a_tiny_one_is_refused() {
    let master = Server::builder().role(Role::Master).env("DULSE_MEMORY_LIMIT", "256Mi").start();
    assert!(master.stderr().contains("memory limit: 256 MB (configured)"), "{}", master.stderr());
    for role in ["server", "master", "volume", "s3"] {
        let output = run(dulse().args([role, "--memory-limit=256"]));
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains("at least 64 MB"), "{said}");
    }
}

/// A download of which only the first byte is read.
fn stalled_download(store: &Store, path: &str) -> TcpStream {
    let request = store.presign(&format!("GET {path}"), &[]);
    let host = &store.caller.host;
    let mut stream = TcpStream::connect(host).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    write!(stream, "{request} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").unwrap();
    stream.read_exact(&mut [0]).unwrap();
    stream
}

#[test]
#[ignore = "scenario"]
fn scenario_copies_finish_while_slow_downloads_hold_the_memory_for_responses() {
    let store = store_with_little_memory();
    let popular = body(1, 950_000);
    let large = body(2, 4 << 20);
    store.caller.put("/bucket/popular", popular.clone());
    store.caller.put("/bucket/large", large.clone());
    let downloads: Vec<_> = (0..60).map(|_| stalled_download(&store, "/bucket/popular")).collect();

    let source = [("x-amz-copy-source", "/bucket/large")];
    store.ok("PUT /bucket/copy", &source, "");
    let upload = store.begin_upload("/bucket/parts", &[]);
    store.ok(&format!("PUT {upload}&partNumber=1"), &source, "");
    store.ok(&format!("POST {upload}"), &[], FIRST_PART);
    for key in ["/bucket/copy", "/bucket/parts"] {
        assert!(store.caller.get(key).body == large, "{key}");
    }
    for mut download in downloads {
        let mut response = Vec::new();
        download.read_to_end(&mut response).unwrap();
        assert!(response.ends_with(&popular));
    }
}

#[test]
fn a_post_upload_that_exceeds_its_pool_is_spooled_and_validated() {
    let store = store_with_little_memory();
    store.ok("PUT /bucket?acl", &[("x-amz-acl", "public-read-write")], "");
    let post = |file: &str, last_field: &str| {
        let part = |(name, value)| {
            format!("--b\r\nContent-Disposition: form-data; name={name}\r\n\r\n{value}\r\n")
        };
        let form = [("key", "a"), ("file; filename=a", file), (last_field, "private")].map(part);
        let kind = [("content-type", "multipart/form-data; boundary=b")];
        store.unsigned("POST /bucket", &kind, &(form.concat() + "--b--\r\n"))
    };
    let file = "0123456789".repeat(100_000);
    let stored = post(&file, "submit");
    assert_eq!(stored.status, 204, "{}", stored.text());
    let message = refused(post(&"x".repeat(file.len()), "acl"), 400, "MalformedPOSTRequest");
    assert!(message.contains("must be last"), "{message}");
    assert!(store.text("/bucket/a") == file);
}

/// One of the sizes in the server's `/proc/PID/status`.
#[cfg(target_os = "linux")]
fn status_bytes(server: &Server, name: &str) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let line = status.lines().find(|line| line.starts_with(name)).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap() << 10
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "scenario"]
fn scenario_the_gateway_and_the_volume_server_of_a_process_hold_an_upload_only_once() {
    const UPLOADS: usize = 12;
    let store = Store::with(Server::builder().env("DULSE_MEMORY_LIMIT", "4GB"));
    let data = body(1, 8 << 20);
    let (last_byte, other_bytes) = data.split_last().unwrap();
    // The first upload creates the volumes, and loads the code.
    store.caller.put("/bucket/large", data.clone());
    let resident_bytes = status_bytes(&store.server, "VmRSS");

    let begin_upload = |number| {
        let request = store.presign(&format!("PUT /bucket/{number}"), &[]);
        let host = &store.caller.host;
        let mut stream = TcpStream::connect(host).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        let len = data.len();
        write!(stream, "{request} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {len}\r\n\r\n")
            .unwrap();
        stream.write_all(other_bytes).unwrap();
        stream
    };
    let uploads: Vec<_> = (0..UPLOADS).map(begin_upload).collect();
    for mut upload in uploads {
        upload.write_all(&[*last_byte]).unwrap();
        let mut status = [0; 12];
        upload.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
    }
    let growth_bytes = status_bytes(&store.server, "VmHWM") - resident_bytes;
    assert!(growth_bytes < UPLOADS * data.len() * 3 / 2, "{} MiB", growth_bytes >> 20);
    assert!(store.caller.get("/bucket/0").body == data);
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "scenario"]
fn scenario_stalled_readers_of_text_take_no_more_memory_than_those_of_plain_files() {
    let growth_bytes = |data: Vec<u8>| {
        let server = Server::builder().env("DULSE_MEMORY_LIMIT", "64MB").start();
        let url = assign(&server).url;
        assert_eq!(send(Method::PUT, &url, &[], data).status, 201);
        let (host, fid) = url.trim_start_matches("http://").split_once('/').unwrap();
        let resident_bytes = status_bytes(&server, "RssAnon");
        let stalled_reader = |_| {
            let mut stream = TcpStream::connect(host).unwrap();
            stream.set_read_timeout(Some(LIMIT)).unwrap();
            write!(stream, "GET /{fid} HTTP/1.1\r\nHost: {host}\r\n\r\n").unwrap();
            stream.read_exact(&mut [0]).unwrap();
            stream
        };
        let _readers: Vec<_> = (0..400).map(stalled_reader).collect();
        status_bytes(&server, "RssAnon").saturating_sub(resident_bytes)
    };
    let plain = growth_bytes(body(1, 12 << 20));
    let compressed = growth_bytes(text(1, 12 << 20));
    assert!(compressed < plain + (16 << 20), "{} and {} MiB", compressed >> 20, plain >> 20);
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "scenario"]
fn scenario_twenty_huge_submits_stay_within_the_memory_limit() {
    const SENT_MIB: usize = 40;
    let server = Server::builder().env("DULSE_MEMORY_LIMIT", "128MB").start();
    assign(&server);
    let file_bytes = status_bytes(&server, "RssFile");
    let piece = body(1, 1 << 20);
    let host = server.master_url().replace("http://", "");
    // Each upload gets into its second chunk, after which it takes no more.
    let upload = || {
        let mut stream = TcpStream::connect(&host).unwrap();
        write!(
            stream,
            "POST /submit HTTP/1.1\r\nHost: {host}\r\nContent-Type: multipart/form-data; boundary=b0undary\r\n\
             Content-Length: {}\r\n\r\n--b0undary\r\nContent-Disposition: form-data; name=file; filename=a\r\n\r\n",
            257 << 20
        )
        .unwrap();
        // A busy server may evict an upload.
        (0..SENT_MIB).take_while(|_| stream.write_all(&piece).is_ok()).count()
    };
    let sent_mib: usize = std::thread::scope(|scope| {
        let uploads: Vec<_> = (0..20).map(|_| scope.spawn(upload)).collect();
        uploads.into_iter().map(|upload| upload.join().unwrap()).sum()
    });
    assert!(sent_mib >= 2 * SENT_MIB, "{sent_mib} MiB were sent");
    // The kernel can reclaim the program's own pages, of which a debug build has many.
    let peak_bytes =
        status_bytes(&server, "VmHWM") - file_bytes.max(status_bytes(&server, "RssFile"));
    assert!(peak_bytes < 96 << 20, "{} MiB", peak_bytes >> 20);
}
