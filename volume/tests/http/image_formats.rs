//! What a resized image keeps of its source's format, colours and metadata.

use std::{io::Cursor, sync::LazyLock};

use image::{
    DynamicImage, ImageDecoder, ImageEncoder, ImageFormat, ImageReader, Rgb, RgbImage, Rgba,
    RgbaImage,
    codecs::{jpeg::JpegEncoder, png::PngEncoder, webp::WebPEncoder},
};

use crate::{
    harness::{Server, noise},
    images::{FID, encode, read, sample},
};

const EXIF: &[u8] = b"MM\0*\0\0\0\x08\0\0\0\0\0\0GPS 52.5N 13.4E";

fn profile() -> Vec<u8> {
    // Each encoding would have another creation time.
    static PROFILE: LazyLock<Vec<u8>> =
        LazyLock::new(|| moxcms::ColorProfile::new_display_p3().encode().unwrap());
    PROFILE.clone()
}

/// The sample with a position and a colour profile.
fn tagged(format: ImageFormat) -> Vec<u8> {
    fn write(mut encoder: impl ImageEncoder) {
        encoder.set_exif_metadata(EXIF.to_vec()).unwrap();
        encoder.set_icc_profile(profile()).unwrap();
        sample().write_with_encoder(encoder).unwrap();
    }
    let mut output = Vec::new();
    match format {
        ImageFormat::Jpeg => write(JpegEncoder::new(&mut output)),
        ImageFormat::Png => write(PngEncoder::new(&mut output)),
        _ => write(WebPEncoder::new_lossless(&mut output)),
    }
    output
}

/// Smooth colours with some grain.
fn photo(side: u32) -> DynamicImage {
    let grain = noise((side * side) as usize);
    let pixel =
        |x, y| Rgb([x / 2, y / 2, 99].map(|it| it as u8 + grain[(y * side + x) as usize] % 8));
    RgbImage::from_fn(side, side, pixel).into()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_for_a_size_keeps_the_colour_profile_and_never_the_position() {
    let server = Server::start().await;
    let has_position = |data: &[u8]| data.windows(3).any(|window| window == b"GPS");
    for format in [ImageFormat::Jpeg, ImageFormat::Png, ImageFormat::WebP] {
        server.put(FID, &tagged(format)).await;
        assert!(has_position(&server.get(FID).await.body), "{format:?}");
        for query in ["width=20", "width=500", "width=20&format=webp", "width=500&format=jpeg"] {
            let body = server.get(&format!("{FID}?{query}")).await.body;
            let reader = ImageReader::new(Cursor::new(&body)).with_guessed_format().unwrap();
            let found = reader.into_decoder().unwrap().icc_profile().unwrap();
            assert!(!has_position(&body) && found == Some(profile()), "{format:?}, {query}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn format_and_quality_choose_the_encoding() {
    let server = Server::start().await;
    server.put(FID, &encode(&photo(200), ImageFormat::Png)).await;
    for (name, format) in [("jpeg", ImageFormat::Jpeg), ("webp", ImageFormat::WebP)] {
        let mut sizes = Vec::new();
        for quality in [30, 95] {
            let query = format!("format={name}&quality={quality}");
            let [red, green, ..] = read(&server, &query, format).await[(100, 160)].0;
            assert!(red.abs_diff(54) < 12 && green.abs_diff(84) < 12, "{query}: {red}, {green}");
            let answer = server.get(&format!("{FID}?{query}")).await;
            assert_eq!(answer.header("content-type"), format.to_mime_type());
            sizes.push(answer.body.len());
        }
        assert!(sizes[0] < sizes[1], "{name}: {sizes:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_thumbnail_of_a_lossy_webp_is_smaller_than_it() {
    let server = Server::start().await;
    server.put(FID, &encode(&photo(320), ImageFormat::Png)).await;
    let lossy = server.get(&format!("{FID}?format=webp")).await.body;
    server.put(FID, &lossy).await;
    assert!(server.get(&format!("{FID}?width=160")).await.body.len() < lossy.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lines_of_a_transparent_gif_keep_their_thickness() {
    let server = Server::start().await;
    let line = RgbaImage::from_fn(128, 8, |x, _| Rgba([0, 0, 0, if x / 8 == 8 { 255 } else { 0 }]));
    server.put(FID, &encode(&line.into(), ImageFormat::Gif)).await;
    let image = read(&server, "width=32", ImageFormat::Gif).await;
    assert_eq!((0..32).filter(|x| image[(*x, 0)][3] > 0).count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_photo_of_50_megapixels_is_resized() {
    let server = Server::start().await;
    // The decoder fills in what the scan lacks, so the header alone can make the picture large.
    let mut photo = encode(&DynamicImage::new_luma8(8, 8), ImageFormat::Jpeg);
    let frame = photo.windows(2).position(|marker| marker == [0xff, 0xc0]).unwrap();
    photo[frame + 5..frame + 9]
        .copy_from_slice([6_144_u16, 8_192].map(u16::to_be_bytes).as_flattened());
    server.put(FID, &photo).await;
    assert_eq!(
        read(&server, "crop_x2=800&crop_y2=600&width=80", ImageFormat::Jpeg).await.dimensions(),
        (80, 60)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webp_with_odd_sides_keeps_its_edges_and_its_transparency() {
    let server = Server::start().await;
    let white = image::RgbaImage::from_pixel(402, 266, image::Rgba([255, 255, 255, 128]));
    server.put(FID, &encode(&white.into(), ImageFormat::Png)).await;
    let body = server.get(&format!("{FID}?width=201&format=webp")).await.body;
    let thumbnail = image::load_from_memory(&body).unwrap().into_rgba8();
    assert_eq!(thumbnail.dimensions(), (201, 133));
    for image::Rgba([colours @ .., alpha]) in thumbnail.pixels() {
        assert!(
            colours.iter().all(|colour| *colour > 250) && *alpha == 128,
            "{colours:?}, {alpha}"
        );
    }
}
