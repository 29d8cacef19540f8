//! The keys of a bucket in a running S3 store.
//!
//! No single listing is trusted. SeaweedFS's listing of versions skips `a-b/` when a page ends
//! inside `a/`, so each page is followed by listings of what it may have skipped. Garage has no
//! listing of versions. The current keys of every source are listed last, and each one that is new
//! gets a listing of its own.

use std::collections::{BTreeMap, BTreeSet};

use dulse_s3_store::{
    metadata::{bucket::buckets, object::object_lock, rows::NULL_VERSION},
    remote::{
        client::Remote,
        error::RemoteError,
        listing::{Cursor, Listed, Page},
        request::Request,
        seaweedfs::{Gaps, follows_versions, versions_prefix},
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
const MISSED_KEYS: &str = "the source's listing of versions lacked some keys, which are copied too. Unless they were \
    written meanwhile, it may also lack old versions: if the source is SeaweedFS behind a proxy, \
    repeat the import without the proxy";
const UNLISTABLE: &str = "SeaweedFS cannot list its oldest versions, because it has more than a page of them, \
    and as many keys begin with it: delete some of its versions in the source";
const SEAWEEDFS_DIRECTORIES: &str = "SeaweedFS's S3 API lists nothing under a directory named .uploads or *.versions, so \
    files that its filer has there are not copied: see \"Buckets and filer paths\" in \
    docs/reference/migrate-from-seaweedfs.md";
const UNREACHABLE_VERSIONS: &str = "the bucket has versioning, but the source does not list versions as S3 does, so only \
    the current objects are copied";
const NO_LATEST: &str = "the source lists versions of it but serves none, so a copy would revive it: delete its \
    versions in the source, or write and delete it again there";
const NO_HISTORY: &str =
    "the source serves it but does not list it as a version: copy it with an S3 client";

/// The position of a listing page.
enum NextPage {
    Versions { prefix: String, cursor: Cursor },
    CurrentKeys(Option<String>),
}

impl NextPage {
    fn first_under(prefix: String) -> Self {
        Self::Versions { prefix, cursor: Cursor::default() }
    }
}

pub(in crate::import) struct OnlineKeys<'a> {
    job: &'a Job<'a>,
    remote: &'a Remote,
    has_permissions: bool,
    /// The next page of each unfinished listing. The last one is fetched first.
    next_pages: Vec<NextPage>,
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
            next_pages: vec![
                NextPage::CurrentKeys(None),
                NextPage::first_under(job.prefix().to_owned()),
            ],
            fetched: BTreeMap::new(),
            unfinished: None,
            warned: BTreeSet::new(),
        }
    }

    pub(super) async fn next(&mut self) -> ImportResult<Option<(String, History)>> {
        while self.fetched.is_empty()
            && let Some(page) = self.next_pages.pop()
        {
            match page {
                NextPage::Versions { prefix, cursor } => {
                    self.fetch_versions(prefix, &cursor).await?
                }
                NextPage::CurrentKeys(token) => self.fetch_current_keys(token.as_deref()).await?,
            }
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

    async fn fetch_versions(&mut self, prefix: String, cursor: &Cursor) -> ImportResult<()> {
        let job = self.job;
        let page = match list_versions(job, self.remote, &prefix, cursor).await {
            Err(ImportFailure::Source(error))
                if error.is_unsupported()
                    && prefix == job.prefix()
                    && *cursor == Cursor::default() =>
            {
                job.listings.note_lack_of_versions();
                if job.source_has_versioning {
                    self.warn_once(UNREACHABLE_VERSIONS);
                }
                return Ok(());
            }
            page => page?,
        };
        if page.may_hide_keys && !page.versions.is_empty() {
            self.warn_once(HIDDEN_KEYS);
        }
        if page.has_storage_classes {
            self.warn_once(STORAGE_CLASSES);
        }
        if self.remote.is_seaweedfs() {
            return Box::pin(self.accept_with_gaps(&prefix, cursor, page)).await;
        }
        self.fetched.extend(self.unfinished.take());
        for version in page.versions {
            job.listings.note(&version.key);
            self.fetched.entry(version.key.clone()).or_default().push(version);
        }
        self.fetched.iter().try_for_each(|(key, versions)| check_count(key, versions))?;
        if let Some(next) = &page.next {
            let key = self.fetched.keys().rfind(|key| next.may_continue(key)).cloned();
            self.unfinished = key.and_then(|key| self.fetched.remove_entry(&key));
        }
        self.fetched.retain(|key, _| !job.listings.was_listed_alone(key));
        self.next_pages.extend(page.next.map(|cursor| NextPage::Versions { prefix, cursor }));
        Ok(())
    }

    /// Accepts a page of SeaweedFS. The keys that its end may have cut or skipped are listed again,
    /// so a key can appear on several pages, and is whole on the first one that keeps it.
    async fn accept_with_gaps(
        &mut self,
        prefix: &str,
        cursor: &Cursor,
        page: Page,
    ) -> ImportResult<()> {
        let job = self.job;
        // The first page under `a.` can end in the key `a`, after which SeaweedFS would list nothing.
        let next = page.next.map(|next| {
            let is_outside = *cursor == Cursor::default() && !next.key_marker().starts_with(prefix);
            if is_outside { Cursor::after_key(prefix) } else { next }
        });
        let gaps = Gaps::at(next.as_ref().map_or("", Cursor::key_marker), prefix);
        for version in page.versions {
            let is_in_gap = gaps.prefixes.iter().any(|gap| version.key.starts_with(gap));
            if version.key.starts_with(prefix) && !is_in_gap {
                self.fetched.entry(version.key.clone()).or_default().push(version);
            }
        }
        let earlier = Gaps::at(cursor.key_marker(), prefix);
        for key in gaps.keys.into_iter().filter(|key| !earlier.keys.contains(key)) {
            if let Err(failure) = self.complete(&key).await {
                job.tolerate(Subject::Key(&key), failure).await?;
            }
        }
        self.fetched.retain(|key, versions| !versions.is_empty() && job.listings.note(key));
        let rest = next.map(|cursor| NextPage::Versions { prefix: prefix.to_owned(), cursor });
        self.next_pages.extend(rest);
        let new_gaps = gaps.prefixes.into_iter().filter(|gap| !earlier.prefixes.contains(gap));
        self.next_pages.extend(new_gaps.rev().map(NextPage::first_under));
        Ok(())
    }

    /// Fetches all versions of a key that a page of SeaweedFS may have cut or skipped.
    async fn complete(&mut self, key: &str) -> ImportResult<()> {
        let Self { job, remote, .. } = *self;
        let page = list_versions(job, remote, &versions_prefix(key), &Cursor::default()).await?;
        // That listing is cheap, and a key that has only its null version is never cut.
        if !page.into_versions_of(key).is_empty() {
            self.fetched.insert(key.to_owned(), versions_in_seaweedfs(job, remote, key).await?);
        }
        Ok(())
    }

    async fn fetch_current_keys(&mut self, token: Option<&str>) -> ImportResult<()> {
        let Self { job, remote, .. } = *self;
        let prefix = job.prefix();
        let list = async |_| Ok(remote.list_keys(job.source_bucket, prefix, token).await?);
        let page = match job.retry(list).await {
            // The keys that are already listed are still copied.
            Err(ImportFailure::Source(error)) if error.status() == Some(StatusCode::FORBIDDEN) => {
                let text =
                    "objects may be missing, because the source's access key may not list them";
                job.fail(Subject::Bucket, format!("{text}: {error}"));
                return Ok(());
            }
            page => page?,
        };
        check_prefix(&page.objects, prefix)?;
        if remote.is_seaweedfs() {
            self.warn_once(SEAWEEDFS_DIRECTORIES);
        }
        for object in page.objects {
            let is_new = job.listings.note(&object.key);
            if job.listings.lacks_versions() {
                self.fetched.insert(object.key.clone(), vec![object]);
            } else if is_new && let Err(failure) = self.fetch_missed(&object.key).await {
                job.tolerate(Subject::Key(&object.key), failure).await?;
            }
        }
        self.next_pages.extend(page.next.map(|token| NextPage::CurrentKeys(Some(token))));
        Ok(())
    }

    /// Fetches the versions of a current key that the listing of versions lacked.
    async fn fetch_missed(&mut self, key: &str) -> ImportResult<()> {
        let Self { job, remote, .. } = *self;
        let versions = versions_of(job, remote, key).await?;
        let versions = versions.ok_or_else(|| ImportFailure::Refused(NO_HISTORY.to_owned()))?;
        if versions.is_empty() {
            return Err(ImportFailure::Changed);
        }
        if versions.iter().any(|version| version.version_id != NULL_VERSION) {
            self.warn_once(MISSED_KEYS);
        }
        self.fetched.insert(key.to_owned(), versions);
        Ok(())
    }

    fn warn_once(&mut self, warning: &'static str) {
        if self.warned.insert(warning) {
            self.job.warn(Subject::Bucket, warning);
        }
    }
}

/// The versions of an imported key that the listing has passed over. `None` if the key must be left
/// alone: a listing has named it since, or its versions are unknown.
pub(super) async fn history_of_unlisted(
    job: &Job<'_>,
    remote: &Remote,
    key: &str,
) -> ImportResult<Option<History>> {
    if !job.listings.note(key) {
        return Ok(None);
    }
    if job.listings.lacks_versions() {
        return Ok(Some(History::default()));
    }
    job.listings.note_listed_alone(key);
    let versions = versions_of(job, remote, key).await?;
    if versions.is_none() {
        job.differ(Subject::Key(key), NO_HISTORY);
    }
    Ok(versions.map(|versions| History { listed: oldest_first(versions), records: Vec::new() }))
}

/// Fails if no version of a key is listed as the latest, and the source serves none. SeaweedFS 4.09
/// lists a key like that after a delete with versioning suspended.
pub(super) async fn check_current(
    job: &Job<'_>,
    remote: &Remote,
    key: &str,
    history: &History,
) -> ImportResult<()> {
    let is_doubtful = history.current().is_some_and(|index| !history.listed[index].is_latest);
    if is_doubtful && !is_served(job, remote, key).await? {
        return Err(ImportFailure::Refused(NO_LATEST.to_owned()));
    }
    Ok(())
}

/// Lists one key's versions, by using it as a prefix. `None` if the source lists none, but serves
/// the object.
async fn versions_of(
    job: &Job<'_>,
    remote: &Remote,
    key: &str,
) -> ImportResult<Option<Vec<Listed>>> {
    if remote.is_seaweedfs() {
        let versions = versions_in_seaweedfs(job, remote, key).await?;
        let is_hidden = versions.is_empty() && is_served(job, remote, key).await?;
        return Ok((!is_hidden).then_some(versions));
    }
    let mut versions = Vec::new();
    let mut is_known_to_exist = false;
    let mut next = Some(Cursor::default());
    while let Some(cursor) = next {
        let page = list_versions(job, remote, key, &cursor).await?;
        let ends_with_another = page.versions.last().is_some_and(|last| last.key != key);
        versions.extend(page.versions.into_iter().filter(|version| version.key == key));
        check_count(key, &versions)?;
        // SeaweedFS behind a proxy is not recognized, and can list a key after the longer ones. So
        // further pages are read if the key exists.
        if versions.is_empty() && !is_known_to_exist {
            if !is_served(job, remote, key).await? {
                return Ok(Some(versions));
            }
            is_known_to_exist = true;
        }
        next = page.next.filter(|_| versions.is_empty() || !ends_with_another);
    }
    Ok(Some(versions).filter(|versions| !versions.is_empty()))
}

/// Lists one key's versions in SeaweedFS, where any number of longer keys can lie between its null
/// version and the others. A version can appear twice.
async fn versions_in_seaweedfs(
    job: &Job<'_>,
    remote: &Remote,
    key: &str,
) -> ImportResult<Vec<Listed>> {
    let with_null = list_versions(job, remote, key, &Cursor::default()).await?;
    let Some(after_null) = &with_null.next else { return Ok(with_null.into_versions_of(key)) };
    let others = list_versions(job, remote, &versions_prefix(key), &Cursor::default()).await?;
    let is_cut = others.next.iter().chain([after_null]).any(|next| next.key_marker() == key);
    let mut versions = others.into_versions_of(key);
    if !is_cut {
        versions.extend(with_null.into_versions_of(key));
        return Ok(versions);
    }
    // SeaweedFS can continue a key only under the key itself as the prefix.
    while let Some(last) = versions.last() {
        let page = list_versions(job, remote, key, &Cursor::after(last)).await?;
        let is_last =
            page.next.is_none() || page.versions.iter().any(|it| follows_versions(key, &it.key));
        let mut more = page.into_versions_of(key);
        if is_last {
            versions.append(&mut more);
            return Ok(versions);
        }
        more.retain(|version| version.version_id != NULL_VERSION);
        if more.is_empty() {
            break;
        }
        versions.append(&mut more);
        check_count(key, &versions)?;
    }
    Err(ImportFailure::Refused(UNLISTABLE.to_owned()))
}

async fn is_served(job: &Job<'_>, remote: &Remote, key: &str) -> ImportResult<bool> {
    let request = || Request::object(Method::GET, job.source_path(key), None);
    job.retry(async |_| match remote.send(request()).await {
        Ok(_) => Ok(true),
        Err(error) if error.is_absence() => Ok(false),
        Err(error) => Err(error.into()),
    })
    .await
}

async fn list_versions(
    job: &Job<'_>,
    remote: &Remote,
    prefix: &str,
    cursor: &Cursor,
) -> ImportResult<Page> {
    let list = async |_| Ok(remote.list_versions(job.source_bucket, prefix, cursor).await?);
    let page = job.retry(list).await?;
    // SeaweedFS lists `a` under `a.`, because its versions are in `a.versions`.
    if !remote.is_seaweedfs() {
        check_prefix(&page.versions, prefix)?;
    }
    Ok(page)
}

fn check_prefix(listed: &[Listed], prefix: &str) -> ImportResult<()> {
    if listed.iter().any(|version| !version.key.starts_with(prefix)) {
        return Err(RemoteError::invalid_response("a listed key lacks the prefix").into());
    }
    Ok(())
}

fn check_count(key: &str, versions: &[Listed]) -> ImportResult<()> {
    if versions.len() > MAX_VERSIONS_PER_KEY {
        return Err(ImportFailure::Refused(format!(
            "the key {key:?} has more than {MAX_VERSIONS_PER_KEY} versions: delete some in the source"
        )));
    }
    Ok(())
}

/// Checks that the source's access key may read tags and locks, because a GET silently omits those
/// that its caller may not read.
async fn check_permissions(job: &Job<'_>, remote: &Remote, version: &Listed) -> ImportResult<()> {
    let has_locks = object_lock::is_enabled(&buckets::find(job.store(), job.bucket).await?);
    let names: &[&str] =
        if has_locks { &["tagging", "retention", "legal-hold"] } else { &["tagging"] };
    for name in names {
        let version_id = job.listings.id_to_request(&version.version_id);
        let request = Request::object(Method::GET, job.source_path(&version.key), version_id);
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
