//! The action that erasure-codes one volume: its preview, start and progress.

use dulse_master_core::{
    cluster::Cluster,
    coding::{
        coding_status,
        conversion::{change_coding, plan},
    },
};
use dulse_shared::{
    id::VolumeId,
    wire::{ChangeCoding, Code, CodingStage, ErasureCode, Problem},
};

use super::request::{ActionOutcome, State, Ticket};

pub(super) fn preview(
    cluster: &Cluster,
    volume: VolumeId,
    code: Option<ErasureCode>,
) -> Result<String, Problem> {
    let refusal =
        |why: &str| Problem::new(Code::Conflict, format!("cannot encode volume {volume}: {why}"));
    let planned = plan(cluster, volume, ChangeCoding::Encode { volume, code })?;
    let coding = planned.map_err(|why| refusal(&why))?.coding;
    let generation = coding.as_ref().and_then(|coding| coding.generations.last());
    let generation = generation.ok_or_else(|| refusal("no code fits"))?;
    let holders: Vec<String> = cluster.read(|_, topology| {
        generation.holders.iter().map(|holder| topology.name_of(*holder)).collect()
    });
    let mut message = format!(
        "Volume {volume} will be erasure-coded as {}, with shards on {}. It will serve reads and \
         deletes, and refuse uploads.",
        generation.code,
        holders.join(", ")
    );
    if generation.code.parity_shards() == 1 {
        message += "\nWith one parity shard, a second failure before the repair loses the volume.";
    }
    Ok(message)
}

pub(super) async fn start(
    cluster: &Cluster,
    volume: VolumeId,
    code: Option<ErasureCode>,
) -> Result<ActionOutcome, Problem> {
    change_coding(cluster, ChangeCoding::Encode { volume, code }).await?;
    let status = coding_status(cluster);
    let begun = status.volumes.iter().find(|coded| coded.id == volume);
    let code = code.or(begun.map(|coded| coded.code));
    let ticket = Some(Ticket { code, ..Ticket::default() });
    Ok(ActionOutcome { ticket, ..progress(cluster, volume, code) })
}

/// Reports the progress of encoding volume `id` with `code`. If the volume no longer has that code,
/// the encoding was abandoned and the action has failed.
pub(super) fn progress(
    cluster: &Cluster,
    id: VolumeId,
    code: Option<ErasureCode>,
) -> ActionOutcome {
    let status = coding_status(cluster);
    let failure = status.failures.iter().find(|it| it.volume == id).map(|it| &*it.error);
    let volume = status.volumes.iter().find(|volume| {
        volume.id == id && Some(volume.code) == code && volume.stage != CodingStage::Decoding
    });
    let Some(volume) = volume else {
        let reason = failure.unwrap_or("the encoding was interrupted or cancelled");
        return ActionOutcome::new(State::Failed, format!("cannot encode volume {id}: {reason}"));
    };
    let is_coded = volume.stage == CodingStage::Coded;
    if is_coded && volume.log_replicas >= volume.wanted_log_replicas {
        return ActionOutcome::new(
            State::Done,
            format!("volume {id} is erasure-coded as {}", volume.code),
        );
    }
    let step = match (failure, volume.progress) {
        (Some(failure), _) => format!("{failure}; retrying"),
        (None, Some(job)) => job.task.to_string(),
        (None, None) if is_coded => "copying its stub to more servers".to_owned(),
        (None, None) => volume.stage.words().to_owned(),
    };
    let left = volume.progress.map_or(0, |job| job.total_bytes.saturating_sub(job.done_bytes));
    ActionOutcome::running(format!("volume {id}: {step}"), left)
}
