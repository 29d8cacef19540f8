//! Fuzzes the parsers of untrusted input, which may return errors but must never panic.
//!
//! Each case is a valid input with a few corruptions, and `PROPTEST_CASES` sets their number.
//! `scripts/check parsers` runs them for long.

use std::{cell::Cell, str::FromStr, sync::LazyLock};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, Request, header},
};
use bytes::Bytes;
use dulse_shared::{
    form::OCTET_STREAM,
    id::{Fid, Ttl},
    net::{conditional::Validators, incoming::Incoming, range::select, token::TokenKeys},
};
use futures_util::{FutureExt, stream};
use proptest::{collection::vec, prelude::*, sample::Index};
use tokio::runtime::{Builder, Runtime};

use super::{
    content_headers::HeaderInputs,
    manifest::Manifest,
    needle_path::{self, NeedlePath},
    query::Query,
    upload::{UploadBudget, receive},
};
use crate::{
    disk::test_dir,
    format::{DataLen, NeedleMeta},
};

const EXHAUSTIVE_CASES: u32 = 100_000;
const FID: &str = "3,01637037d6";

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_time().build().unwrap());

thread_local! {
    static CASES: Cell<u32> = const { Cell::new(1_000) };
}

fn config() -> ProptestConfig {
    let cases = std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok());
    ProptestConfig {
        cases: cases.unwrap_or(CASES.get()),
        failure_persistence: None,
        ..Default::default()
    }
}

/// Where, which byte, and whether it is added, replaces another, or one is taken out.
pub(super) type Edit = (Index, u8, u8);

pub(super) fn edited(mut bytes: Vec<u8>, edits: Vec<Edit>) -> Vec<u8> {
    for (at, byte, edit) in edits {
        let at = at.index(bytes.len() + 1);
        match edit % 3 {
            0 => bytes.insert(at, byte),
            1 if at < bytes.len() => bytes[at] = byte,
            _ => drop(bytes.drain(at..(at + 1).min(bytes.len()))),
        }
    }
    bytes
}

/// One of these texts with some bytes changed, added and taken out.
fn corrupted(seeds: &'static [&'static str]) -> impl Strategy<Value = Vec<u8>> {
    let edits = vec(any::<Edit>(), 0..8);
    (prop::sample::select(seeds), edits).prop_map(|(seed, edits)| edited(seed.into(), edits))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

const PATHS: &[&str] =
    &["/3,01637037d6", "/3/01637037d6_2/a%20b.jpg", "//7,1637037d6.tar.gz", "/./3,0163%2C7037d6"];
const QUERIES: &[&str] =
    &["ttl=3d&ts=17&cm=true", "response-content-type=text%2Fhtml&dl=1", "a&b=&=c"];
const RANGES: &[&str] = &["bytes=0-9", "bytes=-5,7-,1-1", "bytes=18446744073709551615-"];
const DISPOSITIONS: &[&str] =
    &["attachment; filename=\"a \\\"b.txt\"", "form-data; name=x; filename*=UTF-8''%C3%BC.txt"];
const MANIFESTS: &[&str] = &[
    r#"{"name":"a","mime":"b/c","size":9,"chunks":[{"fid":"3,01637037d6","offset":0,"size":9}]}"#,
];
const PAIRS: &[&str] = &[r#"{"X-Color":"red","Refresh":"0"}"#];
const FORMS: &[&str] = &[
    "--XX\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\nb\r\n--XX\r\nContent-Disposition: form-data; \
     name=\"f\"; filename=\"a.txt\"\r\nContent-Type: text/plain\r\n\r\nthe file\r\n--XX--\r\n",
];
const TYPES: &[&str] = &["text/plain; charset=utf-8", "image/svg+xml", "text/plain;x, text/html"];

#[test]
#[ignore = "exhaustive"]
fn exhaustive_parsers_survive_more_cases() {
    CASES.set(EXHAUSTIVE_CASES);
    fuzz_paths();
    fuzz_queries_and_ranges();
    fuzz_what_describes_a_file();
    fuzz_forms();
    fuzz_tokens();
    fuzz_lists_of_chunks();
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn fuzz_paths(path in corrupted(PATHS)) {
        let path = text(&path);
        if let Ok(path) = needle_path::decode(&path) {
            drop(NeedlePath::parse(&path));
        }
    }

    #[test]
    fn fuzz_queries_and_ranges(query in corrupted(QUERIES), range in corrupted(RANGES), len in any::<u64>()) {
        let query = text(&query);
        let query = Query::new(Some(&query));
        drop(query.parsed::<Ttl>("ttl"));
        drop(query.value("response-content-type"));
        select(&text(&range), len);
    }

    #[test]
    fn fuzz_what_describes_a_file(
        disposition in corrupted(DISPOSITIONS), pairs in corrupted(PAIRS), kind in corrupted(TYPES),
    ) {
        let meta = NeedleMeta {
            name: Some(disposition.into()),
            mime: Some(kind.into()),
            pairs: pairs.into(),
            ..NeedleMeta::default()
        };
        let validators = Validators { etag: "\"3674085d\"", last_modified_secs: None };
        let path = NeedlePath::parse("/3,01637037d6").unwrap();
        let headers = HeaderInputs { meta: &meta, validators, path, query: Query::new(None) }.headers();
        // Whatever was stored: nothing a browser would run leaves the sandbox.
        let kind = headers[header::CONTENT_TYPE].as_bytes().trim_ascii().to_ascii_lowercase();
        let is_plain = (kind.starts_with(b"text/plain") && !kind.contains(&b','))
            || kind == OCTET_STREAM.as_bytes();
        let policy = headers.get(header::CONTENT_SECURITY_POLICY);
        prop_assert!(is_plain || policy == Some(&HeaderValue::from_static("sandbox")), "{headers:?}");
    }

    #[test]
    fn fuzz_forms(form in corrupted(FORMS), piece in 1..200_usize) {
        let kind = "multipart/form-data; boundary=XX";
        let request = Request::post("/").header(header::CONTENT_TYPE, kind).body(()).unwrap();
        let parts = request.into_parts().0;
        let pieces: Vec<_> =
            form.chunks(piece).map(|piece| Ok::<_, std::io::Error>(piece.to_vec())).collect();
        let mut body = Incoming::new(&parts.headers, Body::from_stream(stream::iter(pieces)));
        let (budget, (_, dir)) = (UploadBudget::new(100), test_dir());
        // Nothing that it waits for is late.
        let received = RUNTIME.block_on(async {
            let received = receive(&budget, &parts, &mut body, "", &dir, &mut Default::default(), false).now_or_never();
            received.map(|received| received.map(|(upload, _)| upload.data.data_len()))
        });
        prop_assert!(matches!(received, Some(Ok(..=100) | Err(_))), "{:?}", received);
    }

    #[test]
    fn fuzz_tokens(mut shown in corrupted(&["Bearer "]), edits in vec((any::<Index>(), any::<u8>()), 1..4)) {
        let key = TokenKeys::new(Some("secret"), None).write.unwrap();
        let fid = Fid::from_str(FID).unwrap();
        let token = key.sign(fid, 1);
        let mut changed = token.clone().into_bytes();
        for (at, byte) in edits {
            changed[at.index(token.len())] = byte;
        }
        shown.extend(&changed);
        if let Ok(value) = HeaderValue::try_from(shown) {
            let headers = HeaderMap::from_iter([(header::AUTHORIZATION, value)]);
            let is_let_in = key.check(None, &headers, fid, 1).is_ok();
            prop_assert!(!is_let_in || changed == token.as_bytes());
        }
    }

    #[test]
    fn fuzz_lists_of_chunks(list in corrupted(MANIFESTS)) {
        let meta = NeedleMeta { is_chunk_manifest: true, ..NeedleMeta::default() };
        if let Ok(manifest) = Manifest::parse(&meta, &Bytes::from(list)) {
            drop((manifest.len(), manifest.describe(&meta)));
        }
    }
}
