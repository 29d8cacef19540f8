//! Writes a shard on this server, copying the pages that its current holder has intact and
//! reconstructing the others. Repair, drain and balance all use this job.

use std::io;

use dulse_shared::wire::{CodingOrder, Epoch};

use super::{CodingService, jobs::Progress};
use crate::erasure::{BaseReader, MAX_LOST_PAGES, PAGE_BYTES, Trailer, find_descriptor};

pub(super) fn rebuild(
    service: &CodingService,
    order: &CodingOrder,
    number: u8,
    assigned_in: Epoch,
    progress: &Progress,
) -> io::Result<()> {
    let access = service.access();
    let runtime = access.runtime().clone();
    let descriptor =
        runtime.block_on(find_descriptor(&*access, order.volume, &order.generation))?;
    if usize::from(number) >= descriptor.code.total_shards() {
        return Err(io::Error::other(format!("the code has no shard {number}")));
    }
    let holders = order.generation.holders.as_slice().into();
    let base = BaseReader { descriptor: descriptor.clone(), holders, access };
    let total_bytes = descriptor.shard_pages() * PAGE_BYTES as u64;
    let mut file = service.shards.create(
        descriptor.shard_id(number.into()),
        &order.disk,
        total_bytes,
        None,
    )?;
    let mut lost_pages = Vec::new();
    for stripe in descriptor.stripes() {
        progress.note(stripe.start * PAGE_BYTES as u64, total_bytes)?;
        let pages = runtime.block_on(async {
            service.repair_rate.take((stripe.end - stripe.start) * PAGE_BYTES as u64).await;
            base.pages(number.into(), stripe).await
        })?;
        lost_pages.extend(pages.corrupt);
        if lost_pages.len() > MAX_LOST_PAGES {
            return Err(io::Error::other(format!(
                "more than {MAX_LOST_PAGES} pages are corrupt or unreachable in too many shards"
            )));
        }
        file.append(&pages.bytes)?;
    }
    file.append(&Trailer { descriptor, number, assigned_in, lost_pages }.encode()?)?;
    file.install()
}
