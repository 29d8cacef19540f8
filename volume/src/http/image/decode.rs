//! Reads an image's header, and then decodes it to 8-bit RGB or RGBA. Blocking.
//!
//! A JPEG is decoded at a fraction of its size if the result is small enough, which skips most of
//! the work.

use std::io::Cursor;

use dulse_shared::wire::{Code, Problem};
use image::{
    DynamicImage, ImageDecoder, ImageError, ImageFormat, ImageReader, Limits, RgbImage,
    metadata::Orientation,
};
use zune_jpeg::{
    JpegDecoder,
    zune_core::{
        bytestream::ZCursor,
        colorspace::ColorSpace,
        options::{DecoderOptions, JpegScale},
    },
};

use super::{
    limits::max_decoded_megapixels,
    transform::{Size, invalid},
};

/// The scales at which a JPEG is decoded, with their factors, from the smallest.
const JPEG_SCALES: [(JpegScale, f64); 3] =
    [(JpegScale::Eighth, 0.125), (JpegScale::Quarter, 0.25), (JpegScale::Half, 0.5)];
/// How much larger than the result a JPEG is decoded at least. The decoder's own reduction is less
/// sharp than the Lanczos filter that follows it.
const MIN_OVERSAMPLING: f64 = 1.1;

/// An image whose header has been read.
pub(super) struct Opened<'a> {
    /// The size as it is stored, before the orientation is applied.
    pub(super) size: Size,
    pub(super) orientation: Orientation,
    /// The ICC profile, if it describes RGB pixels.
    pub(super) profile: Option<Vec<u8>>,
    decoder: Decoder<'a>,
}

enum Decoder<'a> {
    Jpeg(Box<JpegDecoder<ZCursor<&'a [u8]>>>),
    Other(Box<dyn ImageDecoder + 'a>),
}

/// Decoded pixels, in the stored orientation.
pub(super) struct Decoded {
    pub(super) image: DynamicImage,
    /// The decoded pixels per stored pixel, along each side.
    pub(super) factor: f64,
}

impl<'a> Opened<'a> {
    pub(super) fn new(source: &'a [u8], format: ImageFormat) -> Result<Self, Problem> {
        let mut opened = match format {
            ImageFormat::Jpeg => Self::jpeg(source)?,
            _ => Self::other(source, format).map_err(problem)?,
        };
        // Bytes 16 to 20 of a profile name its colour space.
        opened.profile.take_if(|profile| profile.get(16..20) != Some(b"RGB "));
        Ok(opened)
    }

    fn jpeg(source: &'a [u8]) -> Result<Self, Problem> {
        let options = DecoderOptions::default()
            .set_strict_mode(false)
            .set_max_width(usize::MAX)
            .set_max_height(usize::MAX)
            .jpeg_set_out_colorspace(ColorSpace::RGB);
        let mut decoder = Box::new(JpegDecoder::new_with_options(ZCursor::new(source), options));
        decoder.decode_headers().map_err(undecodable)?;
        let orientation = decoder.exif().and_then(|exif| Orientation::from_exif_chunk(exif));
        Ok(Self {
            size: size_of_jpeg(&decoder),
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
        Ok(Self {
            size: Size { width, height },
            orientation: decoder.orientation()?,
            profile: decoder.icc_profile()?,
            decoder: Decoder::Other(Box::new(decoder)),
        })
    }

    /// Decodes the image for a result that scales its sides by at most `result_factor`.
    pub(super) fn decode(self, result_factor: f64) -> Result<Decoded, Problem> {
        match self.decoder {
            Decoder::Jpeg(mut decoder) => decode_jpeg(&mut decoder, result_factor),
            Decoder::Other(decoder) => {
                check_memory(self.size)?;
                memory_limits().reserve(decoder.total_bytes()).map_err(problem)?;
                let image = DynamicImage::from_decoder(decoder).map_err(problem)?;
                let has_alpha = image.has_alpha();
                let image =
                    if has_alpha { image.into_rgba8().into() } else { image.into_rgb8().into() };
                Ok(Decoded { image, factor: 1.0 })
            }
        }
    }
}

fn decode_jpeg(
    decoder: &mut JpegDecoder<ZCursor<&[u8]>>,
    result_factor: f64,
) -> Result<Decoded, Problem> {
    // A progressive JPEG needs the memory of its full size, whatever the scale.
    if decoder.buffers_all_coefficients() != Some(false) {
        check_memory(size_of_jpeg(decoder))?;
    }
    let is_scalable = decoder.info().is_some_and(|info| !info.sof.is_lossless());
    let suffices = |factor: f64| is_scalable && factor >= MIN_OVERSAMPLING * result_factor;
    let (scale, factor) = JPEG_SCALES.into_iter().find(|(_, factor)| suffices(*factor)).unzip();
    decoder.set_options(decoder.options().jpeg_set_scale(scale));
    let size = size_of_jpeg(decoder);
    check_memory(size)?;
    let image = RgbImage::from_raw(size.width, size.height, decoder.decode().map_err(undecodable)?);
    let image = image.ok_or_else(|| undecodable("its colour space is not supported"))?;
    Ok(Decoded { image: image.into(), factor: factor.unwrap_or(1.0) })
}

/// The size of the decoder's output, at its current scale.
fn size_of_jpeg(decoder: &JpegDecoder<ZCursor<&[u8]>>) -> Size {
    let (width, height) = decoder.output_dimensions().unwrap_or_default();
    Size { width: width as u32, height: height as u32 }
}

fn check_memory(decoded: Size) -> Result<(), Problem> {
    decoded.check("the decoded image", max_decoded_megapixels())
}

fn memory_limits() -> Limits {
    let mut limits = Limits::default();
    limits.max_alloc = Some(max_decoded_megapixels() * 4_000_000);
    limits
}

fn problem(error: ImageError) -> Problem {
    let code =
        if matches!(error, ImageError::Limits(_)) { Code::TooLarge } else { Code::BadRequest };
    Problem { code, ..undecodable(error) }
}

pub(super) fn undecodable(cause: impl std::fmt::Display) -> Problem {
    invalid(format!("cannot resize or crop the image: {cause}"))
}
