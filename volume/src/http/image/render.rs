//! Decodes, crops, scales and encodes one image. Blocking.
//!
//! Sizes are checked against the header before any pixel is decoded. The result keeps the source's
//! colour profile and none of its other metadata, so the EXIF orientation is applied to the pixels.

use std::error::Error;

use bytes::Bytes;
use dulse_shared::wire::Problem;
use fast_image_resize::{
    MulDiv, PixelTrait, ResizeAlg, ResizeOptions, Resizer,
    images::TypedImage,
    pixels::{U8x3, U8x4},
};
use image::{DynamicImage, ImageFormat, RgbImage, RgbaImage, metadata::Orientation};

use super::{
    decode::{Decoded, Opened, undecodable},
    encode::encode,
    limits::{MAX_SOURCE_MEGAPIXELS, max_decoded_megapixels},
    metadata,
    transform::{Plan, Size, Transform, invalid},
};

pub(super) fn render(source: Bytes, transform: Transform) -> Result<Bytes, Problem> {
    let format = image::guess_format(&source).ok().filter(ImageFormat::reading_enabled);
    let format = format.ok_or_else(|| {
        invalid("cannot resize or crop: the file is not a JPEG, PNG, GIF or WebP image")
    })?;
    let mut opened = Opened::new(&source, format)?;
    let orientation = opened.orientation;
    if opened.size.pixels() == 0 {
        return Err(invalid("cannot resize or crop: the image is empty"));
    }
    opened.size.check("the stored image", MAX_SOURCE_MEGAPIXELS)?;
    let upright = opened.size.turned(orientation);
    let plan = transform.plan(upright)?;
    if plan.keeps(upright)
        && transform.keeps_encoding(format)
        && orientation == Orientation::NoTransforms
        && let Some(stripped) = metadata::strip(source.clone(), format)
    {
        return Ok(stripped);
    }
    plan.result.check("the requested image", max_decoded_megapixels())?;
    let plan = plan.as_stored(upright, orientation);
    let profile = opened.profile.take();
    let mut image = scale(opened.decode(plan.factor())?, plan).map_err(undecodable)?;
    image.apply_orientation(orientation);
    let result_format = transform.format(format);
    let result = encode(image, result_format, transform.quality(), profile);
    let result = Bytes::from(result.map_err(undecodable)?);
    if (format, result_format) != (ImageFormat::Png, ImageFormat::Png) {
        return Ok(result);
    }
    Ok(metadata::with_png_colours(result.clone(), source).unwrap_or(result))
}

fn scale(decoded: Decoded, Plan { region, result }: Plan) -> Result<DynamicImage, Box<dyn Error>> {
    let Decoded { mut image, factor } = decoded;
    let [left, top, width, height] = [region.x, region.y, region.size.width, region.size.height]
        .map(|it| f64::from(it) * factor);
    // Crop first, or the filter would mix in pixels from outside the region.
    let covered = Size {
        width: (left.fract() + width).ceil() as u32,
        height: (top.fract() + height).ceil() as u32,
    };
    if (covered.width, covered.height) != (image.width(), image.height()) {
        image = image.crop_imm(left as u32, top as u32, covered.width, covered.height);
    }
    if covered == result {
        return Ok(image);
    }
    let options = ResizeOptions::new().crop(left.fract(), top.fract(), width, height);
    let options = options.resize_alg(algorithm(covered, result)).use_alpha(false);
    let has_alpha = image.has_alpha();
    let pixels = image.into_bytes();
    let Size { width, height } = result;
    let scaled = if has_alpha {
        let pixels = resize::<U8x4>(pixels, covered, result, &options)?;
        RgbaImage::from_raw(width, height, pixels).map(DynamicImage::from)
    } else {
        let pixels = resize::<U8x3>(pixels, covered, result, &options)?;
        RgbImage::from_raw(width, height, pixels).map(DynamicImage::from)
    };
    Ok(scaled.ok_or("the resized image has the wrong size")?)
}

/// Lanczos, unless its buffer is too large. That has one side of each image, and so exceeds both
/// if a long strip is stretched the other way.
fn algorithm(source: Size, result: Size) -> ResizeAlg {
    let buffers = [Size { width: source.width, ..result }, Size { width: result.width, ..source }];
    let fits = buffers.iter().all(|size| size.pixels() <= max_decoded_megapixels() * 1_000_000);
    if fits { ResizeAlg::default() } else { ResizeAlg::Nearest }
}

fn resize<P: PixelTrait>(
    mut pixels: Vec<u8>,
    size: Size,
    result: Size,
    options: &ResizeOptions,
) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut output = vec![0; result.pixels() as usize * size_of::<P>()];
    let mut source = TypedImage::<P>::from_buffer(size.width, size.height, &mut pixels)?;
    let mut target = TypedImage::<P>::from_buffer(result.width, result.height, &mut output)?;
    let alpha = MulDiv::new();
    let has_alpha = alpha.is_supported(P::pixel_type());
    // Premultiply by alpha, or the colour of transparent pixels would bleed into their neighbours.
    // The resizer would do so in a copy.
    if has_alpha {
        alpha.multiply_alpha_inplace_typed(&mut source)?;
    }
    Resizer::new().resize_typed(&source, &mut target, options)?;
    if has_alpha {
        alpha.divide_alpha_inplace_typed(&mut target)?;
    }
    Ok(output)
}
