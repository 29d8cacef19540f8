//! Spools an upload of unknown length before it is stored, within limits on time, size and disk
//! space.

use std::{sync::Arc, time::Duration};

use dulse_s3_store::{auth::principals::Principal, data::spool::Spool, error::Error};
use futures_util::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::{
    body::RequestBody,
    payload::{Data, check_size},
};
use crate::api::errors::{S3Result, s3_error};

/// The spool space for signed uploads, and separately for anonymous ones. Enough for four uploads
/// of the maximum size.
const SHARE_BYTES: u64 = 20 << 30;
/// The number of bytes between admission checks, such as the quota, while an upload is spooled.
const ADMISSION_STEP_BYTES: u64 = 8 << 20;
/// The maximum time to receive a spooled upload, which is the same as for any other upload.
const TIME_LIMIT: Duration = Duration::from_secs(47 * 3_600);

/// The bytes in all spool files, counted separately for signed and anonymous uploads so that
/// anonymous clients cannot starve the others.
#[derive(Default)]
pub(crate) struct DiskBudget {
    signed: Arc<Mutex<u64>>,
    anonymous: Arc<Mutex<u64>>,
}

/// One upload's reservation of spool space, which is released on drop.
pub(crate) struct DiskCharge {
    used: Arc<Mutex<u64>>,
    bytes: u64,
}

impl DiskBudget {
    pub(crate) fn open(&self, caller: &Principal) -> DiskCharge {
        let used = if caller.access_key().is_some() { &self.signed } else { &self.anonymous };
        DiskCharge { used: used.clone(), bytes: 0 }
    }
}

impl DiskCharge {
    /// Grows the reservation to `bytes`, or fails with SlowDown. It never waits, because uploads
    /// that each hold part of the space would deadlock.
    fn grow_to(&mut self, bytes: u64) -> S3Result<()> {
        let mut used = self.used.lock();
        let total = *used - self.bytes + bytes;
        if total > SHARE_BYTES {
            return Err(s3_error!(
                SlowDown,
                "too many large uploads of unknown length are in progress: retry, or send \
                 Content-Length"
            ));
        }
        (*used, self.bytes) = (total, bytes);
        Ok(())
    }
}

impl Drop for DiskCharge {
    fn drop(&mut self) {
        *self.used.lock() -= self.bytes;
    }
}

/// Spools `data`, the content of `body`, and returns a stream of the same content with its size.
/// `admit` is called periodically with the size so far, and can reject the upload.
pub(crate) async fn receive<F: Future<Output = S3Result<()>>>(
    data: Data,
    body: RequestBody,
    spool: Spool,
    mut charge: DiskCharge,
    admit: impl Fn(u64) -> F,
) -> S3Result<(Data, u64)> {
    let late = |_| s3_error!(RequestTimeout, "the request body did not arrive within 47 hours");
    let filling = fill(data, spool, &mut charge, admit);
    let spool = timeout(TIME_LIMIT, filling).await.map_err(late)??;
    let size = spool.size();
    // The closure owns the charge for as long as the stream lives.
    let data = spool.into_stream().map_err(move |error| {
        let _charged = &charge;
        body.fail(error.into())
    });
    Ok((data.boxed(), size))
}

async fn fill<F: Future<Output = S3Result<()>>>(
    mut data: Data,
    mut spool: Spool,
    charge: &mut DiskCharge,
    admit: impl Fn(u64) -> F,
) -> S3Result<Spool> {
    let mut admitted = 0;
    while let Some(bytes) = data.next().await {
        let bytes = bytes.map_err(|cause| Error::IncompleteBody(cause.to_string()))?;
        let size = check_size(spool.size() + bytes.len() as u64)?;
        if size - admitted > ADMISSION_STEP_BYTES {
            admit(size).await?;
            admitted = size;
        }
        spool.append(&bytes).await?;
        charge.grow_to(spool.bytes_on_disk())?;
    }
    Ok(spool)
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    #[tokio::test]
    async fn an_upload_is_charged_for_its_file_until_it_is_dropped() {
        let budget = DiskBudget::default();
        let upload = |bytes: usize| {
            let data = stream::iter([Ok(vec![0; bytes].into())]).boxed();
            let body = RequestBody::new(().into());
            let charge = budget.open(&Principal::Anonymous);
            receive(data, body, Spool::new(None), charge, async |_| Ok(()))
        };
        let mut others = budget.open(&Principal::Anonymous);
        others.grow_to(SHARE_BYTES - (256 << 10)).unwrap();
        let first = upload(300_000).await.unwrap();
        assert_eq!(upload(300_000).await.err().unwrap().code().as_str(), "SlowDown");
        assert_eq!(upload(200_000).await.unwrap().1, 200_000);
        drop(first);
        assert_eq!(upload(300_000).await.unwrap().1, 300_000);
    }
}
