//! Finds what a website returns for a request: an object, an index or error document, or a redirect.
//!
//! Every object comes from `find_readable`, in the context of an anonymous GetObject. So a website shows nothing that
//! the S3 port would deny.

use axum::response::Response;
use dulse_s3_store::{
    auth::{authorize::Resource, policy::action::Action},
    metadata::{
        bucket::buckets,
        object::objects::Found,
        rows::{Bucket, ObjectMetadata},
    },
};
use http::{HeaderName, HeaderValue, StatusCode, header};

use super::{
    configuration::{Website, WebsiteCache},
    error_page::ERROR_CODE,
    gzip,
    redirects::{self, Visit},
};
use crate::api::{
    authorization::access::{decide, find_readable},
    context::Context,
    error_codes::ErrorCode,
    errors::{S3Error, S3Result, s3_error},
    request::slashes::trim_head,
    response::object_headers::DEFAULT_CONTENT_TYPE,
};

/// The index document that is tried first for a directory, and read together with the bucket's row.
/// So nearly every page takes one catalog read, as a GetObject does.
const USUAL_INDEX: &str = "index.html";
/// The request headers that apply to the requested object, and must not apply to the error document
/// that replaces it.
const SELECTING_HEADERS: [HeaderName; 6] = [
    header::RANGE,
    header::IF_RANGE,
    header::IF_MATCH,
    header::IF_NONE_MATCH,
    header::IF_MODIFIED_SINCE,
    header::IF_UNMODIFIED_SINCE,
];

/// The response headers of an error document that would pass for those of the requested object. With
/// its date, a browser may keep the error for a tenth of the document's age.
const DESCRIBING_HEADERS: [HeaderName; 3] =
    [header::ACCEPT_RANGES, header::ETAG, header::LAST_MODIFIED];

pub(super) async fn respond(
    cx: &mut Context,
    visit: &Visit,
    websites: &WebsiteCache,
) -> S3Result<Response> {
    let is_directory = visit.key.is_empty() || visit.key.ends_with('/');
    if is_directory {
        cx.head.key.push_str(USUAL_INDEX);
    }
    let mut found = match find_readable(cx, cx.path(), None).await {
        Err(error) if error.status() == StatusCode::SERVICE_UNAVAILABLE => return Err(error),
        found => found,
    };
    let website = match &found {
        Ok(found) => websites.of(&cx.head.bucket, &found.bucket)?,
        Err(_) => websites.of(&cx.head.bucket, &Box::pin(bucket_of(cx)).await?)?,
    };
    if let Some(rule) = website.rule_for(&visit.key, None) {
        return visit.redirect_by(rule);
    }
    if is_directory && website.index_suffix != USUAL_INDEX {
        found = find(cx, [&*visit.key, &website.index_suffix].concat()).await;
    }
    let error = match found {
        Ok(found) => match send(cx, found).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        },
        Err(error) if is_unreadable(&error) => {
            let index = format!("{}/{}", visit.key, website.index_suffix);
            let error = Box::pin(for_visitors(cx, error)).await;
            if !is_directory && has_page(cx, index).await? {
                return visit.redirect_to_directory();
            }
            error
        }
        Err(error) => error,
    };
    Box::pin(fail(cx, visit, &website, error)).await
}

async fn bucket_of(cx: &Context) -> S3Result<Bucket> {
    Ok(buckets::find(cx.store(), &cx.head.bucket).await?)
}

/// Switches the request to another key, and finds that object if it is readable. All keys share the
/// request's limit on policy evaluation.
async fn find(cx: &mut Context, key: String) -> S3Result<Found> {
    cx.head.key = key;
    trim_head(cx.gateway.store(), &mut cx.head).await?;
    Box::pin(find_readable(cx, cx.path(), None)).await
}

/// Finds the error document, whose key may have been written as a path, with a leading slash.
async fn find_error_document(cx: &mut Context, key: &str) -> S3Result<Found> {
    match (find(cx, key.to_owned()).await, key.strip_prefix('/')) {
        (Err(error), Some(key)) if is_unreadable(&error) => find(cx, key.to_owned()).await,
        (found, _) => found,
    }
}

async fn has_page(cx: &mut Context, key: String) -> S3Result<bool> {
    match find(cx, key).await {
        Err(error) if error.status().is_server_error() => Err(error),
        found => Ok(found.is_ok()),
    }
}

async fn send(cx: &mut Context, mut found: Found) -> S3Result<Response> {
    if let Some(redirect) = redirects::of_object(&found.version.value) {
        return redirect;
    }
    guess_type(&cx.head.key, &mut found.version.value.metadata);
    gzip::send(cx, found).await
}

/// Gives an object that was uploaded without a type that of its extension. Browsers would download
/// such a page, and refuse such a script.
fn guess_type(key: &str, metadata: &mut ObjectMetadata) {
    let name = "content-type";
    if metadata.headers.get(name).is_none_or(|stored| stored == DEFAULT_CONTENT_TYPE)
        && let Some(guessed) = mime_guess::from_path(key).first_raw()
    {
        metadata.headers.insert(name.to_owned(), guessed.to_owned());
    }
}

fn is_unreadable(error: &S3Error) -> bool {
    matches!(error.code(), ErrorCode::NoSuchKey | ErrorCode::AccessDenied)
}

/// Turns AccessDenied into NoSuchKey if the bucket's policy lets everyone read the key, even
/// without the permission to list. That depends only on the key, so it does not reveal whether a
/// private object exists.
async fn for_visitors(cx: &Context, error: S3Error) -> S3Error {
    if error.code() == ErrorCode::NoSuchKey {
        return not_found();
    }
    match is_open(cx).await {
        Ok(true) => not_found(),
        // Omit the cause, which would differ between a private object and a missing one.
        Ok(false) => S3Error::denied_as_aws("Access Denied"),
        Err(error) => error,
    }
}

fn not_found() -> S3Error {
    s3_error!(NoSuchKey, "the page does not exist, or is not public")
}

async fn is_open(cx: &Context) -> S3Result<bool> {
    let name = &cx.head.bucket;
    let rules = cx.gateway.policies.rules(cx.store(), name, bucket_of(cx).await?).await?;
    let resource = Resource::bucket(name, &rules).with_key(&cx.head.key);
    Ok(decide(cx, Action::GetObject, resource, None)?.is_allowed())
}

/// Applies the website's rules and its error document to a failed read.
async fn fail(
    cx: &mut Context,
    visit: &Visit,
    website: &Website,
    error: S3Error,
) -> S3Result<Response> {
    let rule_for = |status| website.rule_for(&visit.key, Some(status));
    let is_denied = error.code() == ErrorCode::AccessDenied;
    let rule = rule_for(StatusCode::NOT_FOUND).filter(|_| is_denied).or(rule_for(error.status()));
    if let Some(rule) = rule {
        return visit.redirect_by(rule);
    }
    // Where ACLs make the pages public, a missing page is denied too, so both must look missing. A
    // site whose home page is private stays forbidden, which tells its owner what is wrong.
    let is_concealed = is_denied && has_page(cx, website.index_suffix.clone()).await?;
    let error = if is_concealed { not_found() } else { error };
    let status = error.status();
    // Browsers and caches act on 412 and 416 and never display them, so those get no error
    // document.
    let is_shown = status.is_client_error()
        && !matches!(error.code(), ErrorCode::PreconditionFailed | ErrorCode::InvalidRange);
    let Some(key) = website.error_key.clone().filter(|_| is_shown) else { return Err(error) };
    for name in SELECTING_HEADERS {
        cx.head.headers.remove(name);
    }
    let document = match find_error_document(cx, &key).await {
        Ok(found) => send(cx, found).await,
        Err(error) => Err(error),
    };
    match document {
        Ok(mut response) if response.status().is_success() => {
            *response.status_mut() = status;
            let headers = response.headers_mut();
            for name in DESCRIBING_HEADERS {
                headers.remove(name);
            }
            headers.insert(ERROR_CODE, HeaderValue::from_static(error.code().as_str()));
            Ok(response)
        }
        Ok(redirect) => Ok(redirect),
        Err(failure) if failure.status().is_server_error() => Err(failure),
        Err(_) => Err(error),
    }
}
