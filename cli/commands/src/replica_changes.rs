//! Asks the masters for a change of replicas, volumes or servers, and prints its progress and result.

use std::time::Duration;

use dulse_client::{files::client::Client, retry::poll_progress};
use dulse_shared::{
    eprintln,
    process::{Exit, failed},
    wire::{ChangeCluster, ChangeCopies, CopiesChanged},
};

use crate::{output::say, runtime::succeed_if};

/// The polling interval for long-running operations.
const PAUSE: Duration = Duration::from_secs(1);
/// The number of polls after which a changed message is printed, although no volume has finished.
const POLLS_PER_LINE: u32 = 5;

/// Runs an admin operation on replicas, volumes or servers, and prints its progress and result.
pub(crate) async fn change_copies(client: &Client, change: &ChangeCopies) -> Result<(), Exit> {
    let mut told = (String::new(), 0);
    let mut polls = 0;
    let mut progress = client.change_copies(change).await.map_err(failed)?;
    while progress.left > 0 {
        polls += 1;
        if progress.done != told.0 && (progress.left != told.1 || polls >= POLLS_PER_LINE) {
            progress.done.lines().for_each(|line| eprintln!("{line}"));
            told = (progress.done, progress.left);
            polls = 0;
        }
        progress = poll_progress(PAUSE, || client.progress_of(change)).await.map_err(failed)?;
    }
    print_result(&progress)
}

/// Like [`change_copies`], for a change of the cluster's servers or its replication.
pub(crate) async fn change_cluster(client: &Client, change: &ChangeCluster) -> Result<(), Exit> {
    print_result(&client.change_cluster(change).await.map_err(failed)?)
}

fn print_result(result: &CopiesChanged) -> Result<(), Exit> {
    say::report(&result.done)?;
    if result.is_asked {
        eprintln!("nothing was changed: pass --yes to confirm");
    }
    succeed_if(!result.is_asked)
}
