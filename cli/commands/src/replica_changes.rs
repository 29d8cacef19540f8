//! `dulse volume repair`, and the other commands that change replicas.

use std::{fmt::Write, time::Duration};

use dulse_client::{
    admin::copies_work::Comparison, error::ClientError, files::client::Client, retry::poll_progress,
};
use dulse_shared::{
    eprintln,
    id::VolumeId,
    shell::ShellCommand,
    wire::{ChangeCluster, ChangeCopies, Condition, CopiesChanged},
};

use super::{Outcome, say, table::add_table};

/// The polling interval for long-running operations.
const PAUSE: Duration = Duration::from_secs(1);
/// The number of polls after which a changed message is printed, although no volume has finished.
const POLLS_PER_LINE: u32 = 5;

/// Runs an admin operation on replicas, volumes or servers, and prints its progress and result.
pub async fn change_copies(client: &Client, change: &ChangeCopies) -> Result<Outcome, ClientError> {
    let mut told = (String::new(), 0);
    let mut polls = 0;
    let mut progress = client.change_copies(change).await?;
    while progress.left > 0 {
        polls += 1;
        if progress.done != told.0 && (progress.left != told.1 || polls >= POLLS_PER_LINE) {
            progress.done.lines().for_each(|line| eprintln!("{line}"));
            told = (progress.done, progress.left);
            polls = 0;
        }
        progress = poll_progress(PAUSE, || client.progress_of(change)).await?;
    }
    print_result(&progress)
}

/// Like [`change_copies`], for a change of the cluster's servers or its replication.
pub async fn change_cluster(
    client: &Client,
    change: &ChangeCluster,
) -> Result<Outcome, ClientError> {
    print_result(&client.change_cluster(change).await?)
}

fn print_result(result: &CopiesChanged) -> Result<Outcome, ClientError> {
    say::report(&result.done)?;
    if result.is_asked {
        eprintln!("nothing was changed: pass --yes to confirm");
    }
    Ok(Outcome::of(!result.is_asked))
}

/// Prints the differences between a volume's replicas. With `from`, instead keeps that server's
/// replica and rebuilds the others.
pub async fn repair(
    client: &Client,
    volume: VolumeId,
    from: Option<String>,
    may_lose: bool,
) -> Result<Outcome, ClientError> {
    if let Some(server) = from {
        return change_copies(client, &ChangeCopies::GoOnWith { volume, server, may_lose }).await;
    }
    let found = client.compare_copies(volume).await?;
    say::report(render(volume, &found).trim())?;
    let is_sound = found.copies.iter().all(|(_, condition, _)| condition.takes_deletes());
    Ok(Outcome::of(is_sound && found.different.is_empty() && !found.copies.is_empty()))
}

fn render(volume: VolumeId, found: &Comparison) -> String {
    let row = |(url, condition, needles): &(String, Condition, u64)| {
        [url.clone(), condition.word().replace('_', " "), needles.to_string()]
    };
    let mut text = String::new();
    add_table(&mut text, ["REPLICA", "STATE", "NEEDLES"], found.copies.iter().map(row).collect());
    for (key, sizes) in &found.different {
        let copies = found.copies.iter().zip(sizes).map(|((url, ..), size)| match size {
            Some(size) => format!("{size} bytes on {url}"),
            None => format!("missing on {url}"),
        });
        // Writing into a String cannot fail.
        let _ = writeln!(text, "{volume},{key}…: {}", copies.collect::<Vec<_>>().join(", "));
    }
    let last = match (found.copies.len(), found.different.len()) {
        (0, _) => format!("no volume server has a replica of volume {volume}"),
        (_, 0) => "all replicas have the same needle keys and sizes".to_owned(),
        (_, listed) => {
            let count = found.more + listed as u64;
            let differ = if count == 1 { "needle differs" } else { "needles differ" };
            format!(
                "{count} {differ}; to keep one replica and rebuild the others, run: {}",
                ShellCommand::new("dulse volume repair")
                    .arg(volume.to_string())
                    .flag("--from HOST:PORT")
            )
        }
    };
    text + &last
}
