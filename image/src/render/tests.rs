//! The sizes, bytes and colours of results.

use std::io::Cursor;

use dulse_shared::wire::Code;
use image::{
    GenericImageView, GrayAlphaImage, GrayImage, ImageDecoder, ImageReader, Luma, LumaA, Rgb,
    RgbImage,
};
use img_parts::{
    DynImage, ImageICC,
    png::{Png, PngChunk},
};
use moxcms::{
    ColorProfile, DataColorSpace, LutDataType, LutStore, LutType, LutWarehouse, Matrix3d,
};

use super::*;

/// The sRGB value of half of the light.
const HALF_LIGHT: u8 = 188;

fn file_of(image: impl Into<DynamicImage>, format: ImageFormat) -> Bytes {
    let mut output = Cursor::new(Vec::new());
    image.into().write_to(&mut output, format).unwrap();
    output.into_inner().into()
}

fn plain(colour: [u8; 3], format: ImageFormat) -> Bytes {
    file_of(RgbImage::from_pixel(32, 32, Rgb(colour)), format)
}

fn with_profile(file: Bytes, profile: &[u8]) -> Bytes {
    let mut image = DynImage::from_bytes(file).unwrap().unwrap();
    image.set_icc_profile(Some(profile.to_vec().into()));
    image.encoder().bytes()
}

fn with_chunks(file: Bytes, chunks: &[(&[u8; 4], &[u32])]) -> Bytes {
    let chunk = |(kind, words): &(&[u8; 4], &[u32])| {
        PngChunk::new(**kind, words.iter().flat_map(|word| word.to_be_bytes()).collect())
    };
    let mut png = Png::from_bytes(file).unwrap();
    png.chunks_mut().splice(1..1, chunks.iter().map(chunk));
    png.encoder().bytes()
}

fn try_ask(file: &Bytes, query: &str) -> Result<Bytes, Problem> {
    render(file.clone(), Transform::parse(query).unwrap().unwrap()).map(|it| it.data)
}

/// The result's pixels and its profile.
fn ask(file: &Bytes, query: &str) -> (DynamicImage, Option<Vec<u8>>) {
    let reader = ImageReader::new(Cursor::new(try_ask(file, query).unwrap()));
    let mut decoder = reader.with_guessed_format().unwrap().into_decoder().unwrap();
    let profile = decoder.icc_profile().unwrap();
    (DynamicImage::from_decoder(decoder).unwrap(), profile)
}

/// Asserts that the result has no profile, and this colour in its middle.
#[track_caller]
fn assert_srgb(file: &Bytes, query: &str, expected: [u8; 3]) {
    let (image, profile) = ask(file, query);
    let found = image.get_pixel(image.width() / 2, image.height() / 2);
    let is_close = (0..3).all(|channel| found[channel].abs_diff(expected[channel]) <= 4);
    assert!(is_close && profile.is_none(), "{query}: {found:?}, not {expected:?}");
}

/// A JPEG whose header claims this size. The decoder fills in what the scan lacks.
fn jpeg_of_size(width: u16, height: u16) -> Bytes {
    let mut jpeg = Vec::from(file_of(GrayImage::new(8, 8), ImageFormat::Jpeg));
    let frame = jpeg.windows(2).position(|marker| marker == [0xff, 0xc0]).unwrap();
    jpeg[frame + 5..frame + 9]
        .copy_from_slice([height, width].map(u16::to_be_bytes).as_flattened());
    jpeg.into()
}

#[test]
fn a_source_may_have_any_sides_and_250_megapixels() {
    let query = "width=400&height=400&mode=fit";
    assert_eq!(ask(&jpeg_of_size(19_537, 1_949), query).0.dimensions(), (400, 40));
    assert_eq!(ask(&jpeg_of_size(790, 36_861), query).0.dimensions(), (9, 400));
    assert_eq!(ask(&jpeg_of_size(12_000, 9_000), query).0.dimensions(), (400, 300));
    let refusal = try_ask(&jpeg_of_size(16_000, 16_000), query).unwrap_err();
    assert!(refusal.code == Code::TooLarge && refusal.message.contains("250 megapixels"));
}

#[test]
fn only_its_format_limits_the_side_of_a_result() {
    let strip = file_of(GrayImage::new(70_000, 1), ImageFormat::Png);
    for (format, side) in [("webp", 16_383), ("jpeg", 65_500)] {
        let query = |side| format!("crop_x2={side}&crop_y2=1&format={format}");
        try_ask(&strip, &query(side)).unwrap();
        let refusal = try_ask(&strip, &query(side + 1)).unwrap_err();
        assert!(refusal.code == Code::TooLarge && refusal.message.contains(&side.to_string()));
    }
    assert_eq!(ask(&strip, "crop_x2=69999&crop_y2=1").0.width(), 69_999);
}

#[test]
fn a_screenshot_at_half_its_width_has_fewer_bytes() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/pictures/uploads.png");
    let screenshot = Bytes::from(std::fs::read(path).unwrap());
    let half = image::load_from_memory(&screenshot).unwrap().width() / 2;
    assert!(try_ask(&screenshot, &format!("width={half}")).unwrap().len() < screenshot.len());
}

#[test]
fn grey_stays_grey() {
    let grey = GrayImage::from_pixel(32, 32, Luma([90]));
    let faint = GrayAlphaImage::from_pixel(32, 32, LumaA([90, 128]));
    let faint = file_of(faint, ImageFormat::Png);
    for (file, colour) in [
        (file_of(grey.clone(), ImageFormat::Png), ColorType::L8),
        (file_of(grey, ImageFormat::Jpeg), ColorType::L8),
        (faint.clone(), ColorType::La8),
    ] {
        assert_eq!(ask(&file, "width=16").0.color(), colour);
        assert_srgb(&file, "width=16&format=webp", [90; 3]);
    }
    assert_srgb(&faint, "width=16&format=jpeg", [172; 3]);
}

#[test]
fn a_grey_profile_is_applied() {
    let linear = ColorProfile::new_gray_with_gamma(1.0).encode().unwrap();
    for format in [ImageFormat::Jpeg, ImageFormat::Png] {
        let grey = file_of(GrayImage::from_pixel(32, 32, Luma([128])), format);
        for query in ["width=16", "width=16&format=webp"] {
            assert_srgb(&with_profile(grey.clone(), &linear), query, [HALF_LIGHT; 3]);
        }
    }
}

#[test]
fn the_colour_chunks_of_a_png_are_kept_or_applied() {
    /// The white point and the primaries of sRGB, with red and green swapped.
    const SWAPPED: [u32; 8] = [31_270, 32_900, 30_000, 60_000, 64_000, 33_000, 15_000, 6_000];
    /// The primaries of sRGB, with linear values.
    const LINEAR_CODE_POINTS: u32 = 0x0108_0001;
    let red = plain([128, 0, 0], ImageFormat::Png);
    for (chunks, expected) in [
        (&[(b"gAMA", &[100_000][..])][..], [HALF_LIGHT, 0, 0]),
        (&[(b"gAMA", &[100_000]), (b"cHRM", &SWAPPED)], [0, HALF_LIGHT, 0]),
        (&[(b"cICP", &[LINEAR_CODE_POINTS])], [HALF_LIGHT, 0, 0]),
        (&[(b"gAMA", &[45_455])], [128, 0, 0]),
        (&[(b"gAMA", &[0])], [128, 0, 0]),
    ] {
        let file = with_chunks(red.clone(), chunks);
        assert_srgb(&file, "width=16&format=webp&quality=100", expected);
        assert_srgb(&file, "width=16", [128, 0, 0]);
        let kept = metadata::png_colour_chunks(try_ask(&file, "width=16").unwrap());
        assert_eq!(kept.len(), chunks.len());
    }
}

/// A profile by which only the inks cyan and black show: as a middle grey, and as a dark one.
fn cmyk_profile() -> Vec<u8> {
    let lab = |corner: u16| {
        let lightness = match (corner & 0b1000, corner & 1) {
            (0, 0) => 0xff00,
            (_, 0) => 0x7f80,
            _ => 0x2000,
        };
        [lightness, 0x8000, 0x8000]
    };
    let identity = |channels| LutStore::Store16([0, u16::MAX].repeat(channels));
    let mut profile = ColorProfile::default();
    profile.color_space = DataColorSpace::Cmyk;
    profile.pcs = DataColorSpace::Lab;
    profile.lut_a_to_b_perceptual = Some(LutWarehouse::Lut(LutDataType {
        num_input_channels: 4,
        num_output_channels: 3,
        num_clut_grid_points: 2,
        matrix: Matrix3d::IDENTITY,
        num_input_table_entries: 2,
        num_output_table_entries: 2,
        input_table: identity(4),
        clut_table: LutStore::Store16((0..16).flat_map(lab).collect()),
        output_table: identity(3),
        lut_type: LutType::Lut16,
    }));
    profile.encode().unwrap()
}

#[test]
fn a_cmyk_profile_is_applied_to_all_four_inks() {
    use jpeg_encoder::ColorType::{Cmyk, CmykAsYcck};
    for encoding in [Cmyk, CmykAsYcck] {
        let jpeg = |inks: [u8; 4]| {
            let mut output = Vec::new();
            let encoder = jpeg_encoder::Encoder::new(&mut output, 100);
            encoder.encode(&inks.repeat(32 * 32), 32, 32, encoding).unwrap();
            Bytes::from(output)
        };
        assert_srgb(&jpeg([255, 0, 0, 0]), "width=10", [0, 255, 255]);
        // The lightness of the darkest colour, 12.5 %, becomes black. The others are 50 % and 56 %.
        for (inks, grey) in
            [([0, 0, 0, 0], 255), ([255, 0, 0, 0], 115), ([0, 0, 0, 128], 132), ([0, 0, 0, 255], 0)]
        {
            assert_srgb(&with_profile(jpeg(inks), &cmyk_profile()), "width=10", [grey; 3]);
        }
    }
}

#[test]
fn an_rgb_profile_is_copied_applied_or_dropped() {
    let mut linear = ColorProfile::new_srgb();
    linear.cicp = None;
    for curve in [&mut linear.red_trc, &mut linear.green_trc, &mut linear.blue_trc] {
        *curve = Some(moxcms::curve_from_gamma(1.0));
    }
    let of_length = |len| {
        let mut profile = linear.encode().unwrap();
        profile.resize(len, 0);
        profile
    };
    for format in [ImageFormat::Jpeg, ImageFormat::Png] {
        let tagged = |profile: &[u8]| with_profile(plain([128; 3], format), profile);
        let largest = of_length(64 << 10);
        assert!(ask(&tagged(&largest), "width=16").1 == Some(largest));
        assert_srgb(&tagged(&of_length((64 << 10) + 1)), "width=16", [HALF_LIGHT; 3]);
        let invalid = [&[0; 16][..], b"RGB XYZ ", &[0; 200]].concat();
        assert_srgb(&tagged(&invalid), "width=16", [128; 3]);
    }
}

#[test]
fn a_jpeg_that_fits_loses_the_preview_in_its_header() {
    const HEADER_END: usize = 20;
    let clean = plain([1, 2, 3], ImageFormat::Jpeg);
    assert_eq!(&clean[2..11], b"\xff\xe0\0\x10JFIF\0");
    let preview = b"\x02\x01SECRET";
    let file =
        [&clean[..5], &[22], &clean[6..HEADER_END - 2], preview, &clean[HEADER_END..]].concat();
    assert_eq!(try_ask(&file.into(), "width=500").unwrap(), clean);
}
