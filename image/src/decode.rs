//! Reads an image's header, and then decodes it to 8 bits for each channel. Blocking.
//!
//! A JPEG is decoded at a fraction of its size if the result is small enough, which skips most of
//! the work.

use std::io::{Cursor, ErrorKind};

use dulse_shared::wire::Problem;
use image::{
    ColorType, DynamicImage, ImageBuffer, ImageDecoder, ImageError, ImageFormat, ImageReader,
    Limits, metadata::Orientation,
};
use zune_jpeg::{
    JpegDecoder,
    errors::DecodeErrors,
    zune_core::{
        bytestream::ZCursor,
        colorspace::ColorSpace,
        options::{DecoderOptions, JpegScale},
    },
};

use crate::{
    limits::{check_decoded, max_decoded_megapixels, out_of_memory},
    transform::{Size, invalid},
};

/// The scales at which a JPEG is decoded, with their factors, from the smallest.
const JPEG_SCALES: [(JpegScale, f64); 4] = [
    (JpegScale::Eighth, 0.125),
    (JpegScale::Quarter, 0.25),
    (JpegScale::ThreeEighths, 0.375),
    (JpegScale::Half, 0.5),
];
/// How much larger than the result a JPEG is decoded at least. The decoder's own reduction is less
/// sharp than the Lanczos filter that follows it.
const MIN_OVERSAMPLING: f64 = 1.1;

/// The channels of a pixel, apart from alpha.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ColourModel {
    Grey,
    Rgb,
    /// Four inks, which take the places of red, green, blue and alpha. 255 means no ink.
    Cmyk,
}

/// An image whose header has been read.
pub(crate) struct Opened<'a> {
    /// The size as it is stored, before the orientation is applied.
    pub(crate) size: Size,
    pub(crate) orientation: Orientation,
    pub(crate) model: ColourModel,
    pub(crate) has_alpha: bool,
    /// The ICC profile, not yet validated.
    pub(crate) profile: Option<Vec<u8>>,
    decoder: Decoder<'a>,
}

enum Decoder<'a> {
    Jpeg(Box<JpegDecoder<ZCursor<&'a [u8]>>>),
    Other(Box<dyn ImageDecoder + 'a>),
}

/// Decoded pixels, in the stored orientation.
pub(crate) struct Decoded {
    pub(crate) image: DynamicImage,
    pub(crate) has_alpha: bool,
    /// The decoded pixels per stored pixel, along each side.
    pub(crate) factor: f64,
}

impl<'a> Opened<'a> {
    pub(crate) fn new(source: &'a [u8], format: ImageFormat) -> Result<Self, Problem> {
        match format {
            ImageFormat::Jpeg => Self::jpeg(source),
            _ => Self::other(source, format).map_err(problem),
        }
    }

    fn jpeg(source: &'a [u8]) -> Result<Self, Problem> {
        let options = DecoderOptions::default()
            .set_strict_mode(false)
            .set_max_width(usize::MAX)
            .set_max_height(usize::MAX);
        let mut decoder = Box::new(JpegDecoder::new_with_options(ZCursor::new(source), options));
        decoder.decode_headers().map_err(jpeg_problem)?;
        let orientation = decoder.exif().and_then(|exif| Orientation::from_exif_chunk(exif));
        let model = match decoder.input_colorspace() {
            Some(ColorSpace::Luma) => ColourModel::Grey,
            Some(ColorSpace::CMYK | ColorSpace::YCCK) => ColourModel::Cmyk,
            _ => ColourModel::Rgb,
        };
        Ok(Self {
            size: size_of_jpeg(&decoder),
            model,
            has_alpha: false,
            orientation: orientation.unwrap_or(Orientation::NoTransforms),
            profile: decoder.icc_profile(),
            decoder: Decoder::Jpeg(decoder),
        })
    }

    fn other(source: &'a [u8], format: ImageFormat) -> Result<Self, ImageError> {
        let mut reader = ImageReader::with_format(Cursor::new(source), format);
        reader.limits(memory_limits());
        let mut decoder = reader.into_decoder()?;
        let (width, height) = decoder.dimensions();
        let colour = decoder.color_type();
        Ok(Self {
            size: Size { width, height },
            model: if colour.has_color() { ColourModel::Rgb } else { ColourModel::Grey },
            has_alpha: colour.has_alpha(),
            orientation: decoder.orientation()?,
            profile: decoder.icc_profile()?,
            decoder: Decoder::Other(Box::new(decoder)),
        })
    }

    /// Decodes the image for a result that scales its sides by at most `result_factor`. `model` is
    /// the image's own, or RGB.
    pub(crate) fn decode(self, model: ColourModel, result_factor: f64) -> Result<Decoded, Problem> {
        let decoder = match self.decoder {
            Decoder::Jpeg(mut decoder) => return decode_jpeg(&mut decoder, model, result_factor),
            Decoder::Other(decoder) => decoder,
        };
        check_decoded(self.size)?;
        memory_limits().reserve(decoder.total_bytes()).map_err(problem)?;
        let image = DynamicImage::from_decoder(decoder).map_err(problem)?;
        let image = match (model, self.has_alpha) {
            (ColourModel::Grey, false) => image.into_luma8().into(),
            (ColourModel::Grey, true) => image.into_luma_alpha8().into(),
            (_, false) => image.into_rgb8().into(),
            (_, true) => image.into_rgba8().into(),
        };
        Ok(Decoded { image, has_alpha: self.has_alpha, factor: 1.0 })
    }
}

fn decode_jpeg(
    decoder: &mut JpegDecoder<ZCursor<&[u8]>>,
    model: ColourModel,
    result_factor: f64,
) -> Result<Decoded, Problem> {
    // A progressive JPEG needs the memory of its full size, whatever the scale.
    if decoder.buffers_all_coefficients() != Some(false) {
        check_decoded(size_of_jpeg(decoder))?;
    }
    let is_scalable = decoder.info().is_some_and(|info| !info.sof.is_lossless());
    let suffices = |factor: f64| is_scalable && factor >= MIN_OVERSAMPLING * result_factor;
    let (scale, factor) = JPEG_SCALES.into_iter().find(|(_, factor)| suffices(*factor)).unzip();
    let (output, colour) = match model {
        ColourModel::Grey => (ColorSpace::Luma, ColorType::L8),
        ColourModel::Rgb => (ColorSpace::RGB, ColorType::Rgb8),
        ColourModel::Cmyk => (ColorSpace::CMYK, ColorType::Rgba8),
    };
    decoder.set_options(decoder.options().jpeg_set_scale(scale).jpeg_set_out_colorspace(output));
    let size = size_of_jpeg(decoder);
    check_decoded(size)?;
    let image = from_bytes(colour, size, decoder.decode().map_err(jpeg_problem)?)?;
    Ok(Decoded { image, has_alpha: false, factor: factor.unwrap_or(1.0) })
}

/// Wraps pixels that have 8 bits for each channel.
pub(crate) fn from_bytes(
    colour: ColorType,
    Size { width, height }: Size,
    pixels: Vec<u8>,
) -> Result<DynamicImage, Problem> {
    let image = match colour {
        ColorType::L8 => ImageBuffer::from_raw(width, height, pixels).map(DynamicImage::ImageLuma8),
        ColorType::La8 => {
            ImageBuffer::from_raw(width, height, pixels).map(DynamicImage::ImageLumaA8)
        }
        ColorType::Rgb8 => {
            ImageBuffer::from_raw(width, height, pixels).map(DynamicImage::ImageRgb8)
        }
        _ => ImageBuffer::from_raw(width, height, pixels).map(DynamicImage::ImageRgba8),
    };
    image.ok_or_else(|| undecodable("its colour space is not supported"))
}

/// The size of the decoder's output, at its current scale.
fn size_of_jpeg(decoder: &JpegDecoder<ZCursor<&[u8]>>) -> Size {
    let (width, height) = decoder.output_dimensions().unwrap_or_default();
    Size { width: width as u32, height: height as u32 }
}

fn memory_limits() -> Limits {
    let mut limits = Limits::default();
    limits.max_alloc = Some(max_decoded_megapixels() * 4_000_000);
    limits
}

pub(crate) fn problem(error: ImageError) -> Problem {
    match error {
        ImageError::Limits(_) => out_of_memory(),
        ImageError::IoError(error) if error.kind() == ErrorKind::OutOfMemory => out_of_memory(),
        error => undecodable(error),
    }
}

fn jpeg_problem(error: DecodeErrors) -> Problem {
    match error {
        // The decoder tells a failed allocation only by its text.
        DecodeErrors::FormatStatic(text) if text.starts_with("Could not allocate") => {
            out_of_memory()
        }
        error => undecodable(error),
    }
}

pub(crate) fn undecodable(cause: impl std::fmt::Display) -> Problem {
    invalid(format!("cannot resize or crop the image: {cause}"))
}
