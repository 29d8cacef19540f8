//! The library against a master and volume server in the same process that do as they are told:
//! refuse, disappear, damage what they send.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

use std::{
    collections::{HashMap, VecDeque},
    path::Path,
    sync::{Arc, Mutex, MutexGuard},
};

use std::process::Output;

use axum::{
    Json, Router,
    body::Bytes,
    extract::{DefaultBodyLimit, Path as Segment, State},
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use dulse_client::{Client, ClientError, Source, UploadOptions};
use dulse_shared::{
    clock::Clock,
    id::Fid,
    net::{
        metrics::{Metrics, RequestMetrics},
        peer::PeerError,
        port::Port,
        tasks::Tasks,
    },
    wire::{
        AssignResponse, Code, DeleteResponse, Location, LookupResponse, Problem, UploadResponse,
    },
};

use crate::harness::{dulse, run};

#[derive(Default)]
struct Script {
    own_address: String,
    next_key: u64,
    needles: HashMap<String, Needle>,
    /// What happened, as `verb path`.
    log: Vec<String>,
    /// Refusals of the next PUTs.
    refuse_puts: VecDeque<Code>,
    /// Refusals of the next DELETEs.
    refuse_deletes: VecDeque<Code>,
    /// Refusals of the next assigns.
    refuse_assigns: VecDeque<Code>,
    /// What the next assigns give as server instead of this one.
    assign_to: VecDeque<String>,
    /// What the next lookups give instead of this server.
    lookups: VecDeque<Vec<String>>,
}

#[derive(Clone)]
struct Needle {
    body: Bytes,
    headers: HeaderMap,
}

#[derive(Clone)]
struct Cluster {
    script: Arc<Mutex<Script>>,
    tasks: Tasks,
}

impl Cluster {
    async fn start() -> Self {
        let cluster = Self { script: Arc::default(), tasks: Tasks::new() };
        let port = Port::open("127.0.0.1", 0, "--port").await.unwrap();
        cluster.script().own_address = port.address.to_string();
        let router = Router::new()
            .route("/dir/assign", get(assign))
            .route("/dir/lookup", get(lookup))
            .route("/{fid}", get(read).put(write).delete(remove))
            .layer(DefaultBodyLimit::disable())
            .with_state(cluster.clone());
        let metrics = RequestMetrics::register(&Metrics::default(), "fake");
        port.serve(router, metrics, Clock::System, &cluster.tasks);
        cluster
    }

    fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock().unwrap()
    }

    fn client(&self) -> Client {
        client_of(&[self.script().own_address.clone()])
    }

    fn count(&self, what: &str) -> usize {
        let script = self.script();
        script.log.iter().filter(|line| line.starts_with(what)).count()
    }

    /// Stores a needle behind the client's back, with these headers on every read.
    fn store(&self, fid: &str, body: &[u8], headers: &[(header::HeaderName, &str)]) -> Fid {
        let mut all = HeaderMap::new();
        for (name, value) in headers {
            all.insert(name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
        }
        let needle = Needle { body: Bytes::copy_from_slice(body), headers: all };
        self.script().needles.insert(fid.to_owned(), needle);
        fid.parse().unwrap()
    }
}

async fn assign(State(cluster): State<Cluster>) -> Result<Json<AssignResponse>, Problem> {
    let mut script = cluster.script();
    script.log.push("assign".to_owned());
    if let Some(code) = script.refuse_assigns.pop_front() {
        return Err(Problem::new(code, "as scripted"));
    }
    script.next_key += 1;
    let own = script.own_address.clone();
    let url = script.assign_to.pop_front().unwrap_or(own);
    Ok(Json(AssignResponse {
        upload_url: String::new(),
        fid: format!("7,{:02x}0000abcd", script.next_key).parse().unwrap(),
        public_url: url.clone(),
        url,
        count: 1,
        auth: String::new(),
    }))
}

async fn lookup(State(cluster): State<Cluster>) -> Json<LookupResponse> {
    let mut script = cluster.script();
    script.log.push("lookup".to_owned());
    let own = vec![script.own_address.clone()];
    let urls = script.lookups.pop_front().unwrap_or(own);
    let location = |url: String| Location { public_url: url.clone(), url };
    Json(LookupResponse {
        volume_id: "7".to_owned(),
        locations: urls.into_iter().map(location).collect(),
    })
}

async fn write(
    State(cluster): State<Cluster>,
    Segment(fid): Segment<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, Problem> {
    let mut script = cluster.script();
    script.log.push(format!("PUT {fid}"));
    if let Some(code) = script.refuse_puts.pop_front() {
        return Err(Problem::new(code, "as scripted"));
    }
    let etag = format!("{:08x}", crc32c::crc32c(&body));
    let answer =
        UploadResponse { size: body.len() as u64, etag: etag.clone(), ..UploadResponse::default() };
    let mut kept = HeaderMap::new();
    if let Some(name) = headers.get(header::CONTENT_DISPOSITION) {
        kept.insert(header::CONTENT_DISPOSITION, name.clone());
    }
    let etag = HeaderValue::from_bytes(format!("\"{etag}\"").as_bytes()).unwrap();
    kept.insert(header::ETAG, etag.clone());
    let needle = Needle { body, headers: kept };
    script.needles.insert(fid, needle);
    Ok((StatusCode::CREATED, [(header::ETAG, etag)], Json(answer)).into_response())
}

async fn read(
    State(cluster): State<Cluster>,
    Segment(fid): Segment<String>,
) -> Result<Response, Problem> {
    let mut script = cluster.script();
    script.log.push(format!("GET {fid}"));
    let needle = script.needles.get(&fid).cloned();
    let needle = needle.ok_or_else(|| Problem::new(Code::NotFound, "no such needle"))?;
    Ok((needle.headers, needle.body).into_response())
}

async fn remove(
    State(cluster): State<Cluster>,
    Segment(fid): Segment<String>,
) -> Result<Response, Problem> {
    let mut script = cluster.script();
    script.log.push(format!("DELETE {fid}"));
    if let Some(code) = script.refuse_deletes.pop_front() {
        return Err(Problem::new(code, "as scripted"));
    }
    let needle = script.needles.remove(&fid);
    let needle = needle.ok_or_else(|| Problem::new(Code::NotFound, "no such needle"))?;
    let size = needle.body.len() as u64 + 5;
    Ok((StatusCode::ACCEPTED, Json(DeleteResponse { size })).into_response())
}

/// A client of masters whose port may be too high for a cluster port of its own.
fn client_of(masters: &[String]) -> Client {
    let addresses: Vec<_> = masters.iter().map(|master| format!("{master}.1")).collect();
    Client::new(&addresses).unwrap()
}

/// An address that refuses connections.
async fn dead_address() -> String {
    Port::open("127.0.0.1", 0, "--port").await.unwrap().address.to_string()
}

/// A server that answers every request with these bytes and hangs up.
async fn blunt_server(tasks: &Tasks, answer: &'static [u8]) -> String {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tasks.spawn_contained(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 4096];
            let _ = stream.read(&mut request).await;
            let _ = stream.write_all(answer).await;
        }
    });
    address
}

async fn upload(client: &Client, bytes: &'static str) -> Result<Fid, ClientError> {
    let source = Source::from(bytes);
    let options = UploadOptions::default();
    Ok(client.upload(&source, &options).await?.fid)
}

async fn read_all(client: &Client, fid: Fid) -> Result<Bytes, ClientError> {
    client.read(fid).await?.into_bytes(1 << 20).await
}

#[tokio::test]
async fn what_is_uploaded_is_read_back_and_gone_after_a_delete() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let options =
        UploadOptions { name: Some("grüße.txt".to_owned()), ..UploadOptions::default() };
    let stored = client.upload(&Source::from("hello"), &options).await.unwrap();
    assert_eq!(stored.size, 5);
    let download = client.read(stored.fid).await.unwrap();
    assert_eq!(download.size(), Some(5));
    assert_eq!(download.into_bytes(5).await.unwrap(), "hello");
    assert_eq!(client.delete(stored.fid).await.unwrap(), 10);
    let error = client.delete(stored.fid).await.unwrap_err();
    assert!(matches!(error, ClientError::NotFound(_)), "{error}");
    assert!(client.read(stored.fid).await.is_err());
}

#[tokio::test]
async fn a_volume_that_cannot_take_it_is_left_for_another_fid() {
    let cluster = Cluster::start().await;
    let refusals = [Code::VolumeFull, Code::VolumeReadOnly, Code::CookieMismatch];
    cluster.script().refuse_puts = refusals.into();
    let fid = upload(&cluster.client(), "x").await.unwrap();
    assert_eq!(fid.to_string(), "7,040000abcd");
    assert_eq!(cluster.count("PUT"), 4);
}

#[tokio::test]
async fn a_server_that_is_gone_is_left_for_another_fid() {
    let cluster = Cluster::start().await;
    let hangs_up = blunt_server(&cluster.tasks, b"").await;
    cluster.script().assign_to = [dead_address().await, hangs_up].into();
    let fid = upload(&cluster.client(), "x").await.unwrap();
    assert_eq!(fid.to_string(), "7,030000abcd");
}

#[tokio::test]
async fn attempts_are_bounded_and_a_clients_mistake_is_not_repeated() {
    let cluster = Cluster::start().await;
    cluster.script().refuse_puts = vec![Code::Overloaded; 100].into();
    let error = upload(&cluster.client(), "x").await.unwrap_err();
    assert_eq!(error.code(), Some(Code::Overloaded));
    assert_eq!(cluster.count("PUT"), 5);
    cluster.script().refuse_puts = [Code::BadRequest].into();
    let error = upload(&cluster.client(), "x").await.unwrap_err();
    assert!(error.to_string().contains("as scripted"), "{error}");
    assert_eq!(cluster.count("PUT"), 6);
}

#[tokio::test]
async fn a_master_without_room_is_asked_once_and_one_without_leader_again() {
    let cluster = Cluster::start().await;
    cluster.script().refuse_assigns = [Code::NoWritableVolume].into();
    let error = upload(&cluster.client(), "x").await.unwrap_err();
    assert_eq!(error.code(), Some(Code::NoWritableVolume));
    assert_eq!(cluster.count("assign"), 1);
    cluster.script().refuse_assigns = [Code::NoLeader, Code::NoLeader].into();
    upload(&cluster.client(), "x").await.unwrap();
    assert_eq!(cluster.count("assign"), 4);
}

#[tokio::test]
async fn masters_are_tried_in_turn_and_the_one_that_answers_is_kept() {
    let cluster = Cluster::start().await;
    let live = cluster.script().own_address.clone();
    let stranger = blunt_server(&cluster.tasks, b"SSH-2.0-OpenSSH\r\n").await;
    let client = client_of(&[dead_address().await, stranger, live]);
    upload(&client, "x").await.unwrap();
    let nobody = client_of(&[dead_address().await]);
    let error = upload(&nobody, "x").await.unwrap_err();
    assert!(matches!(error, ClientError::NoMasterAnswers { .. }), "{error}");
}

#[tokio::test]
async fn a_needle_is_read_from_the_location_that_is_there() {
    let cluster = Cluster::start().await;
    let fid = cluster.store("7,010000abcd", b"hello", &[]);
    let live = cluster.script().own_address.clone();
    cluster.script().lookups = [vec![dead_address().await, live]].into();
    let client = cluster.client();
    for lookups in [1, 2, 2] {
        assert_eq!(read_all(&client, fid).await.unwrap(), "hello");
        assert_eq!(cluster.count("lookup"), lookups, "locations are remembered while all answer");
    }
}

#[tokio::test]
async fn stale_locations_are_forgotten_and_asked_for_again() {
    let cluster = Cluster::start().await;
    let fid = cluster.store("7,010000abcd", b"hello", &[]);
    let moved = b"HTTP/1.1 307 Temporary Redirect\r\nLocation: http://127.0.0.1:1/\r\n\r\n";
    for stale in [dead_address().await, blunt_server(&cluster.tasks, moved).await] {
        cluster.script().lookups = [vec![stale]].into();
        cluster.script().log.clear();
        assert_eq!(read_all(&cluster.client(), fid).await.unwrap(), "hello");
        assert_eq!(cluster.count("lookup"), 2);
    }
}

#[tokio::test]
async fn a_delete_whose_answer_was_lost_counts_as_done_and_one_that_was_never_sent_does_not() {
    let cluster = Cluster::start().await;
    let fid: Fid = "7,010000abcd".parse().unwrap();
    let hangs_up = blunt_server(&cluster.tasks, b"").await;
    let live = cluster.script().own_address.clone();
    cluster.script().lookups = [vec![hangs_up, live.clone()]].into();
    assert_eq!(cluster.client().delete(fid).await.unwrap(), 0);
    cluster.script().lookups = [vec![dead_address().await, live]].into();
    let error = cluster.client().delete(fid).await.unwrap_err();
    assert!(matches!(error, ClientError::NotFound(_)), "{error}");
}

#[tokio::test]
async fn damage_on_the_way_is_noticed() {
    let cluster = Cluster::start().await;
    let wrong = [(header::ETAG, "\"00000001\"")];
    let fid = cluster.store("7,010000abcd", b"hello", &wrong);
    let error = read_all(&cluster.client(), fid).await.unwrap_err();
    assert!(matches!(error, ClientError::Damaged { .. }), "{error}");
}

#[tokio::test]
async fn a_compressed_needle_is_verified_packed_and_given_unpacked() {
    use std::io::Write;
    let cluster = Cluster::start().await;
    let text = "all the same ".repeat(50_000);
    let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    packer.write_all(text.as_bytes()).unwrap();
    let packed = packer.finish().unwrap();
    let etag = format!("\"{:08x}\"", crc32c::crc32c(&packed));
    let headers = [(header::CONTENT_ENCODING, "gzip"), (header::ETAG, &etag)];
    let fid = cluster.store("7,010000abcd", &packed, &headers);
    assert_eq!(read_all(&cluster.client(), fid).await.unwrap(), text);

    let half = &packed[..packed.len() / 2];
    let etag = format!("\"{:08x}\"", crc32c::crc32c(half));
    let headers = [(header::CONTENT_ENCODING, "gzip"), (header::ETAG, &etag)];
    let fid = cluster.store("7,020000abcd", half, &headers);
    let error = read_all(&cluster.client(), fid).await.unwrap_err();
    assert!(matches!(error, ClientError::Peer(PeerError::Unreadable { .. })), "{error}");
}

#[tokio::test]
async fn more_than_was_asked_for_is_not_held_in_memory() {
    let cluster = Cluster::start().await;
    let fid = cluster.store("7,010000abcd", b"hello", &[]);
    let download = cluster.client().read(fid).await.unwrap();
    let error = download.into_bytes(4).await.unwrap_err();
    assert!(matches!(error, ClientError::OverLimit { .. }), "{error}");
}

#[tokio::test]
async fn calls_can_run_on_any_thread() {
    fn is_send<T: Send>(value: T) -> T {
        value
    }
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let source = Source::from("x");
    let options = UploadOptions::default();
    let fid = is_send(client.upload(&source, &options)).await.unwrap().fid;
    let download = is_send(client.read(fid)).await.unwrap();
    is_send(download.into_bytes(1)).await.unwrap();
    is_send(client.delete(fid)).await.unwrap();
}

/// Runs `dulse WORDS` in `dir` against `cluster`, which needs this thread to respond.
async fn run_command(cluster: &Cluster, dir: &Path, words: &str) -> Output {
    let master = format!("--master={}.1", cluster.script().own_address);
    let mut command = dulse();
    command.args(words.split(' ')).arg(master).current_dir(dir);
    tokio::task::spawn_blocking(move || run(&mut command)).await.unwrap()
}

#[tokio::test]
async fn a_file_is_put_and_got_and_the_copy_is_an_ordinary_file() {
    use std::{fs::Permissions, os::unix::fs::PermissionsExt};
    let cluster = Cluster::start().await;
    let dir = tempfile::tempdir().unwrap();
    let original = dir.path().join("a");
    let copy = dir.path().join("b");
    let content: Vec<u8> = (0..700_000_u32).map(|n| (n % 253) as u8).collect();
    std::fs::write(&original, &content).unwrap();
    let put = run_command(&cluster, dir.path(), "put missing a").await;
    assert_eq!(put.status.code(), Some(1), "{put:?}");
    std::fs::write(&copy, "an older file").unwrap();
    let got = run_command(&cluster, dir.path(), "get 7,010000abcd -o b").await;
    assert!(got.status.success(), "{got:?}");
    assert_eq!(std::fs::read(&copy).unwrap(), content);
    let mode = |path| std::fs::metadata(path).unwrap().permissions().mode();
    assert_eq!(mode(&copy), mode(&original));
    std::fs::set_permissions(&copy, Permissions::from_mode(0o606)).unwrap();
    let got = run_command(&cluster, dir.path(), "get 7,010000abcd -o b").await;
    assert!(got.status.success(), "{got:?}");
    assert_eq!(mode(&copy) & 0o777, 0o606, "that of the file that was there");
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2);
}

#[tokio::test]
async fn a_transfer_that_breaks_off_leaves_the_old_file_and_nothing_else() {
    let cluster = Cluster::start().await;
    let half = b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\nhalf";
    let breaks_off = blunt_server(&cluster.tasks, half).await;
    cluster.script().lookups = vec![vec![breaks_off.clone()]; 100].into();
    let dir = tempfile::tempdir().unwrap();
    let copy = dir.path().join("copy");
    std::fs::write(&copy, "the old file").unwrap();
    let got = run_command(&cluster, dir.path(), "get 7,010000abcd -o copy").await;
    assert_eq!(got.status.code(), Some(1), "{got:?}");
    assert!(String::from_utf8_lossy(&got.stderr).contains(&breaks_off), "{got:?}");
    assert_eq!(std::fs::read_to_string(&copy).unwrap(), "the old file");
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[tokio::test]
async fn a_delete_that_has_waited_for_a_repair_still_retries_other_errors() {
    let cluster = Cluster::start().await;
    let fid = cluster.store("7,010000abcd", b"a file", &[]);
    cluster.script().refuse_deletes = [Code::VolumeReadOnly; 5].into();
    // The new replica's response at the moment at which the volume becomes writable.
    cluster.script().refuse_deletes.push_back(Code::NotReady);
    cluster.client().delete(fid).await.unwrap();
    assert_eq!(cluster.count("DELETE"), 7);
    assert!(cluster.script().needles.is_empty());
}
