//! The keys of a bucket in a running S3 store.

use std::collections::{BTreeMap, BTreeSet};

use dulse_s3_store::{
    metadata::{buckets, object_lock},
    remote::{
        client::Remote,
        error::RemoteError,
        listing::{Cursor, Listed},
        request::Request,
    },
};
use http::{Method, StatusCode};

use super::found::{History, STORAGE_CLASSES};
use crate::import::{
    failure::{ImportFailure, ImportResult},
    job::Job,
    plan::oldest_first,
    report::Subject,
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
