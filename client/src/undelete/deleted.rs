//! The listing of deleted files: the last version of each.

use std::{collections::BTreeSet, io};

use super::search::Searcher;
use crate::{
    error::ClientError,
    files::client::Client,
    listing::{ListOptions, ListedFile, conclude},
    time_range::{TimeRange, now, stamp_before, time_of},
};

/// The files that an undelete can bring back.
pub struct DeletedListing {
    files: Vec<ListedFile>,
    doubts: Vec<String>,
}

impl Client {
    /// Lists up to two million deleted files. It needs the cluster ports.
    pub async fn list_deleted(&self, options: &ListOptions) -> Result<DeletedListing, ClientError> {
        let range = TimeRange::new(options.since, options.until)?;
        let searcher = Searcher::new(self, options.collection.as_ref(), &options.observer).await?;
        let findings = searcher.in_range(range).await?;
        let chunks = findings.chunks();
        let mut files = Vec::new();
        for (fid, history) in &findings.histories {
            if let Some(last) = history
                .last_ended()
                .filter(|last| range.contains(last.ended) && !last.is_overwritten)
                && history.live().is_none()
                && !chunks.contains(fid)
                && last.version.needle.chunk_of.is_none()
                && searcher.is_in_scope(fid.volume)
            {
                let collection = &searcher.volumes[&fid.volume].collection;
                let file = ListedFile::new(collection, last.version.needle.clone());
                files.push(ListedFile { deleted: Some(time_of(last.ended)), ..file });
            }
        }
        // Nothing is promised of the files that were deleted before --keep-deleted.
        let kept_since =
            findings.keep_deleted.map(|age| stamp_before(now(), age)).unwrap_or_default();
        let all = BTreeSet::new();
        let mut doubts = searcher.doubts_since(&findings, range.since.max(kept_since), &all);
        if options.since.or(options.until).is_some() {
            doubts.extend(searcher.doubts_about_times(&findings, &all).await);
        }
        Ok(DeletedListing { files, doubts })
    }
}

impl DeletedListing {
    /// Visits the files. If others may have been missed, it then fails with [`ClientError::Incomplete`].
    pub fn for_each(
        self,
        visit: impl FnMut(ListedFile) -> io::Result<()>,
    ) -> Result<(), ClientError> {
        conclude(self.files.into_iter().try_for_each(visit), &self.doubts)
    }
}
