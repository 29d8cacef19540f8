//! Fuzz tests of the parsers of an upload: its form, its manifest and its request head.
//!
//! The form and manifest tests know the expected result for each generated input, and also run on a
//! corrupted copy of it.

#[path = "../../tests/http/generated.rs"]
mod generated;

use std::{io::Read, sync::LazyLock};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, Request},
};
use dulse_shared::{
    form::FileInfo,
    net::incoming::Incoming,
    wire::{ChunkList, Code},
};
use futures_util::stream;
use proptest::{collection::vec, prelude::*, sample::select};
use tokio::runtime::{Builder, Runtime};

use self::generated::{BOUNDARY, Form, Manifest, chunk_fid, concatenated};
use super::{
    content_headers, manifest_json,
    query::Query,
    tests::edited,
    upload::{UploadBudget, receive},
};
use crate::{
    disk::test_dir,
    format::{MAX_MIME_LEN, MAX_NAME_LEN},
};

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_current_thread().enable_time().build().unwrap());

/// Receives a form in pieces of `piece_len` bytes. Returns the file's bytes, or the HTTP status of
/// the refusal.
fn receive_form(form: &[u8], piece_len: usize) -> Result<Vec<u8>, u16> {
    let kind = format!("multipart/form-data; boundary={BOUNDARY}");
    let request = Request::post("/").header("content-type", kind).body(()).unwrap().into_parts().0;
    let pieces: Vec<_> =
        form.chunks(piece_len).map(|piece| Ok::<_, std::io::Error>(piece.to_vec())).collect();
    let mut body = Incoming::new(&request.headers, Body::from_stream(stream::iter(pieces)));
    let budget = UploadBudget::new(1 << 20);
    let (_, dir) = test_dir();
    let received = RUNTIME.block_on(receive(
        &budget,
        &request,
        &mut body,
        "",
        &dir,
        &mut Default::default(),
        false,
    ));
    let mut data = Vec::new();
    let (upload, _) = received.map_err(|problem| problem.code.status())?;
    upload.data.reader().read_to_end(&mut data).unwrap();
    Ok(data)
}

/// Returns each chunk's fid and size, after asserting that the chunks are contiguous.
fn layout(list: ChunkList) -> Vec<(String, u64)> {
    let chunks = list.chunks.unwrap();
    let mut end = 0;
    for chunk in &chunks {
        assert_eq!(chunk.offset, end);
        end += chunk.size;
    }
    assert_eq!(end, list.size);
    chunks.into_iter().map(|chunk| (chunk.fid.to_string(), chunk.size)).collect()
}

fn edits() -> impl Strategy<Value = Vec<super::tests::Edit>> {
    vec(any::<super::tests::Edit>(), 1..6)
}

#[rustfmt::skip]
const HEAD_PIECES: &[&[u8]] = &[
    b"filename", b"; filename=", b"; filename*=", b"; filename*0*=", b"; filename*1=", b"name=", b"=",
    b"\"", b"\\", b"/", b";", b" ", b",", b"'", b"UTF-8''", b"iso-8859-1''", b"%E9", b"%2f", b"%",
    b"=?utf-8?B?", b"w7w/", b"?=", b"\xd6\xd0", b"\xe9", b"a.txt", b"gzip", b"identity", b"bytes 0-",
    b"9", b"&cm=", b"&dl=", b"&response-expires=", b"%0a", b"True", b"0", &[b'x'; 130],
];
const HEAD_NAMES: &[&str] = &[
    "Content-Disposition",
    "Content-Type",
    "Content-Encoding",
    "Content-Transfer-Encoding",
    "Content-MD5",
    "Content-Range",
    "Seaweed-Owner",
];

proptest! {
    #[test]
    fn fuzz_a_form_is_refused_or_yields_its_file(
        form in Form::arbitrary(), piece_len in 1..80_usize, edits in edits(),
    ) {
        match receive_form(&form.body, piece_len) {
            Ok(data) => prop_assert_eq!(data, form.file),
            Err(status) => prop_assert!(status == 400 && !form.is_valid),
        }
        let damaged = edited(form.body, edits);
        let received = receive_form(&damaged, piece_len);
        prop_assert_eq!(&received, &receive_form(&damaged, usize::MAX));
        match received {
            Ok(data) => prop_assert!(memchr::memmem::find(&damaged, &data).is_some()),
            Err(status) => prop_assert_eq!(status, 400),
        }
    }

    #[test]
    fn fuzz_a_manifest_is_refused_or_lists_its_file(
        manifest in Manifest::arbitrary(), edits in edits(),
    ) {
        let chunks = manifest.chunks.iter().enumerate();
        let expected: Vec<_> = chunks.map(|(at, data)| (chunk_fid(at), data.len() as u64)).collect();
        let parsed = manifest_json::parse_upload(&manifest.json).map(layout);
        if manifest.is_valid {
            let mut parsed = parsed.unwrap();
            // Empty chunks share their offset with the next one.
            parsed.retain(|(_, size)| *size > 0);
            prop_assert!(parsed.iter().eq(expected.iter().filter(|(_, size)| *size > 0)));
        }
        for json in [edited(manifest.json.clone(), edits), manifest.json] {
            let stored = manifest_json::parse_stored(&json).map(layout);
            let mut deleted: Vec<_> =
                manifest_json::listed_fids(&json).iter().map(ToString::to_string).collect();
            if let Ok(uploaded) = manifest_json::parse_upload(&json).map(layout) {
                let mut read: Vec<_> = uploaded.iter().map(|(fid, _)| fid.clone()).collect();
                read.sort();
                deleted.sort();
                prop_assert_eq!((stored, deleted), (Ok(uploaded), read));
            }
        }
    }

    #[test]
    fn fuzz_a_request_head_is_refused_or_fits_a_needle(
        lines in vec((select(HEAD_NAMES), concatenated(HEAD_PIECES, 10)), 0..3),
        query in concatenated(HEAD_PIECES, 10),
    ) {
        let header = |(name, value): &(&str, Vec<u8>)| {
            (name.parse().unwrap(), HeaderValue::from_bytes(value).unwrap())
        };
        let headers: HeaderMap = lines.iter().map(header).collect();
        match FileInfo::of_body(&headers, "base") {
            Ok(info) => {
                prop_assert!(info.name.len() <= MAX_NAME_LEN && !info.name.contains(&b'/'));
                prop_assert!(info.mime.len() <= MAX_MIME_LEN);
                let is_given = |name| headers.get(name).is_some_and(|value| !value.is_empty());
                prop_assert_eq!(info.content_md5.is_some(), is_given("content-md5"));
                prop_assert!(!is_given("content-type") || info.mime == headers["content-type"].as_bytes());
            }
            Err(problem) => {
                let is_named = |(name, _): &(&str, _)| problem.message.contains(name);
                prop_assert!(lines.iter().any(is_named) || problem.message.contains("file name"));
                prop_assert_eq!(problem.code, Code::BadRequest);
            }
        }
        prop_assert_eq!(dulse_shared::form::Metadata::of(&headers).is_empty(), !headers.contains_key("seaweed-owner"));
        let query = String::from_utf8_lossy(&query);
        let query = Query::new(Some(&query));
        let is_given = query.value("cm").is_some_and(|value| !value.is_empty());
        prop_assert_eq!(matches!(query.flag("cm"), Ok(None)), !is_given);
        prop_assert!(content_headers::check_query(query).is_err() || query.flag("dl").is_ok());
    }
}
