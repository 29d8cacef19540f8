//! The marker of an unfinished restore. While it exists the catalog is incomplete, so nothing may be
//! concluded from a missing row.

use dulse_shared::wire::{Code, Problem};

use crate::{error::Result, metadata::transaction::Transaction};

/// The key of the row that exists while a restore is unfinished.
pub const RESTORE_KEY: &str = "r";
pub const UNFINISHED: &str =
    "a restore is unfinished: wait for it, or run `dulse backup restore-cluster DIR` again";

pub async fn is_unfinished(txn: &mut Transaction<'_>) -> Result<bool> {
    let [marker] = txn.lookup([RESTORE_KEY.to_owned()]).await?;
    Ok(marker.row.is_some())
}

pub async fn require_finished(txn: &mut Transaction<'_>) -> Result<()> {
    if is_unfinished(txn).await? {
        Err(Problem::new(Code::NotReady, UNFINISHED).into())
    } else {
        Ok(())
    }
}
