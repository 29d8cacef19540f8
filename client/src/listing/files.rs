//! The listing of live files.

use std::{collections::BTreeMap, io, time::SystemTime};

use dulse_shared::{
    form::{is_generic_type, type_of_extension},
    id::{Collection, Fid},
    wire::listing::ListedNeedle,
};

use super::{
    fetch::{Scope, Spooled, fetch_all},
    scratch::Scratch,
};
use crate::{
    error::ClientError,
    event::Observer,
    files::client::Client,
    time_range::{TimeRange, time_of},
};

/// Which files to list. The default is all.
#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    pub collection: Option<Collection>,
    /// The earliest time of the upload, or for deleted files of the delete.
    pub since: Option<SystemTime>,
    /// The first such time that is left out.
    pub until: Option<SystemTime>,
    pub observer: Observer,
}

#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ListedFile {
    pub fid: Fid,
    pub collection: Collection,
    /// The length as it was uploaded, with all chunks.
    pub size: u64,
    /// The time of the upload or undelete.
    pub written: SystemTime,
    pub deleted: Option<SystemTime>,
    pub name: String,
    /// The stored content type, or if that says nothing, the type of the name's extension, as in a
    /// download.
    pub mime: String,
    pub metadata: BTreeMap<String, String>,
    pub chunks: Vec<Fid>,
}

impl ListedFile {
    pub(crate) fn new(collection: &Collection, needle: ListedNeedle) -> Self {
        let ListedNeedle { fid, size, stamp, name, mime, metadata, chunks, .. } = needle;
        let collection = collection.clone();
        let mime = if is_generic_type(mime.as_bytes()) {
            type_of_extension(&name).unwrap_or(mime)
        } else {
            mime
        };
        Self {
            fid,
            collection,
            size,
            written: time_of(stamp),
            deleted: None,
            name,
            mime,
            metadata,
            chunks,
        }
    }
}

/// A listing that has arrived, and waits in a temporary file.
pub struct Listing {
    spooled: Spooled,
    range: TimeRange,
}

impl Client {
    /// Lists the files that are stored by fid. It needs the cluster ports, and about 100 bytes for each
    /// file in `TMPDIR`.
    pub async fn list(&self, options: &ListOptions) -> Result<Listing, ClientError> {
        let range = TimeRange::new(options.since, options.until)?;
        let scope = options.collection.as_ref().map_or(Scope::All, Scope::Collection);
        let scratch = Scratch::create().map_err(ClientError::of_scratch)?;
        Ok(Listing { spooled: fetch_all(self, scope, &scratch, &options.observer).await?, range })
    }
}

impl Listing {
    /// Visits the files in no particular order, and returns the number of leftovers: the chunks that
    /// belong to no file. It blocks on the temporary file. If anything could not be read, it fails with
    /// [`ClientError::Incomplete`] after it has visited the rest.
    pub fn for_each(
        &self,
        mut visit: impl FnMut(ListedFile) -> io::Result<()>,
    ) -> Result<u64, ClientError> {
        let mut leftovers = 0;
        let visited = self.spooled.volumes.keys().try_for_each(|id| {
            self.spooled.for_each_unreferenced(*id, |collection, needle| {
                if !self.range.contains(needle.stamp) {
                    return Ok(());
                }
                if needle.chunk_of.is_some() {
                    leftovers += 1;
                    return Ok(());
                }
                visit(ListedFile::new(collection, needle))
            })
        });
        conclude(visited, &self.spooled.problems).map(|()| leftovers)
    }
}

/// The result of a listing whose files were `visited`.
pub(crate) fn conclude(visited: io::Result<()>, problems: &[String]) -> Result<(), ClientError> {
    visited.map_err(|source| ClientError::Sink { name: "the listing".to_owned(), source })?;
    if problems.is_empty() {
        return Ok(());
    }
    Err(ClientError::Incomplete {
        consequence: "the listing is incomplete",
        causes: problems.to_vec(),
    })
}
