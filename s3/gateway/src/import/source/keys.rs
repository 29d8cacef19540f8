//! Iterates over the keys of a source's bucket, for both kinds of source.

use super::{
    directory_keys::DirectoryKeys,
    found::History,
    online_keys::{self, OnlineKeys},
    store::Source,
};
use crate::import::{failure::ImportResult, job::Job};

pub(in crate::import) enum SourceKeys<'a> {
    Online(OnlineKeys<'a>),
    Directory(DirectoryKeys<'a>),
}

impl<'a> SourceKeys<'a> {
    pub(in crate::import) fn new(job: &'a Job<'a>) -> Self {
        match job.source {
            Source::Online(remote) => Self::Online(OnlineKeys::new(job, remote)),
            Source::Directory(drive, _) => Self::Directory(DirectoryKeys::new(job, drive)),
        }
    }

    /// The next key and its versions. Keys usually ascend, but a running store may list some out of
    /// order.
    pub(in crate::import) async fn next(&mut self) -> ImportResult<Option<(String, History)>> {
        match self {
            Self::Online(keys) => keys.next().await,
            Self::Directory(keys) => keys.next().await,
        }
    }
}

/// The source's versions of an imported key that its listing has passed over. `None` if the key
/// must be left alone.
pub(in crate::import) async fn history_of_unlisted(
    job: &Job<'_>,
    key: &str,
) -> ImportResult<Option<History>> {
    match job.source {
        Source::Online(remote) => online_keys::history_of_unlisted(job, remote, key).await,
        Source::Directory(..) => Ok(Some(History::default())),
    }
}

/// Fails if the copy of a history would serve an object that the source does not.
pub(in crate::import) async fn check_current(
    job: &Job<'_>,
    key: &str,
    history: &History,
) -> ImportResult<()> {
    match job.source {
        Source::Online(remote) => online_keys::check_current(job, remote, key, history).await,
        Source::Directory(..) => Ok(()),
    }
}
