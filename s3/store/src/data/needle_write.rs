//! Writes one needle of an upload or a copy, to one volume after another until one stores it.

use std::time::Duration;

use dulse_shared::backoff::doubled;

use super::{
    fids::{NewNeedle, SizeClass},
    needles::NeedleBody,
    record::Record,
    storage::Storage,
};
use crate::error::{Error, Result};

/// The maximum number of needles in flight for one upload. One receives bytes while the others are
/// being synced.
pub(super) const CONCURRENT_PIECES: usize = 4;
/// The maximum number of volumes that are tried for one needle.
const MAX_ATTEMPTS: usize = 10;
/// The pause before a needle's second attempt. It doubles each time, to 2.6 s in total, because the
/// masters keep assigning a dead server's volumes until they notice.
const FIRST_PAUSE: Duration = Duration::from_millis(5);

/// Stores one needle, trying one volume after another, each with a new fid, for as long as
/// `next_body` can restart the body. `may_leave` says whether an attempt may be cancelled because
/// its disk has stalled.
pub(super) async fn store_needle(
    storage: &Storage,
    record: &Record,
    size: u64,
    next_body: impl Fn() -> Option<NeedleBody>,
    may_leave: impl Fn() -> bool + Sync,
) -> Result<NewNeedle> {
    let Storage { store, needles, fids, sizes, .. } = storage;
    let class = if size <= sizes.small_bytes { SizeClass::Small } else { SizeClass::Large };
    let mut failed = Vec::new();
    let mut body = next_body().ok_or_else(|| Error::internal("a needle's body was read twice"))?;
    loop {
        let mut needle = fids.take(store, &**needles, class, size).await?;
        let is_last = failed.len() + 1 == MAX_ATTEMPTS;
        let stored = tokio::select! {
            biased;
            stored = needles.put_body(needle.fid, record, body, size) => stored,
            error = needles.await_stalled_disk(needle.fid, &may_leave), if !is_last => {
                fids.avoid_stalled_disk(store.clock.boot());
                Err(error)
            }
        };
        let Err(error) = stored else {
            needle.mark_written(failed);
            return Ok(needle);
        };
        fids.avoid(&needle);
        body = next_body().filter(|_| !is_last).ok_or(error)?;
        fids.suspend_local_preference(store.clock.boot());
        needles.pause(doubled(FIRST_PAUSE, failed.len() as u32, Duration::MAX)).await;
        failed.push(needle);
    }
}
