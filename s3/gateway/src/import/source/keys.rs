//! Iterates over the keys of a source's bucket, for both kinds of source.

use dulse_s3_store::{
    metadata::rows::NULL_VERSION,
    remote::{listing::Listed, request::Request},
};
use http::Method;

use super::{
    directory_keys::DirectoryKeys,
    found::History,
    online_keys::{self, OnlineKeys},
    store::Source,
};
use crate::import::{
    failure::{ImportFailure, ImportResult},
    job::Job,
};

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

/// Adds the ETag of a null version that the listing has omitted, as that of an older SeaweedFS does.
/// Nothing else tells it from another upload of the same size within the same second.
pub(in crate::import) async fn complete_etag(
    job: &Job<'_>,
    history: &mut History,
) -> ImportResult<()> {
    let lacks_etag =
        |it: &&mut Listed| it.version_id == NULL_VERSION && !it.is_marker && it.etag.is_empty();
    let (Source::Online(remote), Some(version)) =
        (job.source, history.listed.iter_mut().find(lacks_etag))
    else {
        return Ok(());
    };
    let id = job.listings.id_to_request(NULL_VERSION);
    let request = || Request::object(Method::HEAD, job.source_path(&version.key), id);
    let head = async |_| remote.send(request()).await.map_err(ImportFailure::of_read);
    let response = job.retry(head).await?;
    response.header("etag").unwrap_or_default().trim_matches('"').clone_into(&mut version.etag);
    Ok(())
}
