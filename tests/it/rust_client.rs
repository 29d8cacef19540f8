//! The Rust client against a real server, and the examples of its README.

mod errors;
#[expect(dead_code, reason = "its `main` needs a server on the default port")]
mod first;
pub(crate) mod links;
mod ranges;
mod streams;
mod undelete;

use std::{
    io,
    net::TcpListener,
    time::{Duration, UNIX_EPOCH},
};

use dulse_client::{Client, ErrorKind, Fid, NeedleInfo, Source, Timeouts, UploadOptions};
use dulse_shared::clock::Clock;
use futures_util::{FutureExt, TryStreamExt, stream};
use reqwest::Method;
use serde_json::json;

use crate::{
    harness::Server,
    http::{get, runtime, send},
    needles::assign,
    under_load::in_runtime,
};

const CHUNK_BYTES: usize = 4 << 20;

fn client_of(server: &Server) -> Client {
    Client::new(&[server.master_address()]).unwrap()
}

/// Text that a server compresses, and in which no two lines are equal.
fn text(len: usize) -> Vec<u8> {
    (0..).flat_map(|line| format!("this is line {line}\n").into_bytes()).take(len).collect()
}

async fn upload(client: &Client, data: &[u8]) -> Fid {
    let options = UploadOptions { name: Some("a.txt".to_owned()), ..UploadOptions::default() };
    client.upload(&Source::from(data.to_vec()), &options).await.unwrap().fid
}

async fn read(client: &Client, fid: Fid) -> Vec<u8> {
    let pieces: Vec<_> = client.read(fid).await.unwrap().into_stream().try_collect().await.unwrap();
    pieces.concat()
}

#[test]
fn the_examples_of_the_readme_work() {
    let readme = include_str!("../../client/README.md");
    let blocks = readme.split("```rust\n").skip(1).map(|rest| rest.split_once("```").unwrap().0);
    let files = [
        include_str!("rust_client/first.rs"),
        include_str!("rust_client/ranges.rs"),
        include_str!("rust_client/links.rs"),
        include_str!("rust_client/streams.rs"),
        include_str!("rust_client/undelete.rs"),
        include_str!("rust_client/errors.rs"),
    ];
    assert_eq!(blocks.collect::<Vec<_>>(), files.map(|file| file.split_once("\n\n").unwrap().1));

    let server = Server::builder().start();
    let client = client_of(&server);
    in_runtime(async {
        first::store_and_fetch(&client).await.unwrap();
        let fid = upload(&client, b"hello, world").await;
        assert_eq!(ranges::last_bytes(&client, fid, 5).await.unwrap(), "world");
        let copy = streams::copy(&client, fid, &client).await.unwrap();
        assert_eq!(read(&client, copy).await, b"hello, world");
        assert_eq!(client.head(copy).await.unwrap().name.as_deref(), Some("a.txt"));
        assert!(errors::exists(&client, fid).await.unwrap());
        client.delete(fid).await.unwrap();
        assert!(!errors::exists(&client, fid).await.unwrap());

        // `boxed` compiles only if the futures are `Send`.
        assert_eq!(undelete::all_fids(&client).boxed().await.unwrap(), [copy]);
        let now = UNIX_EPOCH + Duration::from_nanos(Clock::System.wall_ns());
        assert!(undelete::undo_last_hour(&client, now).boxed().await.unwrap().contains(&fid));
        assert_eq!(read(&client, fid).await, b"hello, world");
        assert_eq!(client.erase(&Default::default()).boxed().await.unwrap().remains, [""; 0]);
    });
}

#[test]
fn streams_of_any_length_are_stored_and_read_by_range() {
    let server = Server::builder().start();
    let client = client_of(&server);
    let task = async move {
        for len in [0, 100_000, CHUNK_BYTES, CHUNK_BYTES + 1_000] {
            let data = text(len);
            let pieces: Vec<io::Result<_>> =
                data.chunks(70_001).map(|it| Ok(it.to_vec())).collect();
            let options = UploadOptions::default();
            let stored = client.upload_stream(stream::iter(pieces), &options).await.unwrap();
            assert_eq!(stored.size, len as u64);
            assert_eq!(client.head(stored.fid).await.unwrap().size, Some(len as u64));
            assert!(read(&client, stored.fid).await == data, "{len}");

            let start = len.saturating_sub(2_000);
            let tail = client.read_range(stored.fid, start as u64..len as u64).await.unwrap();
            assert!(tail.into_bytes(2_000).await.unwrap() == data[start..], "{len}");
            let beyond = client.read_range(stored.fid, len as u64..).await.unwrap_err();
            assert_eq!(beyond.kind(), ErrorKind::InvalidInput, "{len}: {beyond}");
        }
    };
    // `boxed` compiles only if the futures are `Send`, as a spawned task needs.
    in_runtime(task.boxed());
}

#[test]
fn a_stream_that_fails_is_an_error_and_not_a_short_file() {
    let server = Server::builder().start();
    let client = client_of(&server);
    in_runtime(async {
        for len in [10, CHUNK_BYTES + 10] {
            let data = stream::iter([Ok(vec![7; len]), Err("the camera was unplugged")]);
            let error = client.upload_stream(data, &UploadOptions::default()).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Io);
            assert!(error.to_string().contains("unplugged"), "{error}");
        }
        assert_eq!(client.delete_leftovers().await, []);
    });
    let status = get(&format!("{}/status", server.volume_url())).json();
    let total = |field: &str| -> u64 {
        status["Volumes"].as_array().unwrap().iter().map(|it| it[field].as_u64().unwrap()).sum()
    };
    assert_eq!([total("FileCount"), total("DeleteCount")], [1, 1], "one chunk was complete");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_silent_server_fails_a_read_with_the_chosen_timeout() {
    let mut server = Server::builder().start();
    let client = client_of(&server);
    in_runtime(async {
        let fid = upload(&client, b"hello").await;
        read(&client, fid).await;
        // Without a master, the client keeps to the location that it knows.
        server.kill9();
        let _silent = TcpListener::bind(server.volume_url().trim_start_matches("http://")).unwrap();
        let mut timeouts = Timeouts::default();
        timeouts.read = Duration::from_millis(7);
        let error = client.with_timeouts(timeouts).read(fid).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
        assert!(error.to_string().contains("after 7ms"), "{error}");
    });
}

#[test]
fn downloads_report_the_metadata_of_plain_and_chunked_files() {
    let server = Server::builder().start();
    let client = client_of(&server);
    let info = |fid| runtime().block_on(client.read(fid)).unwrap().info().clone();
    let name = Some("grüße.bin".to_owned());
    let mime = Some("image/x-test".to_owned());
    let options = UploadOptions { name: name.clone(), mime: mime.clone(), ..Default::default() };
    let fid = runtime().block_on(client.upload(&Source::from("hello"), &options)).unwrap().fid;
    let plain = NeedleInfo {
        name,
        mime,
        metadata: Default::default(),
        size: Some(5),
        crc: Some(crc32c::crc32c(b"hello")),
    };
    assert_eq!(info(fid), plain);

    let chunks = [json!({"fid": fid, "offset": 0, "size": 5})];
    let manifest = json!({"name": plain.name, "mime": plain.mime, "size": 5, "chunks": chunks});
    let target = assign(&server);
    let stored =
        send(Method::PUT, &format!("{}?cm=true", target.url), &[], manifest.to_string().into());
    assert_eq!(stored.status, 201, "{}", stored.text());
    assert_eq!(info(target.fid.parse().unwrap()), NeedleInfo { crc: None, ..plain });
}
