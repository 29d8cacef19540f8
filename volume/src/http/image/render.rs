//! Decodes, crops, scales and encodes one image. Blocking.
//!
//! Sizes are checked against the header before any pixel is decoded. The result has the format of the source
//! and none of its metadata, so the EXIF orientation is applied to the pixels.

use std::io::Cursor;

use bytes::Bytes;
use dulse_shared::{
    memory::MemoryLimit,
    wire::{Code, Problem},
};
use image::{
    DynamicImage, ImageDecoder, ImageError, ImageFormat, ImageReader, ImageResult, Limits,
    codecs::{gif::GifEncoder, jpeg::JpegEncoder, png::PngEncoder, webp::WebPEncoder},
    imageops::FilterType,
    metadata::Orientation::{Rotate90, Rotate90FlipH, Rotate270, Rotate270FlipH},
};

use super::transform::{Plan, Size, Transform, invalid};

const MAX_SOURCE_MEGAPIXELS: u64 = 50;
/// The share of the process's memory limit that each decoded megapixel requires. A worker holds at
/// most two copies of 4 MB per megapixel, and so uses half of the limit.
const LIMIT_BYTES_PER_MEGAPIXEL: u64 = 16 << 20;
const MAX_WORKERS: u64 = 2;
/// The memory that the Lanczos filter needs per pixel of its buffer, which has the source's width
/// and the result's height.
const FILTER_BYTES_PER_PIXEL: u64 = 16;
/// The smallest side to which the box filter reduces an image, so that its 32-bit sums cannot
/// overflow.
const MIN_BOX_SIDE: u32 = 64;
/// The GIF encoder's speed, from 1 to 30. Its default of 1 would train the palette on every pixel.
const GIF_SPEED: i32 = 20;

/// How many images of the largest size the memory limit allows at a time.
pub(super) fn workers() -> usize {
    (megapixels_in_memory() / MAX_SOURCE_MEGAPIXELS).clamp(1, MAX_WORKERS) as usize
}

fn megapixels_in_memory() -> u64 {
    MemoryLimit::of_process().bytes() / LIMIT_BYTES_PER_MEGAPIXEL
}

fn max_source_megapixels() -> u64 {
    megapixels_in_memory().min(MAX_SOURCE_MEGAPIXELS)
}

/// The size of the largest allowed source when decoded, at four bytes per pixel.
fn max_decoded_bytes() -> u64 {
    max_source_megapixels() * 4_000_000
}

pub(super) fn render(source: Bytes, transform: Transform) -> Result<Bytes, Problem> {
    let format = image::guess_format(&source).ok().filter(ImageFormat::reading_enabled);
    let format = format.ok_or_else(|| {
        invalid("cannot resize or crop: the file is not a JPEG, PNG, GIF or WebP image")
    })?;
    let Some((mut image, Plan { region, result })) = decode(&source, format, transform)? else {
        return Ok(source);
    };
    drop(source);
    if region.size != (Size { width: image.width(), height: image.height() }) {
        image = image.crop_imm(region.x, region.y, region.size.width, region.size.height);
    }
    if result != region.size {
        image = scale(image, result);
    }
    encode(&image, format).map_err(problem)
}

/// Decodes the image as upright 8-bit RGB or RGBA, and plans its transformation. `None` if the
/// transformation would change nothing.
fn decode(
    source: &[u8],
    format: ImageFormat,
    transform: Transform,
) -> Result<Option<(DynamicImage, Plan)>, Problem> {
    let mut limits = Limits::default();
    limits.max_alloc = Some(max_decoded_bytes());
    let mut reader = ImageReader::with_format(Cursor::new(source), format);
    reader.limits(limits.clone());
    let mut decoder = reader.into_decoder().map_err(problem)?;
    let orientation = decoder.orientation().map_err(problem)?;
    let size = match (orientation, decoder.dimensions()) {
        (_, (0, _) | (_, 0)) => return Err(invalid("cannot resize or crop: the image is empty")),
        (Rotate90 | Rotate270 | Rotate90FlipH | Rotate270FlipH, (height, width))
        | (_, (width, height)) => Size { width, height },
    };
    size.check("the stored image", max_source_megapixels())?;
    let Some(plan) = transform.plan(size)? else { return Ok(None) };
    plan.result.check("the requested image", max_source_megapixels())?;
    limits.reserve(decoder.total_bytes()).map_err(problem)?;
    let image = DynamicImage::from_decoder(decoder).map_err(problem)?;
    let mut image: DynamicImage =
        if image.has_alpha() { image.into_rgba8().into() } else { image.into_rgb8().into() };
    image.apply_orientation(orientation);
    Ok(Some((image, plan)))
}

fn scale(mut image: DynamicImage, Size { width, height }: Size) -> DynamicImage {
    // Premultiply by alpha, or the colour of transparent pixels would bleed into their neighbours.
    map_colours(&mut image, |colour, alpha| (colour * alpha + 127) / 255);
    // The cheap box filter does most of a large reduction.
    let box_width = (2 * width).max(MIN_BOX_SIDE);
    let box_height = (2 * height).max(MIN_BOX_SIDE);
    if image.width() >= 2 * box_width && image.height() >= 2 * box_height {
        image = image.thumbnail_exact(box_width, box_height);
    }
    let filter_bytes = u64::from(image.width()) * u64::from(height) * FILTER_BYTES_PER_PIXEL;
    image = if filter_bytes <= max_decoded_bytes() {
        image.resize_exact(width, height, FilterType::Lanczos3)
    } else {
        image.thumbnail_exact(width, height)
    };
    map_colours(&mut image, |colour, alpha| (colour * 255 + alpha / 2) / alpha.max(1));
    image
}

/// Replaces each colour channel with `map(colour, alpha)`. Does nothing if the image has no alpha
/// channel.
fn map_colours(image: &mut DynamicImage, map: impl Fn(u32, u32) -> u32) {
    for pixel in image.as_mut_rgba8().into_iter().flat_map(|image| image.pixels_mut()) {
        let [colours @ .., alpha] = &mut pixel.0;
        for colour in colours {
            *colour = u8::try_from(map((*colour).into(), (*alpha).into())).unwrap_or(u8::MAX);
        }
    }
}

fn encode(image: &DynamicImage, format: ImageFormat) -> ImageResult<Bytes> {
    let mut output = Vec::new();
    match format {
        ImageFormat::Jpeg => image.write_with_encoder(JpegEncoder::new(&mut output)),
        ImageFormat::Gif => {
            image.write_with_encoder(GifEncoder::new_with_speed(&mut output, GIF_SPEED))
        }
        ImageFormat::WebP => image.write_with_encoder(WebPEncoder::new_lossless(&mut output)),
        _ => image.write_with_encoder(PngEncoder::new(&mut output)),
    }?;
    Ok(output.into())
}

fn problem(error: ImageError) -> Problem {
    let code =
        if matches!(error, ImageError::Limits(_)) { Code::TooLarge } else { Code::BadRequest };
    Problem::new(code, format!("cannot resize or crop the image: {error}"))
}
