//! Reads the local bucket's versions from the catalog, one whole key at a time.

use dulse_catalog::Item;
use dulse_s3_store::{
    error::Result,
    metadata::{
        codec,
        encryption::digests::listed_etag,
        keys::{self, ObjectPath, Table},
        object::{history::StoredVersion, objects},
        rows::Object,
        walk::Walk,
    },
    remote::listing::Listed,
};

use super::{
    failure::ImportResult,
    job::Job,
    plan::{Local, Plan},
};

pub(super) struct LocalKeys<'a> {
    job: &'a Job<'a>,
    tables: [Walk<'a>; 2],
}

impl<'a> LocalKeys<'a> {
    pub(super) fn new(job: &'a Job<'a>) -> Self {
        let tables = [Table::Objects, Table::Versions].map(|table| job.walk(table));
        Self { job, tables }
    }

    /// The next local key and its versions. `None` at the end, or if that key sorts after `last`.
    pub(super) async fn next_up_to(
        &mut self,
        last: Option<&str>,
    ) -> ImportResult<Option<(String, Vec<Local>)>> {
        let [objects, versions] = &mut self.tables;
        let heads = [next_key(self.job, objects).await?, next_key(self.job, versions).await?];
        let first = heads.into_iter().flatten().min();
        let Some(key) = first.filter(|key| last.is_none_or(|last| key.as_str() <= last)) else {
            return Ok(None);
        };
        let mut found = Vec::new();
        for table in &mut self.tables {
            while next_key(self.job, table).await?.as_ref() == Some(&key) {
                let row = table.next::<Object>().await?;
                found.extend(row.map(|row| summarize(self.job, &key, row.value)));
            }
        }
        Ok(Some((key, found)))
    }
}

async fn next_key(job: &Job<'_>, table: &mut Walk<'_>) -> ImportResult<Option<String>> {
    let peek = async |_| match table.peek().await? {
        Some(Item::Row(key, _)) => Ok(Some(ObjectPath::of_row(key).key.to_owned())),
        Some(Item::Prefix(_)) | None => Ok(None),
    };
    job.retry(peek).await
}

/// Reduces a local version to what pairing needs. An encrypted version's ETag is decrypted only for
/// a restore, because only a restore compares ETags.
fn summarize(job: &Job<'_>, key: &str, mut object: Object) -> Local {
    if job.options.restores() {
        object.etag = listed_etag(&job.store().keyring, job.path(key), &object);
    }
    object.into()
}

/// Reads the current list of a key's local versions from the catalog.
pub(super) async fn local_versions(job: &Job<'_>, key: &str) -> Result<Vec<Local>> {
    let current = codec::get::<Object>(job.store().catalog(), keys::object(job.path(key))).await?;
    let mut found = Vec::from_iter(current.map(|row| summarize(job, key, row.value)));
    let mut noncurrent = job.store().walk(keys::versions(job.path(key)));
    while let Some(row) = noncurrent.next::<Object>().await? {
        found.push(summarize(job, key, row.value));
    }
    Ok(found)
}

/// The catalog row of a local version. `None` if the version was deleted or replaced.
pub(super) async fn row_of(
    job: &Job<'_>,
    key: &str,
    local: &Local,
) -> Result<Option<StoredVersion>> {
    let is_meant = |object: &Object| object.stamp == local.stamp && object.origin == local.origin;
    objects::search(job.store(), job.path(key), local.stamp, &is_meant).await
}

/// How many of a key's listed versions an earlier import has copied. If the catalog does not tell,
/// they count as left out.
pub(super) async fn count_imported(job: &Job<'_>, listed: &[Listed]) -> usize {
    let Some(first) = listed.first() else { return 0 };
    let local = local_versions(job, &first.key).await.unwrap_or_default();
    Plan::new(listed, local).copies.iter().flatten().count()
}
