//! Waits for scrubs and vacuums, and prints their results.

use dulse_client::{
    admin::volume_work::{VolumeWork, Work, WorkProgress},
    error::ClientError,
};
use dulse_shared::{
    eprintln,
    process::{Exit, failed, progress_bar::Bar},
};
use serde_json::json;

use crate::{output::say, runtime::succeed_if};

/// Polls until the jobs finish, and shows a progress bar meanwhile.
async fn watch<W: VolumeWork>(work: &Work<W>) -> Result<WorkProgress<W>, ClientError> {
    let mut bar = None;
    let show = |progress: &WorkProgress<W>| {
        bar.get_or_insert_with(|| Bar::new(W::WORD, Some(progress.total_bytes)))
            .advance(progress.done_bytes);
    };
    let done = work.wait(show).await;
    bar.iter().for_each(Bar::clear);
    done
}

/// Waits for the jobs and prints the result. Fails if a volume fails `is_well` or a
/// replica was skipped.
pub(super) async fn report<W: VolumeWork>(
    work: &Work<W>,
    json: bool,
    is_well: impl Fn(&W) -> bool,
    render: impl Fn(&WorkProgress<W>) -> String,
) -> Result<(), Exit> {
    let done = watch(work).await.map_err(failed)?;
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
    succeed_if(is_well && omissions.is_empty())
}
