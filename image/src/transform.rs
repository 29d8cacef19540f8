//! The image parameters of a request, and what they mean for an image of a given size. Pure.

use std::{borrow::Cow, fmt, str::FromStr};

use dulse_shared::{
    net::query::Query,
    wire::{Code, Problem},
};
use image::{
    ImageFormat,
    metadata::Orientation::{
        self, FlipHorizontal, FlipVertical, Rotate90, Rotate90FlipH, Rotate180, Rotate270,
        Rotate270FlipH,
    },
};
use serde::{Deserialize, Serialize};

/// The quality of a JPEG or WebP result, unless the request names another.
pub const DEFAULT_QUALITY: u8 = 75;
const PARAMETERS: [&str; 9] =
    ["width", "height", "mode", "format", "quality", "crop_x1", "crop_y1", "crop_x2", "crop_y2"];

/// A width and a height, in pixels.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Size {
    pub width: u32,
    pub height: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Region {
    pub(crate) x: u32,
    pub(crate) y: u32,
    pub(crate) size: Size,
}

/// How to resize an image when the requested aspect ratio differs from its own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
enum Mode {
    Stretch,
    /// Shrink to lie within the bounds.
    Fit,
    /// Cover the bounds, and cut the excess equally from both sides.
    Fill,
}

/// A format that a request can ask for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
enum Format {
    Jpeg,
    Png,
    WebP,
}

impl From<Format> for ImageFormat {
    fn from(format: Format) -> Self {
        match format {
            Format::Jpeg => Self::Jpeg,
            Format::Png => Self::Png,
            Format::WebP => Self::WebP,
        }
    }
}

/// The crop, size and encoding that a request asks for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Transform {
    crop: Option<Region>,
    /// The requested width and height. A side of 0 is derived from the other, keeping the aspect
    /// ratio.
    bounds: Size,
    mode: Mode,
    format: Option<Format>,
    quality: Option<u8>,
}

/// A region of the source, and the size to scale it to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) region: Region,
    pub(crate) result: Size,
}

impl Transform {
    /// Parses the image parameters of a raw query string. `None` if it has none.
    pub fn parse(query: &str) -> Result<Option<Self>, Problem> {
        let query = &Parameters(Query::new(Some(query)).named(is_parameter).collect());
        if query.0.is_empty() {
            return Ok(None);
        }
        let width = pixels(query, "width")?;
        let height = pixels(query, "height")?;
        let crop = parse_crop(query)?;
        let format = parse_format(query)?;
        let quality = parse_quality(query)?;
        if (width, height, crop, format, quality) == (0, 0, None, None, None) {
            return Ok(None);
        }
        let mode = match query.value("mode").to_ascii_lowercase().as_str() {
            "fit" => Mode::Fit,
            "fill" => Mode::Fill,
            "" if width == height => Mode::Fill,
            "" => Mode::Stretch,
            other => return Err(invalid(format!("invalid mode {other:?}: expected fit or fill"))),
        };
        Ok(Some(Self { crop, bounds: Size { width, height }, mode, format, quality }))
    }

    /// The requested width and height. A side of 0 is not limited.
    pub fn bounds(self) -> Size {
        self.bounds
    }

    pub fn has_crop(self) -> bool {
        self.crop.is_some()
    }

    /// The checksum for the result's ETag, from that of the source. It covers the parameters, which a
    /// proxy may change under one URL, and the release, whose encoders may write other bytes.
    pub fn checksum(self, source: u32) -> u32 {
        crc32c::crc32c_append(source, format!("{self:?} {}", env!("CARGO_PKG_VERSION")).as_bytes())
    }

    /// The format of the result, for a source of this format.
    pub(crate) fn format(self, source: ImageFormat) -> ImageFormat {
        self.format.map_or(source, ImageFormat::from)
    }

    pub fn quality(self) -> u8 {
        self.quality.unwrap_or(DEFAULT_QUALITY)
    }

    /// Whether a source of this format is encoded as requested. PNG and GIF have no quality.
    pub(crate) fn keeps_encoding(self, source: ImageFormat) -> bool {
        let is_lossless = matches!(source, ImageFormat::Png | ImageFormat::Gif);
        self.format(source) == source && (self.quality.is_none() || is_lossless)
    }

    /// Computes the region and size of the result for a non-empty source of this size.
    pub(crate) fn plan(self, source: Size) -> Result<Plan, Problem> {
        let whole = Region { x: 0, y: 0, size: source };
        let region = self.crop.unwrap_or(whole);
        let Size { width, height } = source;
        if region.x + region.size.width > width || region.y + region.size.height > height {
            return Err(invalid(format!("the crop area lies outside the {source} image")));
        }
        Ok(self.scale(region))
    }

    fn scale(self, region: Region) -> Plan {
        let Size { width, height } = self.bounds;
        let or_any = |side| if side == 0 { u32::MAX } else { side };
        let bounds = Size { width: or_any(width), height: or_any(height) };
        if region.size.width <= bounds.width && region.size.height <= bounds.height {
            return Plan { region, result: region.size };
        }
        match if width == 0 || height == 0 { Mode::Fit } else { self.mode } {
            Mode::Stretch => Plan { region, result: bounds },
            Mode::Fit => Plan { region, result: region.size.fitted_into(bounds) },
            Mode::Fill => {
                let size = bounds.fitted_into(region.size);
                let x = region.x + (region.size.width - size.width) / 2;
                let y = region.y + (region.size.height - size.height) / 2;
                Plan { region: Region { x, y, size }, result: bounds }
            }
        }
    }
}

impl Plan {
    /// Whether the result has exactly the pixels of a source of this size.
    pub(crate) fn keeps(self, source: Size) -> bool {
        self.region.size == source && self.result == source
    }

    /// The larger of the factors by which the region's sides are scaled.
    pub(crate) fn factor(self) -> f64 {
        let Self { region, result } = self;
        let horizontal = f64::from(result.width) / f64::from(region.size.width);
        horizontal.max(f64::from(result.height) / f64::from(region.size.height))
    }

    /// Converts a plan for the `upright` image into one for its stored pixels, so that only the
    /// result has to be turned.
    pub(crate) fn as_stored(self, upright: Size, orientation: Orientation) -> Self {
        let Region { mut x, mut y, size } = self.region;
        if matches!(orientation, FlipHorizontal | Rotate180 | Rotate90 | Rotate270FlipH) {
            x = upright.width - x - size.width;
        }
        if matches!(orientation, FlipVertical | Rotate180 | Rotate270 | Rotate270FlipH) {
            y = upright.height - y - size.height;
        }
        let corner = Size { width: x, height: y }.turned(orientation);
        let region = Region { x: corner.width, y: corner.height, size: size.turned(orientation) };
        Self { region, result: self.result.turned(orientation) }
    }
}

impl Size {
    /// Swaps the sides if `orientation` turns the image by a quarter.
    pub(crate) fn turned(self, orientation: Orientation) -> Self {
        match orientation {
            Rotate90 | Rotate270 | Rotate90FlipH | Rotate270FlipH => {
                Self { width: self.height, height: self.width }
            }
            _ => self,
        }
    }

    pub(crate) fn pixels(self) -> u64 {
        u64::from(self.width) * u64::from(self.height)
    }

    /// The largest size of this aspect ratio within `bounds`.
    fn fitted_into(self, bounds: Self) -> Self {
        let width = f64::from(self.width);
        let height = f64::from(self.height);
        let factor = (f64::from(bounds.width) / width).min(f64::from(bounds.height) / height);
        let scaled = |side: f64| ((side * factor).round() as u32).max(1);
        Self { width: scaled(width), height: scaled(height) }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}x{}", self.width, self.height)
    }
}

/// Whether a query parameter is one of those for images, in any letter case.
pub fn is_parameter(name: &str) -> bool {
    PARAMETERS.iter().any(|known| known.eq_ignore_ascii_case(name))
}

/// The decoded names and values of a query's image parameters.
struct Parameters<'a>(Vec<(Cow<'a, str>, Cow<'a, str>)>);

impl Parameters<'_> {
    /// The first value of a parameter. Empty if it is missing.
    fn value(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(found, _)| found.eq_ignore_ascii_case(name));
        found.map_or("", |(_, value)| value)
    }

    fn parsed<T: FromStr<Err: fmt::Display>>(&self, name: &str) -> Result<Option<T>, Problem> {
        let value = self.value(name);
        let parsed = (!value.is_empty()).then(|| value.parse()).transpose();
        parsed.map_err(|error| invalid(format!("invalid parameter {name}={value}: {error}")))
    }
}

fn parse_format(query: &Parameters<'_>) -> Result<Option<Format>, Problem> {
    match query.value("format").to_ascii_lowercase().as_str() {
        "" => Ok(None),
        "jpeg" | "jpg" => Ok(Some(Format::Jpeg)),
        "png" => Ok(Some(Format::Png)),
        "webp" => Ok(Some(Format::WebP)),
        other => Err(invalid(format!("invalid format {other:?}: expected jpeg, png or webp"))),
    }
}

fn parse_quality(query: &Parameters<'_>) -> Result<Option<u8>, Problem> {
    match query.parsed("quality") {
        Ok(quality @ (None | Some(1..=100))) => Ok(quality),
        _ => Err(invalid("invalid quality: expected a number from 1 to 100")),
    }
}

fn parse_crop(query: &Parameters<'_>) -> Result<Option<Region>, Problem> {
    let x = pixels(query, "crop_x1")?;
    let y = pixels(query, "crop_y1")?;
    let right = pixels(query, "crop_x2")?;
    let bottom = pixels(query, "crop_y2")?;
    if [x, y, right, bottom] == [0; 4] {
        return Ok(None);
    }
    if right <= x || bottom <= y {
        return Err(invalid("invalid crop: crop_x2 must exceed crop_x1, and crop_y2 crop_y1"));
    }
    Ok(Some(Region { x, y, size: Size { width: right - x, height: bottom - y } }))
}

fn pixels(query: &Parameters<'_>, name: &str) -> Result<u32, Problem> {
    Ok(query.parsed(name)?.unwrap_or(0))
}

pub(crate) fn invalid(text: impl Into<String>) -> Problem {
    Problem::new(Code::BadRequest, text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_image_plans_stay_within_the_source_and_the_bounds(
            query in "(crop_x2=[0-9]{1,4}&crop_y2=[0-9]{1,4}&)?(mode=(fit|fill|x)&)?\
                      ((width|height|crop_[xy][12])=([0-9]{0,4}|429496729[56]|[0-9%+-]{2})&){0,4}",
            width in prop_oneof![1..4_u32, 1..=16_384_u32, 1..=250_000_000_u32],
            height in prop_oneof![1..4_u32, 1..=16_384_u32, 1..=250_000_000_u32],
        ) {
            if let Ok(Some(asked)) = Transform::parse(&query)
                && let Ok(plan @ Plan { region, result }) = asked.plan(Size { width, height })
                && !plan.keeps(Size { width, height })
            {
                prop_assert!(region.size.pixels() > 0);
                prop_assert!(region.x.checked_add(region.size.width).unwrap() <= width);
                prop_assert!(region.y.checked_add(region.size.height).unwrap() <= height);
                prop_assert!(result.pixels() > 0);
                prop_assert!(asked.bounds.width == 0 || result.width <= asked.bounds.width);
                prop_assert!(asked.bounds.height == 0 || result.height <= asked.bounds.height);
            }
        }
    }
}
