//! The limits on images, and how the process's memory limit lowers them.

use dulse_shared::{
    memory::{ImageWorkers, MemoryLimit},
    wire::{Code, Problem},
};
use image::ImageFormat;

use crate::transform::Size;

/// The limit on a source, which bounds the time to decode it.
const MAX_SOURCE_MEGAPIXELS: u64 = 250;
/// The limit on pixels in memory, which leaves room for the sensors that are sold as 64 megapixels.
const MAX_DECODED_MEGAPIXELS: u64 = 70;
const MAX_FILE_BYTES: u64 = 64 << 20;
/// The share of the process's memory limit that each decoded megapixel requires. A worker holds
/// about two copies of 4 MB per megapixel, and has half of the limit.
const LIMIT_BYTES_PER_MEGAPIXEL: u64 = 16 << 20;
pub(crate) const WORKER_CPU_SECS: u64 = 30;

pub(crate) fn worker_bytes() -> u64 {
    ImageWorkers::of_process().bytes_each
}

pub(crate) fn workers() -> usize {
    ImageWorkers::of_process().count
}

/// The limit on the pixels that a worker decodes, and on those of its result.
pub(crate) fn max_decoded_megapixels() -> u64 {
    (MemoryLimit::of_process().bytes() / LIMIT_BYTES_PER_MEGAPIXEL).min(MAX_DECODED_MEGAPIXELS)
}

/// The limit on the bytes of a source, and on those of a result.
pub(crate) fn max_file_bytes() -> u64 {
    (MemoryLimit::of_process().bytes() / 4).min(MAX_FILE_BYTES)
}

/// Checks the length of a source or a result, which `what` names.
pub(crate) fn check_bytes(what: &str, len: u64) -> Result<(), Problem> {
    if len <= max_file_bytes() {
        return Ok(());
    }
    let mebibytes = max_file_bytes() >> 20;
    Err(too_large(format!(
        "{what} is larger than {mebibytes} MiB, the limit for resizing and cropping"
    )))
}

pub(crate) fn check_source(size: Size) -> Result<(), Problem> {
    check_pixels("the stored image", size, MAX_SOURCE_MEGAPIXELS)
}

pub(crate) fn check_decoded(size: Size) -> Result<(), Problem> {
    check_pixels("the decoded image", size, max_decoded_megapixels()).map_err(|problem| {
        too_large(format!(
            "{problem} under this memory limit, and only a baseline JPEG is decoded at a smaller size"
        ))
    })
}

pub(crate) fn check_result(size: Size, format: ImageFormat) -> Result<(), Problem> {
    check_pixels("the requested image", size, max_decoded_megapixels())?;
    let (name, max_side) = match format {
        ImageFormat::WebP => ("WebP", 16_383),
        // Browsers decode with libjpeg, which stops short of the format's 65,535.
        ImageFormat::Jpeg => ("JPEG", 65_500),
        ImageFormat::Gif => ("GIF", 65_535),
        _ => return Ok(()),
    };
    if size.width.max(size.height) <= max_side {
        return Ok(());
    }
    Err(too_large(format!(
        "the requested image is {size}, but a {name} has at most {max_side} pixels per side"
    )))
}

fn check_pixels(what: &str, size: Size, max_megapixels: u64) -> Result<(), Problem> {
    if size.pixels() <= max_megapixels * 1_000_000 {
        return Ok(());
    }
    Err(too_large(format!(
        "{what} is {size}: the limit for resizing and cropping is {max_megapixels} megapixels"
    )))
}

pub(crate) fn out_of_memory() -> Problem {
    let mebibytes = worker_bytes() >> 20;
    too_large(format!("cannot resize or crop the image within {mebibytes} MiB of memory"))
}

pub(crate) fn out_of_time() -> Problem {
    too_large(format!("cannot resize or crop the image within {WORKER_CPU_SECS} s of CPU time"))
}

fn too_large(text: String) -> Problem {
    Problem::new(Code::TooLarge, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_may_have_as_many_pixels_as_a_decoded_image() {
        let height = max_decoded_megapixels() as u32 * 100;
        check_result(Size { width: 10_000, height }, ImageFormat::Jpeg).unwrap();
        let refusal = check_result(Size { width: 10_001, height }, ImageFormat::Jpeg).unwrap_err();
        assert_eq!(refusal.code, Code::TooLarge);
    }
}
