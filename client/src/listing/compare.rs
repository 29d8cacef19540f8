//! The steps of a comparison with an application's list.

use std::{io, path::Path, time::Duration};

use dulse_shared::id::{Collection, Ts};

use super::{
    fetch::{Scope, Spooled, blocking, fetch_all, unknown_collection},
    files::conclude,
    join::{Counts, Difference, Join},
    scratch::Scratch,
    wanted::Wanted,
};
use crate::{
    admin::clocks::clock_differences, error::ClientError, event::Observer, files::client::Client,
    time_range::stamp_before,
};

/// The age from which an upload that nothing refers to counts as abandoned.
pub const DEFAULT_OLDER_THAN: Duration = Duration::from_secs(2 * 24 * 3_600);

#[derive(Clone, Debug)]
pub struct CompareOptions {
    /// The only collection in which to look for orphans.
    pub collection: Option<Collection>,
    /// How much older than the list an orphan must be.
    pub older_than: Duration,
    pub observer: Observer,
}

impl Default for CompareOptions {
    fn default() -> Self {
        Self { collection: None, older_than: DEFAULT_OLDER_THAN, observer: Observer::default() }
    }
}

/// A list and a listing, which wait in a temporary file.
pub struct FileComparison {
    spooled: Spooled,
    wanted: Wanted,
    collection: Option<Collection>,
    cutoff: Ts,
}

impl Client {
    /// Compares the cluster's files with the [list](crate::fid_list) of all the fids that an application
    /// uses. The path `-` is the standard input.
    pub async fn compare(
        &self,
        list: &Path,
        options: &CompareOptions,
    ) -> Result<FileComparison, ClientError> {
        let scratch = Scratch::create().map_err(ClientError::of_scratch)?;
        // The list comes first, so that each of its files is stored before its volume is read.
        let path = list.to_owned();
        let for_list = scratch.clone();
        let wanted = blocking(move || Wanted::read(&path, for_list)).await;
        let wanted = wanted
            .map_err(|source| ClientError::Source { name: list.display().to_string(), source })?;
        // A manifest in any collection may need a chunk in this one.
        let mut spooled = fetch_all(self, Scope::All, &scratch, &options.observer).await?;
        if let Some(collection) = &options.collection
            && !spooled.volumes.values().any(|volume| volume.collection == *collection)
        {
            return Err(unknown_collection(collection));
        }
        // The manifests of a lost volume may have chunks in others.
        let absent = wanted.fids.volumes().filter(|id| !spooled.volumes.contains_key(id));
        spooled.problems.extend(absent.map(|id| {
            format!("volume {id} does not exist: restore it, or remove its fids from the list")
        }));
        spooled.problems.extend(clock_differences(self, &self.health().await?.servers).await);
        let cutoff = stamp_before(wanted.time, options.older_than);
        Ok(FileComparison { spooled, wanted, collection: options.collection.clone(), cutoff })
    }
}

impl FileComparison {
    /// Visits the differences. It blocks on the temporary file.
    pub fn for_each(
        &self,
        visit: impl FnMut(Difference) -> io::Result<()>,
    ) -> Result<Counts, ClientError> {
        let Self { spooled, wanted, collection, cutoff } = self;
        let mut join = Join { spooled, wanted, cutoff: *cutoff, counts: Counts::default() };
        let mut collections = join.collections_used().map_err(ClientError::of_scratch)?;
        if let Some(only) = collection {
            collections.retain(|used| used == only);
            if collections.is_empty() && spooled.problems.is_empty() {
                return Err(ClientError::Invalid(format!(
                    "the list has no file of the collection {:?}",
                    only.as_str()
                )));
            }
        }
        conclude(join.run(&collections, visit), &[]).map(|()| join.counts)
    }

    /// Fails if the listing is incomplete or clocks are apart. No file then counts as an orphan.
    pub fn require_complete(&self) -> Result<(), ClientError> {
        if self.spooled.problems.is_empty() {
            return Ok(());
        }
        let consequence = "the listing is incomplete, so no orphan is printed";
        Err(ClientError::Incomplete { consequence, causes: self.spooled.problems.clone() })
    }
}
