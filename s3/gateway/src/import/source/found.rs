//! What both kinds of source report about a key and a version.

use bytes::Bytes;
use dulse_s3_minio::Version;
use dulse_s3_store::{
    metadata::{encryption::envelope::Sse, rows::Object},
    remote::{description::Description, listing::Listed},
};
use futures_util::stream::BoxStream;

use crate::import::failure::ImportResult;

pub(super) const STORAGE_CLASSES: &str = "storage classes are not copied";

/// The source's versions of one key, oldest first.
#[derive(Default)]
pub(in crate::import) struct History {
    pub(in crate::import) listed: Vec<Listed>,
    /// MinIO's stored record of each listed version. Empty unless the source is a directory.
    pub(super) records: Vec<Version>,
}

impl History {
    /// The index of the key's current version. `None` if the key is deleted.
    pub(in crate::import) fn current(&self) -> Option<usize> {
        self.listed.len().checked_sub(1).filter(|newest| !self.listed[*newest].is_marker)
    }
}

pub(in crate::import) type ByteStream = BoxStream<'static, ImportResult<Bytes>>;

pub(in crate::import) struct OpenedVersion {
    pub(in crate::import) found: Description,
    /// Whether the source has declined to tell the version's tags.
    pub(super) has_unknown_tags: bool,
    /// The version's encryption in the source.
    pub(in crate::import) sse: Option<Sse>,
    /// The header of a lock that is not copied.
    pub(in crate::import) unknown_lock: Option<String>,
    pub(in crate::import) body: ByteStream,
}

impl OpenedVersion {
    /// Prepares for a comparison with a copy: tags that are unknown count as equal to the copy's.
    pub(in crate::import) fn beside(mut self, copy: &Object) -> Self {
        if self.has_unknown_tags {
            self.found.metadata.tags.clone_from(&copy.metadata.tags);
        }
        self
    }
}
