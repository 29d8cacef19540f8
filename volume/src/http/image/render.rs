//! Decodes, crops, scales and encodes one image. Blocking.
//!
//! Sizes are checked against the header before any pixel is decoded. The result has the format of the source
//! and none of its metadata, so the EXIF orientation is applied to the pixels.

use std::io::Cursor;

use bytes::Bytes;
use dulse_shared::wire::{Code, Problem};
use image::{
    DynamicImage, ImageDecoder, ImageError, ImageFormat, ImageReader, ImageResult, Limits,
    codecs::{gif::GifEncoder, jpeg::JpegEncoder, png::PngEncoder, webp::WebPEncoder},
    imageops::FilterType,
    metadata::Orientation::{Rotate90, Rotate90FlipH, Rotate270, Rotate270FlipH},
};

use super::transform::{Plan, Size, Transform, invalid};

const MAX_SOURCE_MEGAPIXELS: u64 = 50;
/// The largest source at four bytes per pixel.
const MAX_DECODED_BYTES: u64 = MAX_SOURCE_MEGAPIXELS * 4_000_000;
/// The Lanczos filter needs 16 bytes for each pixel of source width times result height.
const MAX_FILTERED_PIXELS: u64 = MAX_DECODED_BYTES / 16;
/// The box filter sums in 32 bits, which this keeps from overflowing.
const MIN_BOX_SIDE: u32 = 64;
/// From 1 to 30. The default of 1 trains the palette on every pixel.
const GIF_SPEED: i32 = 20;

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

/// The upright image as 8-bit RGB or RGBA; `None` if there is nothing to change.
fn decode(
    source: &[u8],
    format: ImageFormat,
    transform: Transform,
) -> Result<Option<(DynamicImage, Plan)>, Problem> {
    let mut limits = Limits::default();
    limits.max_alloc = Some(MAX_DECODED_BYTES);
    let mut reader = ImageReader::with_format(Cursor::new(source), format);
    reader.limits(limits.clone());
    let mut decoder = reader.into_decoder().map_err(problem)?;
    let orientation = decoder.orientation().map_err(problem)?;
    let size = match (orientation, decoder.dimensions()) {
        (_, (0, _) | (_, 0)) => return Err(invalid("cannot resize or crop: the image is empty")),
        (Rotate90 | Rotate270 | Rotate90FlipH | Rotate270FlipH, (height, width))
        | (_, (width, height)) => Size { width, height },
    };
    size.check("the stored image", MAX_SOURCE_MEGAPIXELS)?;
    let Some(plan) = transform.plan(size)? else { return Ok(None) };
    limits.reserve(decoder.total_bytes()).map_err(problem)?;
    let image = DynamicImage::from_decoder(decoder).map_err(problem)?;
    let mut image: DynamicImage =
        if image.has_alpha() { image.into_rgba8().into() } else { image.into_rgb8().into() };
    image.apply_orientation(orientation);
    Ok(Some((image, plan)))
}

fn scale(mut image: DynamicImage, Size { width, height }: Size) -> DynamicImage {
    // Premultiplied, or the colour of transparent pixels would bleed into their neighbours.
    map_colours(&mut image, |colour, alpha| (colour * alpha + 127) / 255);
    // The cheap box filter does most of a large reduction.
    let (box_width, box_height) = ((2 * width).max(MIN_BOX_SIDE), (2 * height).max(MIN_BOX_SIDE));
    if image.width() >= 2 * box_width && image.height() >= 2 * box_height {
        image = image.thumbnail_exact(box_width, box_height);
    }
    image = match u64::from(image.width()) * u64::from(height) {
        ..=MAX_FILTERED_PIXELS => image.resize_exact(width, height, FilterType::Lanczos3),
        _ => image.thumbnail_exact(width, height),
    };
    map_colours(&mut image, |colour, alpha| (colour * 255 + alpha / 2) / alpha.max(1));
    image
}

/// Changes each colour channel by the alpha of its pixel, if the image has alpha.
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
