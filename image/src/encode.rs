//! Encodes pixels of 8 bits for each channel, with no metadata but their colour space. Blocking.

use dulse_shared::wire::Problem;
use image::{
    DynamicImage, ImageEncoder, ImageFormat, Rgb, RgbImage,
    codecs::{
        gif::GifEncoder,
        png::{CompressionType, FilterType, PngEncoder},
    },
};
use img_parts::{
    ImageICC,
    png::{Png, PngChunk},
    webp::WebP,
};
use jpeg_encoder::{ChromaSubsamplingMethod, ColorType};
use webp::{PixelLayout, WebPEncodingError};

use crate::{
    decode::{problem, undecodable},
    limits::out_of_memory,
};

/// The GIF encoder's speed, from 1 to 30. Its default of 1 would train the palette on every pixel.
const GIF_SPEED: i32 = 20;
/// The pixels up to which a flat PNG gets the slowest compression.
const MAX_BEST_PNG_PIXELS: u64 = 4_000_000;

type Encoded = Result<Vec<u8>, Problem>;

/// What a result says about its colour space. Without any, that is sRGB.
#[derive(Default)]
pub(crate) struct ColourTags {
    /// An ICC profile of RGB pixels.
    pub(crate) profile: Option<Vec<u8>>,
    /// The colour chunks of a PNG, which only another PNG can keep.
    pub(crate) png_chunks: Vec<PngChunk>,
}

/// Encodes `image`. `quality` applies to the lossy formats.
pub(crate) fn encode(
    image: DynamicImage,
    format: ImageFormat,
    quality: u8,
    tags: ColourTags,
) -> Encoded {
    match format {
        ImageFormat::Jpeg => jpeg(image, quality, tags.profile),
        ImageFormat::WebP => webp(image, quality, tags.profile),
        ImageFormat::Gif => gif(image),
        _ => png(&image, tags),
    }
}

fn jpeg(image: DynamicImage, quality: u8, profile: Option<Vec<u8>>) -> Encoded {
    let mut output = Vec::new();
    let mut encoder = jpeg_encoder::Encoder::new(&mut output, quality);
    encoder.set_chroma_subsampling_method(ChromaSubsamplingMethod::Average);
    if let Some(profile) = profile {
        encoder.add_icc_profile(&profile).map_err(undecodable)?;
    }
    let width = image.width().try_into().map_err(undecodable)?;
    let height = image.height().try_into().map_err(undecodable)?;
    let encoded = match image {
        DynamicImage::ImageLuma8(grey) => encoder.encode(&grey, width, height, ColorType::Luma),
        image => encoder.encode(&on_white(image), width, height, ColorType::Rgb),
    };
    encoded.map_err(undecodable)?;
    Ok(output)
}

/// Puts a transparent image on a white background.
fn on_white(image: DynamicImage) -> RgbImage {
    if !image.has_alpha() {
        return image.into_rgb8();
    }
    let image = image.into_rgba8();
    RgbImage::from_fn(image.width(), image.height(), |x, y| {
        let [colours @ .., alpha] = image[(x, y)].0.map(u32::from);
        Rgb(colours.map(|colour| (255 - (255 - colour) * alpha / 255) as u8))
    })
}

/// Encodes with libwebp, because `image-webp` leaves a green edge on a lossy image with an odd side.
fn webp(image: DynamicImage, quality: u8, profile: Option<Vec<u8>>) -> Encoded {
    let width = image.width();
    let height = image.height();
    let (pixels, layout) = if image.has_alpha() {
        (image.into_rgba8().into_raw(), PixelLayout::Rgba)
    } else {
        (image.into_rgb8().into_raw(), PixelLayout::Rgb)
    };
    let encoder = webp::Encoder::new(&pixels, layout, width, height);
    let encoded = encoder.encode_simple(false, quality.into()).map_err(webp_problem)?;
    let mut output = WebP::from_bytes(encoded.to_vec().into()).map_err(undecodable)?;
    output.set_icc_profile(profile.map(Into::into));
    Ok(output.encoder().bytes().into())
}

fn webp_problem(error: WebPEncodingError) -> Problem {
    match error {
        // A null parameter is libwebp's copy of the pixels, which it could not allocate.
        WebPEncodingError::VP8_ENC_ERROR_NULL_PARAMETER
        | WebPEncodingError::VP8_ENC_ERROR_OUT_OF_MEMORY
        | WebPEncodingError::VP8_ENC_ERROR_BITSTREAM_OUT_OF_MEMORY
        | WebPEncodingError::VP8_ENC_ERROR_BAD_WRITE => out_of_memory(),
        error => undecodable(format_args!("the WebP encoder failed: {error:?}")),
    }
}

fn gif(mut image: DynamicImage) -> Encoded {
    // A GIF's pixel is transparent or opaque. The encoder would make even the faintest one opaque.
    for pixel in image.as_mut_rgba8().into_iter().flat_map(|image| image.pixels_mut()) {
        pixel.0 = if pixel[3] < 128 { [0; 4] } else { [pixel[0], pixel[1], pixel[2], u8::MAX] };
    }
    let mut output = Vec::new();
    image
        .write_with_encoder(GifEncoder::new_with_speed(&mut output, GIF_SPEED))
        .map_err(problem)?;
    Ok(output)
}

fn png(image: &DynamicImage, tags: ColourTags) -> Encoded {
    let mut output = Vec::new();
    let pixels = u64::from(image.width()) * u64::from(image.height());
    let (compression, filter) = match (is_flat(image), pixels) {
        // Only this level of zlib-rs finds repeats of a single pixel, which saves an eighth.
        (true, ..=MAX_BEST_PNG_PIXELS) => (CompressionType::Level(9), FilterType::NoFilter),
        (true, _) => (CompressionType::Level(6), FilterType::NoFilter),
        (false, _) => (CompressionType::Level(6), FilterType::Adaptive),
    };
    let mut encoder = PngEncoder::new_with_quality(&mut output, compression, filter);
    if let Some(profile) = tags.profile {
        encoder.set_icc_profile(profile).map_err(undecodable)?;
    }
    image.write_with_encoder(encoder).map_err(problem)?;
    if tags.png_chunks.is_empty() {
        return Ok(output);
    }
    let mut png = Png::from_bytes(output.into()).map_err(undecodable)?;
    // The colour chunks follow the header.
    png.chunks_mut().splice(1..1, tags.png_chunks);
    Ok(png.encoder().bytes().into())
}

/// Whether a third of the pixels repeat their neighbour, as in a screenshot or a chart. A PNG filter
/// makes those a sixth larger, whereas it makes a photo a quarter smaller.
fn is_flat(image: &DynamicImage) -> bool {
    let pixels = image.as_bytes().chunks_exact(image.color().bytes_per_pixel().into());
    let count = pixels.len();
    let repeats = pixels.clone().zip(pixels.skip(1)).filter(|(left, right)| left == right);
    3 * repeats.count() >= count
}
