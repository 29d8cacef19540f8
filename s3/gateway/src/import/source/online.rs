//! A running S3 store as an import source. It may take writes during the import.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use dulse_s3_store::{
    error::Result,
    metadata::{
        buckets,
        encryption::{bucket_default, envelope::Sse},
        object_lock,
        rows::NULL_VERSION,
    },
    remote::{
        client::Remote,
        description::Description,
        error::RemoteError,
        listing::{Cursor, Listed},
        request::Request,
        response::Response,
    },
};
use dulse_shared::net::conditional::parse_http_date;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::{Method, StatusCode};

use super::found::{ByteStream, History, OpenedVersion, STORAGE_CLASSES};
use crate::import::{
    failure::{ImportFailure, ImportResult},
    job::Job,
    options::{CONCURRENT_PARTS, MAX_PARTS},
    plan::oldest_first,
    report::Subject,
    settings::{grants_to_others, master_key_name},
};

/// The maximum number of versions of one key, because all of them are held in memory together.
const MAX_VERSIONS_PER_KEY: usize = 250_000;
const HIDDEN_KEYS: &str = "MinIO does not list a key such as a/b while a key a has any version, so such keys are \
    not copied: search its drives for them, as \"Keys that MinIO hides\" in docs/reference/minio.md shows";

pub(in crate::import) struct OnlineKeys<'a> {
    job: &'a Job<'a>,
    remote: &'a Remote,
    has_permissions: bool,
    /// The position of the next listing page. `None` after the last page.
    cursor: Option<Cursor>,
    fetched: BTreeMap<String, Vec<Listed>>,
    /// The last key of the previous page and its versions so far, if the next page may have more of
    /// them.
    unfinished: Option<(String, Vec<Listed>)>,
    warned: BTreeSet<&'static str>,
}

impl<'a> OnlineKeys<'a> {
    pub(super) fn new(job: &'a Job<'a>, remote: &'a Remote) -> Self {
        Self {
            job,
            remote,
            has_permissions: false,
            cursor: Some(Cursor::default()),
            fetched: BTreeMap::new(),
            unfinished: None,
            warned: BTreeSet::new(),
        }
    }

    pub(super) async fn next(&mut self) -> ImportResult<Option<(String, History)>> {
        while self.fetched.is_empty()
            && let Some(cursor) = self.cursor.take()
        {
            self.fetch(&cursor).await?;
        }
        let Some((key, versions)) = self.fetched.pop_first() else { return Ok(None) };
        let listed = oldest_first(versions);
        if let Some(version) = listed.iter().find(|it| !self.has_permissions && !it.is_marker) {
            self.job
                .retry(async |_| check_permissions(self.job, self.remote, version).await)
                .await?;
            self.has_permissions = true;
        }
        Ok(Some((key, History { listed, records: Vec::new() })))
    }

    async fn fetch(&mut self, cursor: &Cursor) -> ImportResult<()> {
        let job = self.job;
        let prefix = job.prefix();
        let page = job
            .retry(async |_| {
                Ok(self.remote.list_versions(job.source_bucket, prefix, cursor).await?)
            })
            .await?;
        if page.versions.iter().any(|version| !version.key.starts_with(prefix)) {
            return Err(RemoteError::invalid_response("a listed key lacks the prefix").into());
        }
        let may_hide_keys = page.may_hide_keys && !page.versions.is_empty();
        for (applies, warning) in
            [(may_hide_keys, HIDDEN_KEYS), (page.has_storage_classes, STORAGE_CLASSES)]
        {
            if applies && self.warned.insert(warning) {
                job.warn(Subject::Bucket, warning);
            }
        }
        self.fetched.extend(self.unfinished.take());
        for version in page.versions {
            self.fetched.entry(version.key.clone()).or_default().push(version);
        }
        if let Some((key, _)) =
            self.fetched.iter().find(|(_, all)| all.len() > MAX_VERSIONS_PER_KEY)
        {
            return Err(ImportFailure::Refused(format!(
                "the key {key:?} has more than {MAX_VERSIONS_PER_KEY} versions: delete some in the source"
            )));
        }
        if let Some(next) = &page.next {
            let key = self.fetched.keys().rfind(|key| next.may_continue(key)).cloned();
            self.unfinished = key.and_then(|key| self.fetched.remove_entry(&key));
        }
        self.cursor = page.next;
        Ok(())
    }
}

/// Checks that the source's access key may read tags and locks, because a GET silently omits those
/// that its caller may not read.
async fn check_permissions(job: &Job<'_>, remote: &Remote, version: &Listed) -> ImportResult<()> {
    let has_locks = object_lock::is_enabled(&buckets::find(job.store(), job.bucket).await?);
    let names: &[&str] =
        if has_locks { &["tagging", "retention", "legal-hold"] } else { &["tagging"] };
    for name in names {
        let request =
            Request::object(Method::GET, job.source_path(&version.key), Some(&version.version_id));
        if let Err(error) = remote.send(request.query(name, "")).await
            && error.status() == Some(StatusCode::FORBIDDEN)
        {
            return Err(ImportFailure::Refused(format!(
                "the source's access key may not read the {name} of objects: {error}"
            )));
        }
    }
    Ok(())
}

/// One listed version in a running S3 store.
pub(in crate::import) struct OnlineVersion<'a> {
    pub(super) job: &'a Job<'a>,
    pub(super) remote: &'a Remote,
    pub(super) listed: &'a Listed,
}

impl OnlineVersion<'_> {
    pub(super) async fn open(&self, method: Method) -> ImportResult<OpenedVersion> {
        let Self { job, remote, listed } = self;
        let read = remote.read(method, job.source_path(&listed.key), Some(&listed.version_id));
        let (found, response) = read.await.map_err(ImportFailure::of_read)?;
        // A different ETag alone proves no replacement: SeaweedFS lists a different ETag than it
        // serves.
        let modified_secs = response.header("last-modified").and_then(parse_http_date);
        let is_replaced = listed.version_id == NULL_VERSION
            && found.etag != listed.etag
            && modified_secs != Some(listed.modified_ms / 1_000);
        if is_replaced || found.size != listed.size {
            return Err(ImportFailure::Changed);
        }
        Ok(OpenedVersion { found, sse: encryption_of(&response)?, body: body_of(response) })
    }

    fn request(&self, method: Method, found: &Description) -> Request {
        let Listed { key, version_id, .. } = self.listed;
        Request::object(method, self.job.source_path(key), Some(version_id))
            .header("if-match", format_args!("\"{}\"", found.etag))
    }

    pub(super) async fn part_sizes(
        &self,
        found: &Description,
        count: u32,
    ) -> ImportResult<Option<Vec<u64>>> {
        if count > MAX_PARTS {
            return Ok(None);
        }
        let size = |number| self.job.retry(async move |_| self.size_of(found, number).await);
        let sizes: Vec<Option<u64>> =
            stream::iter(1..=count).map(size).buffered(CONCURRENT_PARTS).try_collect().await?;
        Ok(sizes.into_iter().collect())
    }

    async fn size_of(&self, found: &Description, number: u32) -> ImportResult<Option<u64>> {
        let request = self.request(Method::HEAD, found).query("partNumber", number);
        match self.remote.send(request).await {
            Ok(response) => {
                Ok(response.header("content-length").and_then(|size| size.parse().ok()))
            }
            Err(error) if error.is_transient() => Err(error.into()),
            Err(_) => Ok(None),
        }
    }

    pub(super) async fn read(
        &self,
        found: &Description,
        range: &Range<u64>,
    ) -> ImportResult<ByteStream> {
        // HTTP has no empty range, so use the empty body of a HEAD.
        if range.is_empty() {
            let response = self.remote.send(self.request(Method::HEAD, found)).await;
            return response.map(body_of).map_err(ImportFailure::of_read);
        }
        let bytes = format!("{}-{}", range.start, range.end - 1);
        let request = self.request(Method::GET, found).header("range", format!("bytes={bytes}"));
        let response = self.remote.send(request).await.map_err(ImportFailure::of_read)?;
        if response.header("content-range") != Some(&format!("bytes {bytes}/{}", found.size)) {
            return Err(RemoteError::invalid_response("not the requested range").into());
        }
        Ok(body_of(response))
    }

    pub(super) async fn report_acl(&self) -> ImportResult<()> {
        let Self { job, remote, listed: Listed { key, version_id, .. } } = self;
        let request =
            Request::object(Method::GET, job.source_path(key), Some(version_id)).query("acl", "");
        let acl = async { remote.send(request).await?.document("AccessControlPolicy").await };
        let subject = Subject::Version(key, version_id);
        match acl.await {
            Ok(acl) if grants_to_others(&acl) => job.warn(subject, "its ACL is not copied"),
            Ok(_) => {}
            Err(error) if error.is_transient() => return Err(error.into()),
            Err(error) => job.warn(subject, format!("cannot read its ACL: {error}")),
        }
        Ok(())
    }
}

fn body_of(response: Response) -> ByteStream {
    response.into_stream().map_err(ImportFailure::Source).boxed()
}

/// The encryption that the source's response reports, so that an encrypted version is never stored
/// as plaintext.
fn encryption_of(response: &Response) -> Result<Option<Sse>> {
    let key_id =
        response.header("x-amz-server-side-encryption-aws-kms-key-id").map(master_key_name);
    let algorithm = response.header("x-amz-server-side-encryption");
    algorithm.map(|algorithm| bucket_default::parse(algorithm, key_id)).transpose()
}
