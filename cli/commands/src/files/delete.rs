//! `dulse delete`: deletes needles and prints their fids.

use dulse_client::files::client::Client;
use dulse_shared::id::Fid;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::{Outcome, say};

/// The maximum number of concurrent deletes. Each spends most of its time waiting for a disk.
const CONCURRENCY: usize = 64;

#[derive(Serialize)]
struct Deleted {
    fid: Fid,
    size: u64,
}

/// Deletes needles concurrently, and prints the deleted fids in order. A failure does not stop the remaining deletes.
/// Once `interrupted`, it begins no further delete.
pub async fn delete(
    client: &Client,
    fids: &[Fid],
    json: bool,
    interrupted: &CancellationToken,
) -> Outcome {
    let mut is_complete = true;
    let delete = async |fid: &Fid| (*fid, client.delete(*fid).await);
    let fids = fids.iter().take_while(|_| !interrupted.is_cancelled());
    let mut outcomes = stream::iter(fids).map(delete).buffered(CONCURRENCY);
    while let Some((fid, outcome)) = outcomes.next().await {
        let deleted = match outcome {
            Ok(size) => say::result(json, &Deleted { fid, size }, &fid.to_string()),
            Err(error) => Err(error),
        };
        if let Err(error) = deleted {
            say::error(&error);
            is_complete = false;
        }
    }
    Outcome::of(is_complete)
}
