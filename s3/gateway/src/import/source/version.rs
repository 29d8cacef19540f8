//! Reading one of a source's versions.

use std::ops::Range;

use dulse_s3_minio::Version;
use dulse_s3_store::remote::{
    description::{Description, part_count},
    listing::Listed,
};
use futures_util::TryStreamExt;
use http::Method;

use super::{
    directory,
    found::{ByteStream, History, OpenedVersion},
    online::OnlineVersion,
    store::Source,
};
use crate::{
    api::foreign::check_metadata,
    import::{
        failure::{ImportFailure, ImportResult},
        job::Job,
        report::Subject,
    },
};

pub(in crate::import) enum SourceVersion<'a> {
    Online(OnlineVersion<'a>),
    Directory(&'a Job<'a>, &'a Listed, &'a Version),
}

impl<'a> SourceVersion<'a> {
    pub(in crate::import) fn new(job: &'a Job<'a>, history: &'a History, index: usize) -> Self {
        let listed = &history.listed[index];
        match job.source {
            Source::Online(remote) => Self::Online(OnlineVersion { job, remote, listed }),
            Source::Directory(..) => Self::Directory(job, listed, &history.records[index]),
        }
    }

    pub(in crate::import) fn listed(&self) -> &Listed {
        match self {
            Self::Online(OnlineVersion { listed, .. }) | Self::Directory(_, listed, _) => listed,
        }
    }

    /// Opens the version for reading, and fails if the source has replaced or deleted it since the
    /// listing. Pass HEAD as `method` if the body will not be read.
    pub(in crate::import) async fn open(&self, method: Method) -> ImportResult<OpenedVersion> {
        match self {
            Self::Online(version) => {
                let opened = version.open(method).await?;
                check_metadata(&opened.found.metadata).map_err(ImportFailure::Refused)?;
                Ok(opened)
            }
            Self::Directory(job, listed, record) => {
                let subject = Subject::Version(&listed.key, &listed.version_id);
                directory::open(record, |omission| job.warn(subject, omission))
            }
        }
    }

    /// The sizes of the parts that the version's ETag was computed from. `None` if the source does
    /// not report them.
    pub(in crate::import) async fn part_sizes(
        &self,
        found: &Description,
    ) -> ImportResult<Option<Vec<u64>>> {
        match (self, part_count(&found.etag)) {
            (_, None | Some(0)) => Ok(None),
            (_, Some(1)) => Ok(Some(vec![found.size])),
            (Self::Online(version), Some(count)) => version.part_sizes(found, count).await,
            (Self::Directory(.., record), Some(count)) => {
                let sizes = record.content.as_ref().map(|content| content.part_sizes());
                Ok(sizes.filter(|sizes| sizes.len() == count as usize))
            }
        }
    }

    pub(in crate::import) async fn read(
        &self,
        found: &Description,
        range: &Range<u64>,
    ) -> ImportResult<ByteStream> {
        match self {
            Self::Online(version) => version.read(found, range).await,
            Self::Directory(.., record) => Ok(directory::read(record, range.clone())),
        }
    }

    /// Reads a version in MinIO's directory to its end, to verify its block checksums. Does nothing
    /// for a running store, which verifies its own.
    pub(in crate::import) async fn verify_blocks(&self) -> ImportResult<()> {
        if let Self::Directory(.., record) = self {
            let mut blocks = directory::read(record, 0..record.size());
            while blocks.try_next().await?.is_some() {}
        }
        Ok(())
    }

    pub(in crate::import) fn report_lock(&self, unknown_lock: Option<String>) {
        if let (Self::Online(OnlineVersion { job, listed, .. }), Some(header)) =
            (self, unknown_lock)
        {
            let subject = Subject::Version(&listed.key, &listed.version_id);
            job.differ(
                subject,
                format!("its lock {header} is not copied: set a legal hold instead"),
            );
        }
    }

    pub(in crate::import) async fn report_acl(&self) -> ImportResult<()> {
        match self {
            Self::Online(version) if version.job.source_has_acls => version.report_acl().await,
            Self::Online(_) | Self::Directory(..) => Ok(()),
        }
    }
}
