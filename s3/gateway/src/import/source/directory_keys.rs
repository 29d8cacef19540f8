//! The keys of a bucket in MinIO's directory, read in batches.

use std::{collections::VecDeque, path::PathBuf};

use dulse_s3_minio::{Drive, Entry, Version, Walk};
use dulse_s3_store::remote::listing::Listed;

use super::{
    directory::blocking,
    found::{History, STORAGE_CLASSES},
};
use crate::import::{failure::ImportResult, job::Job, report::Subject};

/// The number of versions that one call on the blocking pool reads.
const VERSIONS_PER_BATCH: usize = 250;

pub(in crate::import) struct DirectoryKeys<'a> {
    job: &'a Job<'a>,
    /// The directory walk. `None` once it has ended.
    walk: Option<Walk>,
    batch: VecDeque<Entry>,
    stray: Option<PathBuf>,
    has_storage_classes: bool,
}

impl<'a> DirectoryKeys<'a> {
    pub(super) fn new(job: &'a Job<'a>, drive: &Drive) -> Self {
        let walk = Some(drive.walk(job.bucket));
        Self { job, walk, batch: VecDeque::new(), stray: None, has_storage_classes: false }
    }

    pub(super) async fn next(&mut self) -> ImportResult<Option<(String, History)>> {
        while let Some(entry) = self.next_entry().await? {
            match entry {
                Entry::Key(key, Ok(records)) => {
                    let mut classes =
                        records.iter().filter_map(|it| it.header("x-amz-storage-class"));
                    self.has_storage_classes |= classes.any(|class| class != b"STANDARD");
                    let listed = listing(&key, &records);
                    return Ok(Some((key, History { listed, records })));
                }
                Entry::Key(key, Err(error)) => self.job.fail(Subject::Key(&key), error),
                Entry::Stray(path) => self.stray = Some(path),
            }
        }
        if self.has_storage_classes {
            self.job.warn(Subject::Bucket, STORAGE_CLASSES);
        }
        if let Some(path) = &self.stray {
            let text = format!("files that belong to no object are not copied, such as {path:?}");
            self.job.warn(Subject::Bucket, text);
        }
        Ok(None)
    }

    async fn next_entry(&mut self) -> ImportResult<Option<Entry>> {
        if let Some(walk) = self.walk.take_if(|_| self.batch.is_empty()) {
            (self.batch, self.walk) = blocking(|| Ok(next_batch(walk))).await?;
        }
        Ok(self.batch.pop_front())
    }
}

/// Reads the next batch of entries. Returns the walk too, unless it has ended.
fn next_batch(mut walk: Walk) -> (VecDeque<Entry>, Option<Walk>) {
    let mut batch = VecDeque::new();
    let mut versions = 0;
    while versions < VERSIONS_PER_BATCH {
        let Some(entry) = walk.next() else { return (batch, None) };
        versions += if let Entry::Key(_, Ok(records)) = &entry { records.len() } else { 1 };
        batch.push_back(entry);
    }
    (batch, Some(walk))
}

/// A key's versions exactly as MinIO's S3 API would list them, so that an online import and a
/// directory import can continue each other.
fn listing(key: &str, records: &[Version]) -> Vec<Listed> {
    let listed = |(record, position): (&Version, usize)| Listed {
        key: key.to_owned(),
        version_id: record.id.clone(),
        is_marker: record.content.is_none(),
        is_latest: position == records.len(),
        modified_ms: record.modified_ns / 1_000_000,
        size: record.size(),
        etag: String::from_utf8_lossy(record.header("etag").unwrap_or_default()).into_owned(),
    };
    records.iter().zip(1..).map(listed).collect()
}
