//! Deletes the needles that an upload has written in vain: those of its failed attempts, and all if it
//! fails or is cancelled.

use std::{collections::HashSet, time::Duration};

use dulse_shared::{id::Fid, wire::Code};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::client::{Client, Leftover};
use crate::error::{ClientError, ErrorKind};

const CONCURRENCY: usize = 4;
/// The timeout for the deletes. Giving up is safe, because a leftover only wastes space.
const DELETE_LIMIT: Duration = Duration::from_secs(10);
/// The timeout for the deletes of an upload that has few, and whose caller is waiting.
pub(super) const BRIEF_LIMIT: Duration = Duration::from_millis(250);
/// The maximum number of leftovers that a client remembers.
const MAX_QUEUED: usize = 100_000;

/// The needles that an upload may have written. On drop, which includes cancellation, those that remain
/// are queued for [`Client::delete_leftovers`].
pub(super) struct Written<'a> {
    client: &'a Client,
    needles: Mutex<Vec<Leftover>>,
}

impl Drop for Written<'_> {
    fn drop(&mut self) {
        let needles = self.needles.get_mut();
        if !needles.is_empty() {
            let mut queued = self.client.leftovers().lock();
            queued.append(needles);
            queued.truncate(MAX_QUEUED);
        }
    }
}

impl<'a> Written<'a> {
    pub(super) fn new(client: &'a Client) -> Self {
        Self { client, needles: Mutex::default() }
    }

    /// Must be called before the write, because a cancelled one may still succeed.
    pub(super) fn note(&self, fid: Fid, is_manifest: bool) {
        self.needles.lock().push(Leftover { fid, is_manifest });
    }

    pub(super) fn forget(&self, fid: Fid) {
        self.needles.lock().retain(|needle| needle.fid != fid);
    }

    /// Keeps the needles of the stored file.
    pub(super) fn keep(&self, stored: impl Iterator<Item = Fid>) {
        let stored: HashSet<Fid> = stored.collect();
        self.needles.lock().retain(|needle| !stored.contains(&needle.fid));
    }

    /// Deletes what it can within `limit`, or else within the default.
    pub(super) async fn delete(&self, limit: Option<Duration>) {
        let needles = self.needles.lock().clone();
        if needles.is_empty() {
            return;
        }
        let (manifests, chunks): (Vec<_>, _) = needles.into_iter().partition(|it| it.is_manifest);
        let delete = |Leftover { fid, .. }| async move {
            let deleted = self.client.delete_needle(fid, "?cm=false").await;
            if deleted.as_ref().err().is_none_or(is_final) {
                self.forget(fid);
            }
        };
        let deletes = async {
            stream::iter(manifests).for_each_concurrent(CONCURRENCY, delete).await;
            stream::iter(chunks).for_each_concurrent(CONCURRENCY, delete).await;
        };
        drop(timeout(limit.unwrap_or(DELETE_LIMIT), deletes).await);
    }
}

/// Whether another attempt to delete a leftover would be pointless. After a wrong cookie, the needle is a
/// stranger's.
fn is_final(error: &ClientError) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied)
        || error.code() == Some(Code::CookieMismatch)
}

impl Client {
    /// Deletes the needles of failed or cancelled uploads. Returns the fids that could not be deleted,
    /// which the next call retries. An abandoned manifest is not among them, because [`Self::delete`] would
    /// delete the chunks that it shares with the stored file.
    pub async fn delete_leftovers(&self) -> Vec<Fid> {
        let needles = Mutex::new(std::mem::take(&mut *self.leftovers().lock()));
        let written = Written { client: self, needles };
        written.delete(None).await;
        let left = written.needles.lock();
        left.iter().filter(|needle| !needle.is_manifest).map(|needle| needle.fid).collect()
    }
}
