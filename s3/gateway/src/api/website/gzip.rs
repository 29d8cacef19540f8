//! Sends browsers the stored gzip of a website's text.
//!
//! That response has the object's ETag with a suffix, so a resumed download never mixes the two
//! encodings, and a condition needs no read of the needle.

use axum::response::Response;
use dulse_s3_store::{
    data::read::{StoredBody, read_as_stored},
    metadata::{object::objects::Found, rows::Object},
};
use dulse_shared::net::{
    caching::Vary,
    stored_gzip::{is_browsers_whole_read, is_textual, mark_as_gzip},
};
use http::{HeaderValue, header};

use crate::api::{
    context::Context, error_codes::ErrorCode, errors::S3Result, object::read,
    response::object_headers::insert,
};

const ETAG_SUFFIX: &str = "-gzip";
/// The size below which volume servers compress nothing.
const MIN_BYTES: u64 = 2 << 10;

/// Like [`read::send`], in the encoding that suits the client.
pub(super) async fn send(cx: &mut Context, found: Found) -> S3Result<Response> {
    let varies = may_be_gzip(&found.version.value);
    let mut result = send_encoded(cx, found).await;
    if varies {
        Vary::ACCEPT_ENCODING.add_to(match &mut result {
            Ok(response) => response.headers_mut(),
            Err(error) => error.headers_mut(),
        });
    }
    result
}

async fn send_encoded(cx: &mut Context, found: Found) -> S3Result<Response> {
    let object = &found.version.value;
    let gzip_etag = format!("\"{}{ETAG_SUFFIX}\"", object.etag);
    let holds_gzip = cx.head.header("if-none-match").is_some_and(|tags| tags.contains(&gzip_etag));
    for name in [header::IF_MATCH, header::IF_NONE_MATCH] {
        let tags = cx.head.header(name.as_str()).map(|tags| tags.replace(ETAG_SUFFIX, ""));
        if let Some(Ok(tags)) = tags.map(HeaderValue::try_from) {
            cx.head.headers.insert(name, tags);
        }
    }
    let cx = &*cx;
    if !wants_gzip(cx, object) && !holds_gzip {
        return read::send(cx, found, None).await;
    }
    let mut prepared = match read::prepare(cx, found, None).await {
        Err(error) if holds_gzip && error.code() == ErrorCode::NotModified => {
            return Err(error.with_headers([("etag", gzip_etag)]));
        }
        prepared => prepared?,
    };
    if wants_gzip(cx, &prepared.object)
        && let Some(StoredBody { gzip_len, body }) =
            read_as_stored(&cx.gateway.storage, cx.path(), &prepared.object).await?
    {
        if let Some(len) = gzip_len {
            mark_as_gzip(&mut prepared.headers);
            prepared.headers.insert(header::CONTENT_LENGTH, len.into());
            insert(&mut prepared.headers, header::ETAG, gzip_etag)?;
        }
        return Ok(prepared.with_body(body));
    }
    prepared.with_plaintext(cx).await
}

fn wants_gzip(cx: &Context, object: &Object) -> bool {
    may_be_gzip(object) && is_browsers_whole_read(&cx.head.method, &cx.head.headers)
}

fn may_be_gzip(object: &Object) -> bool {
    let stored = &object.metadata.headers;
    object.size >= MIN_BYTES
        && stored.get("content-type").is_some_and(|it| is_textual(it.as_bytes()))
        && !stored.contains_key("content-encoding")
}
