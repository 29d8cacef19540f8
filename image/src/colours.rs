//! Makes a result look like its source: by describing its colours in the same way, or else by
//! converting them to sRGB, which browsers assume.

use std::sync::Arc;

use dulse_shared::wire::Problem;
use image::{ColorType, DynamicImage, ImageFormat};
use img_parts::png::PngChunk;
use moxcms::{
    Chromaticity, CicpProfile, ColorPrimaries, ColorProfile, DataColorSpace, Layout,
    MatrixCoefficients, ParametricCurve, ToneReprCurve, TransferCharacteristics,
    Transform8BitExecutor, TransformOptions, curve_from_gamma,
};

use crate::{
    decode::{ColourModel, Opened, from_bytes, undecodable},
    encode::ColourTags,
    transform::Size,
};

/// The size above which a profile would outweigh most thumbnails.
const MAX_COPIED_PROFILE_BYTES: usize = 64 << 10;
/// The most light that black point compensation takes for black: that of a middle grey.
const MAX_BLACK_POINT: f32 = 0.18;
/// The gamma of a usual display.
const DISPLAY_GAMMA: f32 = 2.2;
/// How far a PNG's gamma may differ from that, relatively, for browsers to ignore it.
const GAMMA_TOLERANCE: f32 = 0.05;
/// The factor by which a PNG stores its gamma and primaries.
const PNG_SCALE: f32 = 100_000.0;

/// How the colours of one image get into its result.
pub(crate) struct Colours {
    /// The model to decode to.
    pub(crate) model: ColourModel,
    conversion: Option<Arc<Transform8BitExecutor>>,
    pub(crate) tags: ColourTags,
}

impl Colours {
    /// Takes the profile out of `source`. One that is invalid, or is for another model, is dropped.
    pub(crate) fn new(
        source: &mut Opened<'_>,
        png_chunks: Vec<PngChunk>,
        result: ImageFormat,
    ) -> Self {
        let embedded = source.profile.take().and_then(|bytes| {
            let parsed = ColorProfile::new_from_slice(&bytes).ok()?;
            Some((model_of(&parsed, source.model)?, parsed, bytes))
        });
        let untagged = Self {
            model: if source.model == ColourModel::Grey { source.model } else { ColourModel::Rgb },
            conversion: None,
            tags: ColourTags::default(),
        };
        let converted = match embedded {
            Some((model @ ColourModel::Rgb, _, bytes))
                if bytes.len() <= MAX_COPIED_PROFILE_BYTES && result != ImageFormat::Gif =>
            {
                let tags = ColourTags { profile: Some(bytes), png_chunks };
                return Self { model, tags, ..untagged };
            }
            None if result == ImageFormat::Png => {
                return Self { tags: ColourTags { profile: None, png_chunks }, ..untagged };
            }
            Some((model, parsed, _)) => Self::converted(&parsed, model, source.has_alpha),
            None => profile_of_png(&png_chunks)
                .and_then(|parsed| Self::converted(&parsed, ColourModel::Rgb, source.has_alpha)),
        };
        converted.unwrap_or(untagged)
    }

    /// `None` if the profile lacks what a conversion needs.
    fn converted(profile: &ColorProfile, model: ColourModel, has_alpha: bool) -> Option<Self> {
        let (input, output) = match (model, has_alpha) {
            (ColourModel::Grey, false) => (Layout::Gray, Layout::Gray),
            (ColourModel::Grey, true) => (Layout::GrayAlpha, Layout::GrayAlpha),
            (ColourModel::Rgb, false) => (Layout::Rgb, Layout::Rgb),
            (ColourModel::Rgb, true) => (Layout::Rgba, Layout::Rgba),
            (ColourModel::Cmyk, _) => (Layout::Rgba, Layout::Rgb),
        };
        let mut srgb = ColorProfile::new_srgb();
        if model == ColourModel::Grey {
            srgb.color_space = DataColorSpace::Gray;
            srgb.gray_trc = srgb.red_trc.take();
        }
        if model == ColourModel::Cmyk {
            // Paper is never quite black. Without compensation, a photo would look faded.
            let black = darkest_light(profile, &srgb)?;
            set_curves(&mut srgb, &ToneReprCurve::Parametric(srgb_curve_from(black).into()));
        }
        let options = TransformOptions::default();
        let conversion = profile.create_transform_8bit(input, &srgb, output, options).ok()?;
        Some(Self { model, conversion: Some(conversion), tags: ColourTags::default() })
    }

    /// Converts an image that was decoded to `self.model`, if it needs that.
    pub(crate) fn convert(&self, image: DynamicImage) -> Result<DynamicImage, Problem> {
        let Some(conversion) = &self.conversion else { return Ok(image) };
        let size = Size { width: image.width(), height: image.height() };
        let mut colour = image.color();
        let mut input = image.into_bytes();
        if self.model == ColourModel::Cmyk {
            colour = ColorType::Rgb8;
            // A profile takes 0 for no ink.
            input.iter_mut().for_each(|ink| *ink = u8::MAX - *ink);
        }
        let mut output = vec![0; size.pixels() as usize * usize::from(colour.bytes_per_pixel())];
        conversion.transform(&input, &mut output).map_err(undecodable)?;
        from_bytes(colour, size, output)
    }
}

/// The model that `profile` describes, if pixels that are stored in `stored` can be decoded to it.
fn model_of(profile: &ColorProfile, stored: ColourModel) -> Option<ColourModel> {
    match (profile.color_space, stored) {
        (DataColorSpace::Rgb, ColourModel::Rgb | ColourModel::Grey) => Some(ColourModel::Rgb),
        (DataColorSpace::Gray, ColourModel::Grey) | (DataColorSpace::Cmyk, ColourModel::Cmyk) => {
            Some(stored)
        }
        _ => None,
    }
}

/// The light that all four inks together reflect, as a share of white.
fn darkest_light(cmyk: &ColorProfile, srgb: &ColorProfile) -> Option<f32> {
    let options = TransformOptions::default();
    let conversion = cmyk.create_transform_8bit(Layout::Rgba, srgb, Layout::Rgb, options).ok()?;
    let mut black = [0; 3];
    conversion.transform(&[u8::MAX; 4], &mut black).ok()?;
    let green = f32::from(black[1]) / f32::from(u8::MAX);
    Some(ParametricCurve::new(&srgb_curve_from(0.0))?.eval(green).min(MAX_BLACK_POINT))
}

/// The ICC parameters of sRGB's curve, scaled so that it starts at the light `black`.
fn srgb_curve_from(black: f32) -> [f32; 7] {
    const GAMMA: f32 = 2.4;
    let range = 1.0 - black;
    let scale = range.powf(GAMMA.recip()) / 1.055;
    [GAMMA, scale, 0.055 * scale, range / 12.92, 0.04045, black, black]
}

fn set_curves(profile: &mut ColorProfile, curve: &ToneReprCurve) {
    // Code points would take precedence over the curves.
    profile.cicp = None;
    for channel in [&mut profile.red_trc, &mut profile.green_trc, &mut profile.blue_trc] {
        *channel = Some(curve.clone());
    }
}

/// The RGB profile that a PNG's colour chunks amount to. `None` if a browser takes it for sRGB.
fn profile_of_png(chunks: &[PngChunk]) -> Option<ColorProfile> {
    let find = |kind: &[u8; 4]| Some(&chunks.iter().find(|it| it.kind() == *kind)?.contents()[..]);
    let numbers = |kind| {
        let words = find(kind).unwrap_or_default().as_chunks().0.iter();
        words.map(|word| u32::from_be_bytes(*word) as f32 / PNG_SCALE).collect::<Vec<_>>()
    };
    if let Some(profile) = find(b"cICP").and_then(profile_of_code_points) {
        return Some(profile);
    }
    let gamma = numbers(b"gAMA").first().filter(|inverse| **inverse > 0.0)?.recip();
    if find(b"sRGB").is_some() {
        return None;
    }
    let mut profile = ColorProfile::new_srgb();
    let points = numbers(b"cHRM");
    let points = points.as_chunks().0.iter().map(|[x, y]| Chromaticity::new(*x, *y));
    if let [white, red, green, blue] = points.collect::<Vec<_>>()[..]
        && [white, red, green, blue].iter().all(|point| point.y > 0.0)
    {
        profile.update_rgb_colorimetry(white.to_xyyb(), ColorPrimaries { red, green, blue });
    } else if (DISPLAY_GAMMA / gamma - 1.0).abs() < GAMMA_TOLERANCE {
        return None;
    }
    set_curves(&mut profile, &curve_from_gamma(gamma));
    Some(profile)
}

/// The profile of a `cICP` chunk. `None` for a high dynamic range, which would need tone mapping.
fn profile_of_code_points(chunk: &[u8]) -> Option<ColorProfile> {
    let &[primaries, transfer, 0, 1] = chunk else { return None };
    let transfer = TransferCharacteristics::try_from(transfer).ok()?;
    if matches!(transfer, TransferCharacteristics::Smpte2084 | TransferCharacteristics::Hlg) {
        return None;
    }
    let mut profile = ColorProfile::new_srgb();
    profile.update_rgb_colorimetry_from_cicp(CicpProfile {
        color_primaries: primaries.try_into().ok()?,
        transfer_characteristics: transfer,
        matrix_coefficients: MatrixCoefficients::Identity,
        full_range: true,
    });
    Some(profile)
}
