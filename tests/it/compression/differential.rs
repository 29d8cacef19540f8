//! A server with compression and one without get the same requests, and give the same responses.
//!
//! `DULSE_COMPRESSION_SEED` chooses another seed for the default test.

use std::{collections::BTreeMap, io::Read, ops::Range};

use flate2::{Compression, read::GzEncoder};
use md5::{Digest, Md5};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use reqwest::Method;
use serde_json::json;

use super::{
    browsers::{BROWSER, decoded},
    stored_bytes,
};
use crate::{
    harness::Server,
    http::{Answer, send},
    needles::{assign, body, text},
    nginx::Nginx,
    s3_client::{Caller, element},
};

const BLOCK: usize = 64 << 10;
const MIB: usize = 1 << 20;
/// The sizes at which compression or a read changes its method. A needle's metadata counts for some.
const BOUNDARIES: [usize; 9] =
    [1, 2 << 10, 16 << 10, 32 << 10, BLOCK, 2 * BLOCK, MIB - 20, MIB, 2 * MIB];
/// The sizes at which uploads are spooled, get a volume of their own, or are split.
const LARGE_BOUNDARIES: [usize; 3] = [4 * MIB, 8 * MIB, 32 * MIB];
/// The headers that differ between any two responses, or any two S3 writes.
const VOLATILE: [&str; 6] =
    ["date", "x-request-id", "x-amz-request-id", "x-amz-id-2", "location", "x-amz-version-id"];

type Headers = Vec<(&'static str, String)>;

struct Pair {
    servers: [Server; 2],
    callers: [Caller; 2],
    /// A caching proxy of the server with compression. `None` without nginx.
    cache: Option<Nginx>,
    random: StdRng,
    next_key: u64,
}

impl Pair {
    fn start(seed: u64) -> Self {
        let start = |setting| Server::builder().flag(format!("--compression={setting}")).start();
        let servers = ["on", "off"].map(start);
        for server in &servers {
            assert!(assign(server).fid.starts_with("1,"));
        }
        let callers = servers.each_ref().map(Caller::of);
        callers.iter().for_each(|caller| drop(caller.put("/bucket", Vec::new())));
        // The buffers take a response with the longest pairs.
        let caching =
            "proxy_cache files; proxy_cache_valid 1h; proxy_buffer_size 16k; proxy_buffers 4 16k;";
        let cache = Nginx::start(&servers[0].volume_url(), caching);
        Self { servers, callers, cache, random: StdRng::seed_from_u64(seed), next_key: 1 << 40 }
    }

    /// Text, text that turns into random bytes, or one repeated byte.
    fn content(&mut self, len: usize) -> Vec<u8> {
        let seed = self.random.random();
        match self.random.random_range(0..6) {
            0 => [text(seed, len / 2), body(seed, len - len / 2)].concat(),
            1 => vec![0; len],
            _ => text(seed, len),
        }
    }

    /// Sends a request to the fid API, or to S3 if `path` is in the bucket, and compares the responses.
    fn compare(&self, method: &Method, path: &str, headers: &Headers, data: &[u8]) -> Answer {
        let headers: Vec<_> = headers.iter().map(|(name, value)| (*name, &**value)).collect();
        let is_s3 = path.starts_with("/bucket");
        let [on, off] = [0, 1].map(|n| {
            if is_s3 {
                return self.callers[n].send(method.clone(), path, &headers, data.to_vec());
            }
            let url = format!("{}{path}", self.servers[n].volume_url());
            send(method.clone(), &url, &headers, data.to_vec())
        });
        let what = format!("{method} {path} {headers:?}");
        assert_eq!(described(&on, is_s3), described(&off, is_s3), "{what}");
        // An error has its request's id, and a copy's result its time.
        let has_same_body = on.status < 300 && !(is_s3 && method == Method::PUT);
        assert!(!has_same_body || without_boundary(&on) == without_boundary(&off), "{what}");
        on
    }

    fn range(&mut self, len: usize) -> String {
        let mut position = || match self.random.random_range(0..3) {
            0 => self.random.random_range(0..=len),
            _ => {
                let edge = [0, len, self.random.random_range(0..=len) / BLOCK * BLOCK];
                let edge = edge.choose(&mut self.random).unwrap();
                (edge + self.random.random_range(0..3)).saturating_sub(1)
            }
        };
        let [one, other] = [position(), position()];
        match self.random.random_range(0..6) {
            0 => format!("bytes={one}-"),
            1 => format!("bytes=-{one}"),
            2 => format!("bytes=0-9,{}-{}", one.min(other), one.max(other)),
            _ => format!("bytes={}-{}", one.min(other), one.max(other)),
        }
    }

    fn compare_reads(&mut self, path: &str, data: &[u8]) {
        let whole = self.compare(&Method::GET, path, &Vec::new(), b"");
        assert!(whole.body == data, "{path}: {}", whole.status);
        let etag = whole.header("etag").unwrap();
        for _ in 0..6 {
            let mut headers = Vec::new();
            if self.random.random_ratio(3, 4) {
                headers.push(("range", self.range(data.len())));
            }
            if self.random.random_ratio(1, 3) {
                headers.push(("accept-encoding", "gzip".to_owned()));
            }
            if self.random.random_ratio(1, 3) {
                let name = ["if-match", "if-none-match", "if-range"].choose(&mut self.random);
                let value = [&etag, "\"00000000\""].choose(&mut self.random).unwrap().to_string();
                headers.push((name.unwrap(), value));
            }
            let method = if self.random.random_ratio(1, 6) { Method::HEAD } else { Method::GET };
            self.compare(&method, path, &headers, b"");
        }
    }

    /// Compares what a browser shows. It sends each server the ETag that it got from that server.
    fn compare_browsers(&mut self, path: &str, data: &[u8]) {
        let range = self.range(data.len());
        let urls = self.servers.each_ref().map(|server| format!("{}{path}", server.volume_url()));
        let [on, off] = urls.each_ref().map(|url| {
            let ask = |more: &[(&str, &str)]| {
                send(Method::GET, url, &[&BROWSER, more].concat(), Vec::new())
            };
            let first = ask(&[]);
            assert!(decoded(&first) == data, "{url}");
            let etag = first.header("etag").unwrap();
            let resumed = ask(&[("range", "bytes=0-0"), ("if-range", &etag)]);
            let is_gzip = first.header("content-encoding").is_some();
            assert!(
                if is_gzip { decoded(&resumed) == data } else { resumed.body == data[..1] },
                "{url}"
            );
            [
                ask(&[("if-none-match", &etag)]),
                ask(&[("if-none-match", "\"00000000\"")]),
                ask(&[("if-match", &etag)]),
                ask(&[("if-match", &etag), ("range", &range)]),
                ask(&[("if-match", "\"00000000\"")]),
            ]
        });
        for (on, off) in on.iter().zip(&off) {
            let shown = |it: &Answer| {
                if boundary(it).is_some() { without_boundary(it) } else { decoded(it) }
            };
            assert_eq!(on.status, off.status, "{path} {range}");
            assert!(on.status >= 300 || shown(on) == shown(off), "{path} {range}");
        }
    }

    /// Lets browsers and other clients fill and read the cache in a random order, and resume there.
    fn compare_through_cache(&mut self, path: &str, data: &[u8]) {
        let Some(cache) = &self.cache else { return };
        let url = format!("{}{path}", cache.url);
        for _ in 0..4 {
            let is_browser = self.random.random();
            let client: &[_] = if is_browser { &BROWSER } else { &[] };
            let ask = |more: &[(&str, &str)]| {
                send(Method::GET, &url, &[client, more].concat(), Vec::new())
            };
            let shown = |it: &Answer| if is_browser { decoded(it) } else { it.body.clone() };
            let first = ask(&[]);
            assert!(shown(&first) == data, "{url}");
            let etag = first.header("etag").unwrap();
            assert_eq!(ask(&[("if-none-match", &etag)]).status, 304, "{url}");

            // A client resumes within the bytes that it has received, in their encoding.
            let received = self.random.random_range(0..first.body.len());
            let rest = ask(&[("range", &format!("bytes={received}-")), ("if-range", &etag)]);
            if rest.status == 206 {
                assert!([&first.body[..received], &rest.body].concat() == first.body, "{url}");
            } else {
                assert!(shown(&rest) == data, "{url}");
            }
        }
    }

    /// Uploads `data` twice under a new fid, and returns that.
    fn upload(&mut self, data: &[u8], query: &str, mut headers: Headers) -> String {
        self.next_key += 1;
        let fid = format!("1,{:012x}c00c1e00", self.next_key);
        // Pairs are left out, short, around the limit of their short form, or long.
        let pair_len = *[0, 0, 5, 990, 1_010, 7_000].choose(&mut self.random).unwrap();
        headers.extend((pair_len > 0).then(|| ("seaweed-note", "n".repeat(pair_len))));
        let path = format!("/{fid}?ts=1700000000{query}");
        assert_eq!(self.compare(&Method::PUT, &path, &headers, data).status, 201);
        assert_eq!(self.compare(&Method::PUT, &path, &headers, data).status, 204);
        fid
    }

    fn compare_size(&mut self, len: usize) {
        let data = self.content(len);
        let fid = self.upload(&data, "", vec![("content-type", "text/plain".to_owned())]);
        self.compare_reads(&format!("/{fid}"), &data);
        if len > 0 {
            self.compare_browsers(&format!("/{fid}"), &data);
            self.compare_through_cache(&format!("/{fid}"), &data);
        }
        let path = format!("/bucket/{len}");
        assert_eq!(self.compare(&Method::PUT, &path, &Vec::new(), &data).status, 200);
        self.compare_reads(&path, &data);
    }

    fn compare_gzip_and_manifests(&mut self) {
        let data = self.content(200_000);
        let mut zipped = Vec::new();
        GzEncoder::new(&data[..], Compression::none()).read_to_end(&mut zipped).unwrap();
        let fid = self.upload(&zipped, "", vec![("content-encoding", "gzip".to_owned())]);
        self.compare_reads(&format!("/{fid}"), &data);

        let mut whole = Vec::new();
        let mut chunks = Vec::new();
        for len in [70_000, 100, MIB + 1] {
            let data = self.content(len);
            let fid = self.upload(&data, "", Vec::new());
            chunks.push(json!({"fid": fid, "offset": whole.len(), "size": len}));
            whole.extend(data);
        }
        let manifest =
            format!("{:3000}", json!({"size": whole.len(), "chunks": chunks}).to_string());
        let fid = self.upload(manifest.as_bytes(), "&cm=true", Vec::new());
        self.compare_reads(&format!("/{fid}"), &whole);
    }

    fn compare_parts_and_copies(&mut self) {
        let parts = [self.content(5 * MIB + 1), self.content(70_000)];
        let whole = parts.concat();
        self.callers.iter().for_each(|caller| caller.put_parts("/bucket/parts", &parts));
        self.compare_reads("/bucket/parts", &whole);
        self.compare(&Method::GET, "/bucket/parts?partNumber=2", &Vec::new(), b"");
        let source = vec![("x-amz-copy-source", "/bucket/parts".to_owned())];
        assert_eq!(self.compare(&Method::PUT, "/bucket/copy", &source, b"").status, 200);
        self.compare_reads("/bucket/copy", &whole);

        // A copy of a whole part keeps its stored bytes and its digests.
        let first_len = parts[0].len();
        for range in
            [first_len - BLOCK - 2..first_len + 50_000, 0..first_len, first_len..whole.len()]
        {
            self.compare_part_copy(&whole, range);
        }
    }

    fn compare_part_copy(&mut self, whole: &[u8], range: Range<usize>) {
        let header = format!("bytes={}-{}", range.start, range.end - 1);
        let md5: String =
            Md5::digest(&whole[range.clone()]).iter().map(|byte| format!("{byte:02x}")).collect();
        for caller in &self.callers {
            let begun = caller.send(Method::POST, "/bucket/piece?uploads", &[], Vec::new());
            let id = element(&begun.text(), "UploadId");
            let headers =
                [("x-amz-copy-source", "/bucket/parts"), ("x-amz-copy-source-range", &header)];
            let part = format!("/bucket/piece?partNumber=1&uploadId={id}");
            let etag =
                element(&caller.send(Method::PUT, &part, &headers, Vec::new()).text(), "ETag");
            assert!(etag.contains(&md5), "{range:?}: {etag}");
            let list = format!(
                "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>\
                 </CompleteMultipartUpload>"
            );
            caller.send(Method::POST, &format!("/bucket/piece?uploadId={id}"), &[], list.into());
        }
        self.compare_reads("/bucket/piece", &whole[range]);
    }
}

/// The random text between the parts of a response with several ranges.
fn boundary(answer: &Answer) -> Option<String> {
    Some(answer.header("content-type")?.split_once("boundary=")?.1.to_owned())
}

fn without_boundary(answer: &Answer) -> Vec<u8> {
    boundary(answer).map_or_else(|| answer.body.clone(), |it| answer.text().replace(&it, "").into())
}

/// The status and the headers, as far as they can be equal.
fn described(answer: &Answer, is_s3: bool) -> (u16, BTreeMap<&str, String>) {
    let boundary = boundary(answer).unwrap_or_default();
    let names = answer.headers.keys().map(|name| name.as_str());
    let is_volatile = |name: &str| VOLATILE.contains(&name) || (is_s3 && name == "last-modified");
    let names = names.filter(|name| !is_volatile(name));
    let headers = names.map(|name| (name, answer.header(name).unwrap().replace(&boundary, "")));
    (answer.status, headers.collect())
}

fn compare(seed: u64, boundaries: &[usize]) {
    println!("seed {seed}");
    let mut pair = Pair::start(seed);
    for boundary in boundaries {
        (boundary - 1..=boundary + 1).for_each(|len| pair.compare_size(len));
    }
    pair.compare_gzip_and_manifests();
    pair.compare_parts_and_copies();
    let [on, off] = pair.servers.each_ref().map(stored_bytes);
    assert!(on < off * 2 / 3, "{on} bytes with compression, and {off} without");
}

#[test]
fn no_response_shows_whether_a_file_is_compressed() {
    let seed = std::env::var("DULSE_COMPRESSION_SEED").map_or(1, |seed| seed.parse().unwrap());
    compare(seed, &BOUNDARIES);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_no_response_shows_whether_a_file_is_compressed() {
    (2..22).for_each(|seed| compare(seed, &BOUNDARIES));
    compare(22, &LARGE_BOUNDARIES);
}
