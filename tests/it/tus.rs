//! Uploads by tus. The servers run in this process with small needles, so a chunk has 8 KiB and the
//! least piece 64 bytes.

use std::{fs, io::Write, net::TcpStream, thread, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use dulse_shared::{
    clock::Clock,
    net::{listening::Listening, token::TokenKeys},
};
use reqwest::Method;

use crate::{
    harness::eventually,
    http::{Answer, attempt, get, send},
    large_submit::{Cluster, NEEDLE_BYTES},
    needles::body,
    site::{LIMIT, Site},
};

const TUS: (&str, &str) = ("Tus-Resumable", "1.0.0");
const DATA: (&str, &str) = ("Content-Type", "application/offset+octet-stream");
const CHUNK_BYTES: usize = NEEDLE_BYTES / 8;
const HOUR: Duration = Duration::from_secs(3600);

fn start(servers: usize, replication: &str, clock: &Clock) -> (Cluster, Vec<Site>) {
    let tokens = TokenKeys::new(Some("the write key"), None);
    let cluster = Cluster::start_with(
        servers,
        replication,
        clock,
        &Listening { tokens, ..Listening::default() },
    );
    let sites = cluster.sites();
    (cluster, sites)
}

#[derive(Clone)]
struct Link {
    fid: String,
    url: String,
}

impl Link {
    fn new(site: &Site, query: &str) -> Self {
        let url = format!("{}/dir/assign?{query}", site.master_url);
        let assign = || send(Method::GET, &url, &[("Seaweed-Owner", "7")], Vec::new());
        let assigned =
            eventually("a link", LIMIT, || Some(assign()).filter(|it| it.status != 503)).json();
        let text = |name: &str| assigned[name].as_str().unwrap_or_else(|| panic!("{assigned}"));
        Self {
            fid: text("fid").to_owned(),
            url: format!("{}/{}?jwt={}", site.volume_url, text("fid"), text("auth")),
        }
    }

    fn through(&self, site: &Site) -> Self {
        let target = &self.url[self.url.rfind('/').unwrap()..];
        Self { url: format!("{}{target}", site.volume_url), ..self.clone() }
    }

    fn post(&self, length: usize, name: &str, kind: &str) -> Answer {
        let metadata =
            format!("filename {},filetype {},other", BASE64.encode(name), BASE64.encode(kind));
        let headers = [TUS, ("Upload-Length", &length.to_string()), ("Upload-Metadata", &metadata)];
        let post = || send(Method::POST, &self.url, &headers, Vec::new());
        eventually("a definite response", LIMIT, || Some(post()).filter(|it| it.status != 503))
    }

    fn begin(&self, length: usize) {
        assert_eq!(self.post(length, "film.mp4", "video/mp4").status, 201);
    }

    fn patch(&self, offset: usize, data: &[u8]) -> Answer {
        send(
            Method::PATCH,
            &self.url,
            &[TUS, DATA, ("Upload-Offset", &offset.to_string())],
            data.to_vec(),
        )
    }

    fn head(&self) -> Answer {
        let head = || send(Method::HEAD, &self.url, &[TUS], Vec::new());
        eventually("a definite response", LIMIT, || Some(head()).filter(|it| it.status != 503))
    }

    fn offset(&self) -> usize {
        self.head().header("upload-offset").unwrap().parse().unwrap()
    }

    /// Resumes as a client does, until the upload has reached `end`.
    fn send_until(&self, data: &[u8], end: usize) {
        eventually("the upload reaches its offset", LIMIT, || {
            let offset = self.offset();
            let headers = [TUS, DATA, ("Upload-Offset", &offset.to_string())];
            let rest = data[offset.min(end)..end].to_vec();
            (offset >= end
                || attempt(Method::PATCH, &self.url, &headers, rest)
                    .is_ok_and(|it| it.status == 204))
            .then_some(())
        });
    }

    /// Begins a PATCH with the given framing, and leaves its connection open.
    fn open_patch(&self, offset: usize, framing: &str, data: &[u8]) -> TcpStream {
        let (host, target) = self.url.trim_start_matches("http://").split_once('/').unwrap();
        let mut stream = TcpStream::connect(host).unwrap();
        let (kind, value) = DATA;
        write!(
            stream,
            "POST /{target} HTTP/1.1\r\nHost: a\r\nX-HTTP-Method-Override: PATCH\r\nTus-Resumable: 1.0.0\r\n\
             {kind}: {value}\r\nUpload-Offset: {offset}\r\n{framing}\r\n\r\n"
        )
        .unwrap();
        stream.write_all(data).unwrap();
        stream
    }
}

fn status_line(mut stream: TcpStream) -> String {
    let mut line = [0; 12];
    std::io::Read::read_exact(&mut stream, &mut line).unwrap();
    String::from_utf8(line.into()).unwrap()
}

#[test]
fn an_upload_resumes_through_any_server_and_is_no_file_until_its_last_byte() {
    let (cluster, sites) = start(3, "001", &Clock::System);
    let site = &sites[0];
    let link = Link::new(site, "maxSize=1MB&type=video/*&expires=1d&collection=films");
    let data = body(1, 10 * CHUNK_BYTES + 5);
    assert_eq!(link.head().status, 404);
    let created = link.post(data.len(), "film.mp4", "video/mp4");
    assert!(link.url.ends_with(&format!("/{}", created.header("location").unwrap())));
    assert_eq!(created.header("tus-resumable").unwrap(), "1.0.0");

    for (site, end) in sites.iter().zip([100, 3 * CHUNK_BYTES, data.len() - 1]) {
        let link = link.through(site);
        link.begin(data.len());
        link.send_until(&data, end);
        assert_eq!((link.offset(), site.read(&link.fid)), (end, None));
        assert_eq!(get(&format!("{}/{}?cm=false", site.volume_url, link.fid)).status, 404);
    }
    assert!(!site.expect(0, "ls --json").contains("\"fid\""));
    site.expect(0, "volume vacuum --erase --yes --older-than 0s");
    link.send_until(&data, data.len());

    let file = site.fetch(&link.fid);
    assert!(file.body == data);
    let headers =
        ["content-type", "content-disposition", "owner"].map(|it| file.header(it).unwrap());
    assert_eq!(headers, ["video/mp4", "inline; filename=film.mp4", "7"]);
    let head = link.head();
    assert_eq!(
        (head.header("upload-length"), head.header("owner")),
        (Some(data.len().to_string()), None)
    );
    link.begin(data.len());
    assert_eq!(link.patch(data.len(), b"").status, 204);
    link.patch(data.len(), b"x").error(413, "too_large");

    // Its drafts are no earlier versions.
    assert!(!site.expect(0, "ls --deleted --json").contains(&link.fid));
    site.command(&["undelete", "--overwrite", &link.fid]);
    assert!(site.read(&link.fid).unwrap() == data);
    site.expect(0, &format!("delete {}", link.fid));
    cluster.await_needles(0);
    link.post(data.len(), "film.mp4", "video/mp4").error(409, "conflict");
    site.expect(0, &format!("undelete {}", link.fid));
    assert!(site.read(&link.fid).unwrap() == data);
}

#[test]
fn a_request_that_cannot_be_honoured_changes_nothing() {
    let (cluster, sites) = start(1, "000", &Clock::System);
    let site = &sites[0];
    let link = Link::new(site, "maxSize=1000&type=video/*");
    link.post(1001, "a.mp4", "video/mp4").error(413, "too_large");
    link.post(10, "a.html", "text/html").error(400, "bad_request");
    let length = ("Upload-Length", "500");
    for (headers, data, status) in [
        (&[TUS][..], "", 400),
        (&[TUS, ("Upload-Defer-Length", "1")], "", 400),
        (&[TUS, length, ("Upload-Concat", "partial")], "", 400),
        (&[TUS, length, ("Upload-Metadata", "filetype dmlkZW8vbXA0")], "data", 400),
        (&[("Tus-Resumable", "0.2.2"), length], "", 412),
    ] {
        assert_eq!(
            send(Method::POST, &link.url, headers, data.into()).status,
            status,
            "{headers:?}"
        );
    }
    link.patch(0, &[0; 100]).error(404, "not_found");
    Link::new(site, "maxSize=1000&ttl=1d").post(10, "a", "a/b").error(400, "bad_request");
    Link::new(site, "expires=1m").post(NEEDLE_BYTES + 1, "a", "a/b").error(413, "too_large");
    cluster.await_needles(0);

    link.begin(500);
    link.post(499, "film.mp4", "video/mp4").error(409, "conflict");
    link.post(500, "other.mp4", "video/mp4").error(409, "conflict");
    send(Method::PUT, &link.url, &[("Content-Type", "video/mp4")], vec![1]).error(409, "conflict");
    assert!(link.patch(0, &[0; 63]).error(400, "bad_request").contains("chunkSize of at least 64"));
    link.patch(64, &[0; 64]).error(409, "conflict");
    link.patch(0, &[0; 501]).error(413, "too_large");
    assert_eq!(
        send(Method::PATCH, &link.url, &[TUS, ("Upload-Offset", "0")], vec![0; 64]).status,
        415
    );
    assert_eq!(send(Method::DELETE, &link.url, &[TUS], Vec::new()).status, 405);
    for (len, status) in [(63, "HTTP/1.1 400"), (501, "HTTP/1.1 413")] {
        let chunked = [format!("{len:x}\r\n").as_bytes(), &vec![0; len], b"\r\n0\r\n\r\n"].concat();
        assert_eq!(status_line(link.open_patch(0, "Transfer-Encoding: chunked", &chunked)), status);
    }
    assert_eq!(link.offset(), 0);
    cluster.await_needles(1);
    site.expect(0, &format!("delete {}", link.fid));
    assert_eq!(link.head().status, 404);

    let empty = Link::new(site, "maxSize=1");
    empty.begin(0);
    empty.begin(0);
    assert_eq!(site.read(&empty.fid), Some(Vec::new()));
}

#[test]
fn a_broken_or_silent_patch_keeps_what_has_arrived() {
    let (cluster, sites) = start(1, "000", &Clock::System);
    let link = Link::new(&sites[0], "maxSize=1MB");
    let data = body(2, 5 * CHUNK_BYTES);
    link.begin(data.len());
    let rest = |offset| format!("Content-Length: {}", data.len() - offset);
    drop(link.open_patch(0, &rest(0), &data[..1000]));
    cluster.await_needles(2);
    assert_eq!(link.offset(), 1000);

    // The first chunk is stored only once the byte after it has arrived.
    let end = 1000 + CHUNK_BYTES + 1;
    let mut silent = link.open_patch(1000, &rest(1000), &data[1000..end]);
    cluster.await_needles(3);
    assert_eq!(link.offset(), end);
    silent.write_all(&data[end..]).unwrap();
    assert_eq!(status_line(silent), "HTTP/1.1 409");
    link.send_until(&data, data.len());
    assert!(sites[0].read(&link.fid).unwrap() == data);
}

#[test]
fn an_upload_that_has_lost_a_chunk_goes_back_to_it() {
    let (cluster, sites) = start(1, "000", &Clock::System);
    let site = &sites[0];
    let link = Link::new(site, "maxSize=1MB");
    let data = body(5, 4 * CHUNK_BYTES);
    link.begin(data.len());
    link.send_until(&data, 3 * CHUNK_BYTES);
    // Only the volume files show a draft.
    let after_fid = format!("\",\"offset\":{CHUNK_BYTES},");
    let fid = fs::read_dir(cluster.dir.path().join("0")).unwrap().find_map(|entry| {
        let bytes = fs::read(entry.unwrap().path()).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        Some(text.split_once(&after_fid)?.0.rsplit_once('"')?.1.to_owned())
    });
    let fid = fid.unwrap();
    site.expect(0, &format!("delete {fid}"));

    let message = link.patch(3 * CHUNK_BYTES, &data[3 * CHUNK_BYTES..]).error(409, "conflict");
    assert!(!message.contains(&fid), "{message}");
    assert_eq!(link.offset(), CHUNK_BYTES);
    link.send_until(&data, data.len());
    assert!(site.read(&link.fid).unwrap() == data);
    cluster.await_needles(5);
}

#[test]
fn the_chunks_of_an_upload_stay_where_its_link_says() {
    let (cluster, sites) = start(2, "000", &Clock::System);
    let node = sites[1].volume_url.trim_start_matches("http://");
    let link = Link::new(&sites[0], &format!("maxSize=1MB&dataNode={node}"));
    let data = body(6, 20 * CHUNK_BYTES);
    link.begin(data.len());
    link.send_until(&data, data.len());
    cluster.await_needles(21);
    let other = get(&format!("{}/status", sites[0].volume_url)).json();
    assert!(other["Volumes"].as_array().unwrap().iter().all(|it| it["FileCount"] == 0), "{other}");
}

#[test]
fn two_writers_on_one_link_store_one_file_and_no_stray_chunk() {
    let (cluster, sites) = start(2, "001", &Clock::System);
    let link = Link::new(&sites[0], "maxSize=1MB");
    let data = body(3, 20 * CHUNK_BYTES);
    thread::scope(|scope| {
        for site in &sites {
            let link = link.through(site);
            let data = &data;
            scope.spawn(move || {
                link.begin(data.len());
                link.send_until(data, data.len());
            });
        }
    });
    assert!(sites[0].read(&link.fid).unwrap() == data);
    sites[0].expect(0, &format!("delete {}", link.fid));
    cluster.await_needles(0);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_reminder_ends_an_abandoned_upload_and_spares_a_finished_one() {
    let clock = Clock::manual(Clock::System.wall_ns());
    let (cluster, sites) = start(1, "000", &clock);
    let data = body(4, 3 * CHUNK_BYTES);
    let [abandoned, finished, lasting] = ["1h", "1h", "1d"].map(|expires| {
        let link = Link::new(&sites[0], &format!("maxSize=1MB&expires={expires}"));
        link.begin(data.len());
        link.send_until(&data, 2 * CHUNK_BYTES);
        link
    });
    finished.send_until(&data, data.len());
    cluster.await_needles(10);

    clock.advance(2 * HOUR + Duration::from_secs(1));
    let reminders = cluster.dir.path().join("0/drafts");
    eventually("two reminders are removed", LIMIT, || {
        (fs::read_dir(&reminders).unwrap().count() == 1).then_some(())
    });
    cluster.await_needles(7);
    assert_eq!(abandoned.head().status, 401);
    lasting.send_until(&data, data.len());
    for link in [finished, lasting] {
        assert!(sites[0].read(&link.fid).unwrap() == data);
    }
}
