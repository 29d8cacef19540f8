//! MinIO's dialect of keys: one that begins with a slash names the object without it.
//!
//! Keys are rewritten before they are authorized, so policies judge the object that a request acts on. Only a request
//! with such a key reads the store's dialect, and it does so afresh.

use dulse_s3_store::{
    error::Error,
    metadata::{dialect, identity::Dialect, store::Store, xml::Element},
};

use super::{copy_source::SOURCE, head::Head};
use crate::api::errors::{S3Result, s3_error};

/// Rewrites the request's key and the source of a copy.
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
        head.headers.insert(SOURCE, source.try_into().map_err(Error::internal)?);
    }
    Ok(())
}

/// Rewrites the keys in the body of DeleteObjects. Other documents stay as they are.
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

/// None unless the key begins with a slash. MinIO then also merges the repeated slashes within it, and keeps a final
/// one. Dots are not resolved: MinIO refuses them in a URL, and `..` would leave the prefix that a form was signed for.
fn trimmed(key: &str) -> Option<String> {
    let segments = key.strip_prefix('/')?.split_inclusive('/');
    Some(segments.filter(|segment| *segment != "/").collect())
}

/// The header stays encoded as it was, because a plus and `%2B` have different meanings in it.
fn trimmed_source(header: &str) -> Option<String> {
    let (path, version) = header.split_at(header.find("?versionId=").unwrap_or(header.len()));
    let path = path.replace("%2F", "/").replace("%2f", "/");
    let (bucket, key) = path.strip_prefix('/').unwrap_or(&path).split_once('/')?;
    let key = trimmed(key).filter(|_| !bucket.is_empty())?;
    Some(format!("{bucket}/{key}{version}"))
}
