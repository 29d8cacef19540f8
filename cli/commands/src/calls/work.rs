//! Waits for scrubs and vacuums, and prints their results.

use std::time::Duration;

use dulse_client::{
    admin::volume_work::{VolumeWork, Work, WorkProgress},
    error::ClientError,
};
use dulse_shared::{eprintln, process::progress_bar::Bar};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{Outcome, say};

/// The polling interval is the time so far divided by this, so a command outlasts its jobs by about 4%.
const PAUSE_DIVISOR: u32 = 25;
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Polls until the jobs finish, and shows a progress bar meanwhile.
pub(super) async fn watch<W: VolumeWork>(work: &Work<W>) -> Result<WorkProgress<W>, ClientError> {
    let mut progress = work.progress().await?;
    let bar = Bar::new(W::WORD, Some(progress.total_bytes));
    let started = Instant::now();
    while !progress.is_complete {
        bar.advance(progress.done_bytes);
        sleep((started.elapsed() / PAUSE_DIVISOR).clamp(MIN_PAUSE, MAX_PAUSE)).await;
        progress = work.progress().await.inspect_err(|_| bar.clear())?;
    }
    bar.clear();
    Ok(progress)
}

/// Waits for the jobs and prints the result. Returns `Partial` if a volume fails `is_well` or a
/// replica was skipped.
pub(super) async fn report<W: VolumeWork>(
    work: &Work<W>,
    json: bool,
    is_well: impl Fn(&W) -> bool,
    render: impl Fn(&WorkProgress<W>) -> String,
) -> Result<Outcome, ClientError> {
    let done = watch(work).await?;
    let missing = work.missing();
    let is_well = done.servers.iter().flat_map(|server| &server.volumes).all(is_well);
    let mut text = render(&done);
    let omissions = work.omissions();
    for omission in &omissions {
        eprintln!("error: {omission}");
    }
    if !omissions.is_empty() {
        text += "; some replicas were skipped";
    }
    let value = json!({ W::OUTCOME: is_well, "servers": done.servers, "missing": missing });
    say::result(json, &value, &text)?;
    Ok(Outcome::of(is_well && omissions.is_empty()))
}
