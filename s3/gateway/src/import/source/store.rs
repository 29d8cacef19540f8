//! A source's buckets, settings and keys.

use std::collections::BTreeMap;

use dulse_s3_minio::Drive;
use dulse_s3_store::{
    metadata::{access::access_keys::Keys, keys::ObjectPath, xml::Element},
    remote::{client::Remote, request::Request},
};
use http::{Method, StatusCode};

use super::{
    directory::{self, RequiredFeatures},
    listings::Listings,
};
use crate::import::failure::{ImportFailure, ImportResult};

pub enum Source {
    Online(Box<Remote>),
    /// MinIO's data directory, with MinIO's root key, which its files do not contain.
    Directory(Drive, Option<Keys>),
}

impl Source {
    /// The source's buckets by name, with their creation times in milliseconds since 1970.
    pub(in crate::import) async fn list_buckets(&self) -> ImportResult<BTreeMap<String, u64>> {
        match self {
            Self::Online(remote) => Ok(remote.list_buckets().await?),
            Self::Directory(drive, _) => directory::list_buckets(drive).await,
        }
    }

    /// The buckets that MinIO has settings for, but whose directories are missing. Empty for a
    /// running store.
    pub(in crate::import) async fn missing_buckets(&self) -> ImportResult<Vec<String>> {
        let Self::Directory(drive, _) = self else { return Ok(Vec::new()) };
        let drive = drive.clone();
        directory::blocking(move || drive.missing_buckets()).await
    }

    /// Whether a bucket is only a directory beside MinIO's buckets, without any object.
    pub(in crate::import) async fn is_empty_directory(&self, bucket: &str) -> ImportResult<bool> {
        let Self::Directory(drive, _) = self else { return Ok(false) };
        Ok(!directory::has_objects(drive, bucket).await?)
    }

    /// The features that a bucket's objects require, for a bucket whose settings MinIO has lost.
    /// Returns none for a running store, which has its settings.
    pub(in crate::import) async fn needs(&self, bucket: &str) -> ImportResult<RequiredFeatures> {
        let Self::Directory(drive, _) = self else { return Ok(RequiredFeatures::default()) };
        directory::needs(drive, bucket).await
    }

    /// A bucket's subresource, such as `policy`. None if it is not set.
    pub(in crate::import) async fn subresource(
        &self,
        bucket: &str,
        name: &str,
    ) -> ImportResult<Option<Vec<u8>>> {
        match self {
            Self::Online(remote) => Ok(remote.subresource(bucket, name).await?),
            Self::Directory(drive, _) => directory::subresource(drive, bucket, name).await,
        }
    }

    /// A bucket's subresource, parsed as an XML document with the root element `root`. `None` if it
    /// is not set.
    pub(in crate::import) async fn setting(
        &self,
        bucket: &str,
        name: &str,
        root: &str,
    ) -> ImportResult<Option<Element>> {
        if let Self::Online(remote) = self {
            return Ok(remote.setting(bucket, name, root).await?);
        }
        let Some(xml) = self.subresource(bucket, name).await? else { return Ok(None) };
        // MinIO stores some documents under whichever root name its client used.
        let document = Element::parse(&xml).map_err(ImportFailure::Refused)?;
        Ok(Some(Element { name: root.to_owned(), ..document }))
    }

    /// Whether the source confirms that it does not have a version. A running store is asked with
    /// GET, because the 404 of a HEAD could come from a proxy or be about the bucket.
    pub(in crate::import) async fn is_gone(
        &self,
        path: ObjectPath<'_>,
        version_id: &str,
        listings: &Listings,
    ) -> ImportResult<bool> {
        match self {
            Self::Online(remote) => {
                is_gone_online(remote, path, listings.id_to_request(version_id)).await
            }
            Self::Directory(drive, _) => directory::is_gone(drive, path, version_id).await,
        }
    }
}

async fn is_gone_online(
    remote: &Remote,
    path: ObjectPath<'_>,
    version_id: Option<&str>,
) -> ImportResult<bool> {
    match remote.send(Request::object(Method::GET, path, version_id)).await {
        Ok(_) => Ok(false),
        Err(error) if error.has_code("NoSuchKey") || error.has_code("NoSuchVersion") => Ok(true),
        // The version exists, and is a delete marker.
        Err(error) if error.status() == Some(StatusCode::METHOD_NOT_ALLOWED) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
