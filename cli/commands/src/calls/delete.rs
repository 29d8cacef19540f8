//! `dulse delete`: deletes needles and prints their fids.

use dulse_client::files::client::Client;
use dulse_shared::id::Fid;
use serde::Serialize;

use super::{Outcome, say};

#[derive(Serialize)]
struct Deleted {
    fid: Fid,
    size: u64,
}

/// Deletes needles sequentially and prints each deleted fid. A failure does not stop the remaining deletes.
pub async fn delete(client: &Client, fids: &[Fid], json: bool) -> Outcome {
    let mut is_complete = true;
    for fid in fids {
        let deleted = match client.delete(*fid).await {
            Ok(size) => say::result(json, &Deleted { fid: *fid, size }, &fid.to_string()),
            Err(error) => Err(error),
        };
        if let Err(error) = deleted {
            say::error(&error);
            is_complete = false;
        }
    }
    Outcome::of(is_complete)
}
