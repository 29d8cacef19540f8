//! Decodes, crops, scales and encodes one image. Blocking.
//!
//! Sizes are checked against the header before any pixel is decoded. The result keeps the source's
//! colours and none of its metadata, so the EXIF orientation is applied to the pixels.

use std::error::Error;

use bytes::Bytes;
use dulse_shared::wire::Problem;
use fast_image_resize::{
    MulDiv, PixelTrait, ResizeAlg, ResizeOptions, Resizer,
    images::TypedImage,
    pixels::{U8, U8x2, U8x3, U8x4},
};
use image::{ColorType, DynamicImage, ImageFormat, metadata::Orientation};

use crate::{
    colours::Colours,
    decode::{Decoded, Opened, from_bytes, undecodable},
    encode::encode,
    limits::{check_result, check_source, max_decoded_megapixels},
    metadata,
    transform::{Plan, Size, Transform, invalid},
};

/// An image as a request has asked for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rendered {
    pub media_type: String,
    pub data: Bytes,
}

pub(crate) fn render(source: Bytes, transform: Transform) -> Result<Rendered, Problem> {
    let format = image::guess_format(&source).ok().filter(ImageFormat::reading_enabled);
    let format = format.ok_or_else(|| {
        invalid("cannot resize or crop: the file is not a JPEG, PNG, GIF or WebP image")
    })?;
    let result_format = transform.format(format);
    let media_type = result_format.to_mime_type().to_owned();
    let mut opened = Opened::new(&source, format)?;
    let orientation = opened.orientation;
    if opened.size.pixels() == 0 {
        return Err(invalid("cannot resize or crop: the image is empty"));
    }
    check_source(opened.size)?;
    let upright = opened.size.turned(orientation);
    let plan = transform.plan(upright)?;
    if plan.keeps(upright)
        && transform.keeps_encoding(format)
        && orientation == Orientation::NoTransforms
        && let Some(data) = metadata::strip(source.clone(), format)
    {
        return Ok(Rendered { media_type, data });
    }
    check_result(plan.result, result_format)?;
    let plan = plan.as_stored(upright, orientation);
    let png_chunks = metadata::png_colour_chunks(source.clone());
    let colours = Colours::new(&mut opened, png_chunks, result_format);
    let decoded = opened.decode(colours.model, plan.factor())?;
    drop(source);
    let mut image = colours.convert(scale(decoded, plan)?)?;
    image.apply_orientation(orientation);
    let data = encode(image, result_format, transform.quality(), colours.tags)?.into();
    Ok(Rendered { media_type, data })
}

fn scale(decoded: Decoded, Plan { region, result }: Plan) -> Result<DynamicImage, Problem> {
    let Decoded { mut image, has_alpha, factor } = decoded;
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
    let colour = image.color();
    let resize = match colour {
        ColorType::L8 => resize::<U8>,
        ColorType::La8 => resize::<U8x2>,
        ColorType::Rgb8 => resize::<U8x3>,
        _ => resize::<U8x4>,
    };
    let pixels = resize(image.into_bytes(), has_alpha, covered, result, &options);
    from_bytes(colour, result, pixels.map_err(undecodable)?)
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
    has_alpha: bool,
    size: Size,
    result: Size,
    options: &ResizeOptions,
) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut output = vec![0; result.pixels() as usize * size_of::<P>()];
    let mut source = TypedImage::<P>::from_buffer(size.width, size.height, &mut pixels)?;
    let mut target = TypedImage::<P>::from_buffer(result.width, result.height, &mut output)?;
    let alpha = MulDiv::new();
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

#[cfg(test)]
mod tests;
