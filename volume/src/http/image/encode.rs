//! Encodes 8-bit RGB or RGBA pixels, with no metadata but their colour profile. Blocking.

use std::error::Error;

use image::{
    DynamicImage, ImageEncoder, ImageFormat, Rgb, RgbImage,
    codecs::{
        gif::GifEncoder,
        png::{CompressionType, FilterType, PngEncoder},
    },
};
use img_parts::{ImageICC, webp::WebP};
use jpeg_encoder::ChromaSubsamplingMethod;
use webp::PixelLayout;

/// The GIF encoder's speed, from 1 to 30. Its default of 1 would train the palette on every pixel.
const GIF_SPEED: i32 = 20;

type Encoded = Result<Vec<u8>, Box<dyn Error>>;

/// Encodes `image`. `quality` applies to the lossy formats.
pub(super) fn encode(
    image: DynamicImage,
    format: ImageFormat,
    quality: u8,
    profile: Option<Vec<u8>>,
) -> Encoded {
    match format {
        ImageFormat::Jpeg => jpeg(&on_white(image), quality, profile),
        ImageFormat::WebP => webp(&image, quality, profile),
        ImageFormat::Gif => gif(image),
        _ => png(&image, profile),
    }
}

fn jpeg(image: &RgbImage, quality: u8, profile: Option<Vec<u8>>) -> Encoded {
    let mut output = Vec::new();
    let mut encoder = jpeg_encoder::Encoder::new(&mut output, quality);
    encoder.set_chroma_subsampling_method(ChromaSubsamplingMethod::Average);
    if let Some(profile) = profile {
        encoder.add_icc_profile(&profile)?;
    }
    let width = image.width().try_into()?;
    let height = image.height().try_into()?;
    encoder.encode(image, width, height, jpeg_encoder::ColorType::Rgb)?;
    Ok(output)
}

/// Puts a transparent image on a white background.
fn on_white(image: DynamicImage) -> RgbImage {
    let DynamicImage::ImageRgba8(image) = image else { return image.into_rgb8() };
    RgbImage::from_fn(image.width(), image.height(), |x, y| {
        let [colours @ .., alpha] = image[(x, y)].0.map(u32::from);
        Rgb(colours.map(|colour| (255 - (255 - colour) * alpha / 255) as u8))
    })
}

/// Encodes with libwebp, because `image-webp` leaves a green edge on a lossy image with an odd side.
fn webp(image: &DynamicImage, quality: u8, profile: Option<Vec<u8>>) -> Encoded {
    let layout = if image.has_alpha() { PixelLayout::Rgba } else { PixelLayout::Rgb };
    let encoder = webp::Encoder::new(image.as_bytes(), layout, image.width(), image.height());
    let encoded = encoder.encode_simple(false, quality.into());
    let encoded = encoded.map_err(|error| format!("the WebP encoder failed: {error:?}"))?;
    let mut output = WebP::from_bytes(encoded.to_vec().into())?;
    output.set_icc_profile(profile.map(Into::into));
    Ok(output.encoder().bytes().into())
}

fn gif(mut image: DynamicImage) -> Encoded {
    // A GIF's pixel is transparent or opaque. The encoder would make even the faintest one opaque.
    for pixel in image.as_mut_rgba8().into_iter().flat_map(|image| image.pixels_mut()) {
        pixel.0 = if pixel[3] < 128 { [0; 4] } else { [pixel[0], pixel[1], pixel[2], u8::MAX] };
    }
    let mut output = Vec::new();
    image.write_with_encoder(GifEncoder::new_with_speed(&mut output, GIF_SPEED))?;
    Ok(output)
}

fn png(image: &DynamicImage, profile: Option<Vec<u8>>) -> Encoded {
    let mut output = Vec::new();
    let mut encoder =
        PngEncoder::new_with_quality(&mut output, CompressionType::Fast, FilterType::Adaptive);
    if let Some(profile) = profile {
        encoder.set_icc_profile(profile)?;
    }
    image.write_with_encoder(encoder)?;
    Ok(output)
}
