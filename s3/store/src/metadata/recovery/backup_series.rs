//! Numbers the runs of each backup directory, so that a rollback of the catalog is detected.
//!
//! A rebuild starts a new range of run numbers, whose upper 32 bits are the run generation.
//! Otherwise an older copy of a directory could count up to the run number of a copy whose catalog
//! was lost.

use dulse_catalog::Catalog;
use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    metadata::{
        codec::{RowValue, Stored},
        keys::Table,
        transaction::Transaction,
        walk::Walk,
    },
};

const RUNS_PER_GENERATION: u64 = 1 << 32;
/// The separator between the series and the run generation, in the row key of a run generation that
/// has ended.
const ENDED: char = '-';

/// The row of a backup directory, which holds the number of its latest run.
#[derive(Serialize, Deserialize)]
struct Series {
    run: u64,
}

impl RowValue for Series {}

fn ended_key(series_key: &str, run: u64) -> String {
    format!("{series_key}{ENDED}{}", run / RUNS_PER_GENERATION)
}

/// Allocates the next run number of a backup series. Returns `None` if the catalog does not descend
/// from the one that `previous_run` exported.
pub async fn next_run(
    catalog: &dyn Catalog,
    series: u64,
    previous_run: u64,
) -> Result<Option<u64>> {
    let key = Table::BackupSeries.key(format_args!("{series:016x}"));
    let mut txn = Transaction::new(catalog);
    loop {
        let latest = txn.get::<Series>(key.clone()).await?.map_or(0, |row| row.value.run);
        let ended = txn.get::<Series>(ended_key(&key, previous_run)).await?;
        if ended.map_or(latest, |ended| ended.value.run) < previous_run {
            return Ok(None);
        }
        let run = latest.saturating_add(1);
        txn.writes.put(key.clone(), &Series { run })?;
        if txn.commit().await? {
            return Ok(Some(run));
        }
    }
}

/// Starts a new range of run numbers for every backup series, as a rebuild must.
pub async fn begin_generation(catalog: &dyn Catalog) -> Result<()> {
    let mut all = Walk::new(catalog, Table::BackupSeries.prefix());
    while let Some((key, _)) = all.next_row().await? {
        let mut txn = Transaction::new(catalog);
        while !key.contains(ENDED)
            && let Some(Stored { key, value, .. }) = txn.get::<Series>(key.to_string()).await?
        {
            let run = (value.run / RUNS_PER_GENERATION + 1).saturating_mul(RUNS_PER_GENERATION);
            txn.writes.put(ended_key(&key, value.run), &value)?;
            txn.writes.put(key, &Series { run })?;
            if txn.commit().await? {
                break;
            }
        }
    }
    Ok(())
}
