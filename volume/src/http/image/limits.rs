//! The limits on images, and how the process's memory limit lowers them.

use dulse_shared::memory::MemoryLimit;

use crate::io::gunzip::core_count;

/// The limit on a source, which leaves room for the sensors that are sold as 64 megapixels.
pub(super) const MAX_SOURCE_MEGAPIXELS: u64 = 70;
const MAX_SOURCE_BYTES: u64 = 64 << 20;
/// The share of the process's memory limit that each decoded megapixel requires. A worker holds
/// about two copies of 4 MB per megapixel, and so uses half of the limit.
const LIMIT_BYTES_PER_MEGAPIXEL: u64 = 16 << 20;

/// One worker for each core, as far as the memory limit allows images of the largest size.
pub(super) fn workers() -> usize {
    ((megapixels_in_memory() / MAX_SOURCE_MEGAPIXELS) as usize).clamp(1, core_count())
}

fn megapixels_in_memory() -> u64 {
    MemoryLimit::of_process().bytes() / LIMIT_BYTES_PER_MEGAPIXEL
}

/// The limit on the pixels that one worker decodes.
pub(super) fn max_decoded_megapixels() -> u64 {
    megapixels_in_memory().min(MAX_SOURCE_MEGAPIXELS)
}

pub(super) fn max_source_bytes() -> usize {
    (MemoryLimit::of_process().bytes() / 4).min(MAX_SOURCE_BYTES) as usize
}
