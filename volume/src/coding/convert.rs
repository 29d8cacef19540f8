//! Converts this server's replicas to match their configurations: switches them to the active shard
//! generation, or decodes them.

use std::{io, sync::Arc};

use dulse_shared::wire::{Coding, CodingTask, Conversion, Generation};

use super::{
    CodingService,
    jobs::{JobId, Progress},
};
use crate::{
    disk::{Stub, VolumeFile},
    engine::{
        base::{base_of, conversion_of, is_open_member, may_switch, stub_file},
        compact::{Output, convert},
        volume::Volume,
        wear::repair_sectors,
    },
    erasure::{BaseReader, ShardAccess, confirm_shards, find_descriptor, spare_shards},
};

/// The maximum number of concurrent conversions, because decoding writes a whole volume.
const MAX_RUNNING: usize = 4;

/// Starts the conversions that are due, as far as there is capacity.
pub(super) fn start_conversions(service: &CodingService, volumes: &[Arc<Volume>]) {
    let is_conversion = |job: &JobId| matches!(job.task, CodingTask::Switch | CodingTask::Decode);
    for volume in volumes {
        let config = volume.config();
        let Some(active) = config.coding.as_deref().and_then(Coding::active) else { continue };
        let file = stub_file(volume);
        let has_corrupt_rows =
            file.as_deref().and_then(VolumeFile::stub).is_some_and(Stub::has_corrupt_rows);
        let task = match conversion_of(volume) {
            Conversion::Switch(_) if may_switch(volume) => CodingTask::Switch,
            Conversion::Decode if is_open_member(volume) => CodingTask::Decode,
            _ if has_corrupt_rows => CodingTask::Switch,
            _ => continue,
        };
        if service.jobs.running(is_conversion) >= MAX_RUNNING {
            return;
        }
        let id = JobId { volume: volume.id(), generation: active.id, task };
        let inner = service.clone();
        let volume = volume.clone();
        let active = active.clone();
        service.jobs.start(id, move |progress| match conversion_of(&volume) {
            Conversion::Switch(_) => switch(&inner, &volume, &active),
            Conversion::Decode if task == CodingTask::Decode => decode(&volume, progress),
            _ => repair_rows(&volume),
        });
    }
}

fn switch(service: &CodingService, volume: &Arc<Volume>, active: &Generation) -> io::Result<()> {
    let access = service.access();
    let descriptor = access.runtime().block_on(async {
        if is_no_worse(&*access, volume, active).await {
            find_descriptor(&*access, volume.id(), active).await
        } else {
            confirm_shards(&*access, volume.id(), active).await
        }
    })?;
    let base = BaseReader { descriptor, holders: active.holders.as_slice().into(), access };
    convert(volume, Output::Stub(&base), &mut |_| true).map_err(io::Error::other)
}

/// Whether a stub loses no fault tolerance by switching to the `active` shard generation, even if
/// that lacks shards. This holds if the stub's own shard generation was retired, or has no more
/// spare shards. A dead server usually held a shard of both.
async fn is_no_worse(access: &dyn ShardAccess, volume: &Volume, active: &Generation) -> bool {
    let config = volume.config();
    let id = volume.id();
    let Some(base) = base_of(volume) else { return false };
    let Some(own) = config.coding.as_deref().and_then(|coding| coding.generation(base)) else {
        return true;
    };
    let (own, new) = tokio::join!(spare_shards(access, id, own), spare_shards(access, id, active));
    new >= own.max(0)
}

fn decode(volume: &Arc<Volume>, progress: &Progress) -> io::Result<()> {
    // The total counts the live data twice, because the copied data is read back from the disk.
    let mut done_bytes = 0;
    let total_bytes = volume.report().logical_bytes() + volume.report().live_bytes;
    let mut pace = |bytes| {
        done_bytes += bytes;
        progress.note(done_bytes, total_bytes).is_ok()
            && conversion_of(volume) == Conversion::Decode
    };
    convert(volume, Output::Decoded, &mut pace).map_err(io::Error::other)
}

fn repair_rows(volume: &Volume) -> io::Result<()> {
    let file = stub_file(volume);
    let stub = file.as_deref().and_then(VolumeFile::stub).filter(|stub| stub.has_corrupt_rows());
    let Some(stub) = stub else { return Ok(()) };
    repair_sectors(volume)?;
    stub.repair_rows()
}
