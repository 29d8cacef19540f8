//! MinIO's dialect of keys, in which a key with leading slashes names the same object as the key
//! without them.
//!
//! Keys are rewritten before authorization, so policies see the object that the request acts on.
//! Only a request with such a key reads the cluster's dialect, which is never cached.

use dulse_s3_store::{
    error::Error,
    metadata::{access::identity::Dialect, dialect, store::Store, xml::Element},
};
use http::HeaderValue;

use super::{copy_source::SOURCE, head::Head};
use crate::api::errors::{S3Result, s3_error};

/// In MinIO's dialect, removes the leading slashes from the request's key and from the key of its
/// copy source.
pub(crate) async fn trim_head(store: &Store, head: &mut Head) -> S3Result<()> {
    let key = trimmed(&head.key);
    let source = head.header(SOURCE).and_then(trimmed_source);
    if (key.is_none() && source.is_none()) || !Box::pin(is_minio(store)).await? {
        return Ok(());
    }
    if let Some(key) = key {
        // The request would otherwise act on the bucket.
        if key.is_empty() {
            return Err(s3_error!(InvalidArgument, "an object key must not consist of slashes"));
        }
        head.key = key;
    }
    if let Some(source) = source {
        head.headers
            .insert(SOURCE, HeaderValue::from_bytes(source.as_bytes()).map_err(Error::internal)?);
    }
    Ok(())
}

/// In MinIO's dialect, removes the leading slashes from the keys in a DeleteObjects body. Other
/// documents are unchanged.
pub(crate) async fn trim_document(store: &Store, root: Option<&mut Element>) -> S3Result<()> {
    let Some(root) = root.filter(|root| root.name == "Delete") else { return Ok(()) };
    let fields = root.children.iter_mut().flat_map(|object| &mut object.children);
    let keys: Vec<&mut Element> =
        fields.filter(|field| field.name == "Key" && field.text.starts_with('/')).collect();
    if !keys.is_empty() && is_minio(store).await? {
        for key in keys {
            key.text = trimmed(&key.text).unwrap_or_default();
        }
    }
    Ok(())
}

async fn is_minio(store: &Store) -> S3Result<bool> {
    Ok(dialect::read(store).await? == Dialect::Minio)
}

/// The key without its leading slashes, or `None` if it has none. Like MinIO, this also merges
/// repeated slashes in such a key, and keeps a trailing one. Dot segments are not resolved: MinIO
/// rejects them in a URL, and `..` could escape the prefix that a POST form was signed for.
fn trimmed(key: &str) -> Option<String> {
    let segments = key.strip_prefix('/')?.split_inclusive('/');
    Some(segments.filter(|segment| *segment != "/").collect())
}

/// A copy source header without its key's leading slashes, or `None` if there are none. The header
/// is not decoded, because `+` and `%2B` have different meanings in it.
fn trimmed_source(header: &str) -> Option<String> {
    let (path, version) = header.split_at(header.find("?versionId=").unwrap_or(header.len()));
    let path = path.replace("%2F", "/").replace("%2f", "/");
    let (bucket, key) = path.strip_prefix('/').unwrap_or(&path).split_once('/')?;
    let key = trimmed(key).filter(|_| !bucket.is_empty())?;
    Some(format!("{bucket}/{key}{version}"))
}
