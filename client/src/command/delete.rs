//! `dulse delete`: deletes needles and prints their fids.

use dulse_shared::id::Fid;
use serde::Serialize;

use super::{Outcome, say};
use crate::{error::ClientError, files::client::Client};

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
            Ok(size) => print(*fid, size, json),
            Err(error) => Err(error),
        };
        if let Err(error) = deleted {
            say::error(&error);
            is_complete = false;
        }
    }
    Outcome::of(is_complete)
}

fn print(fid: Fid, size: u64, json: bool) -> Result<(), ClientError> {
    if json {
        return say::json(&Deleted { fid, size });
    }
    say::data(&fid.to_string())
}
