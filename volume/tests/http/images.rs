//! Images that are resized and cropped as they are read.

use std::io::Cursor;

use image::{
    DynamicImage, ImageEncoder, ImageFormat, Rgb, RgbImage, Rgba, RgbaImage,
    codecs::jpeg::JpegEncoder, metadata::Orientation,
};
use reqwest::Method;

use crate::harness::{Server, gzip};

pub const FID: &str = "/3,01637037d6";
const RED: Rgba<u8> = Rgba([255, 0, 0, 255]);
const BLUE: Rgba<u8> = Rgba([0, 0, 255, 255]);

/// 80x40: the left quarter red, the rest blue.
pub fn sample() -> DynamicImage {
    RgbImage::from_fn(80, 40, |x, _| Rgb(if x < 20 { [255, 0, 0] } else { [0, 0, 255] })).into()
}

pub fn encode(image: &DynamicImage, format: ImageFormat) -> Vec<u8> {
    let mut output = Cursor::new(Vec::new());
    image.write_to(&mut output, format).unwrap();
    output.into_inner()
}

pub async fn read(server: &Server, query: &str, format: ImageFormat) -> RgbaImage {
    let answer = server.get(&format!("{FID}?{query}")).await;
    assert_eq!(answer.status, 200, "{query}: {}", answer.text());
    image::load_from_memory_with_format(&answer.body, format).unwrap().into_rgba8()
}

#[tokio::test(flavor = "multi_thread")]
async fn parameters_choose_the_size_and_the_region() {
    let server = Server::start().await;
    let stored = encode(&sample(), ImageFormat::Png);
    server.put(FID, &stored).await;
    for (query, size, corner) in [
        ("width=40", (40, 20), RED),
        ("height=10&mode=fill", (20, 10), RED),
        ("width=20&height=30", (20, 30), RED),
        ("width=20&height=20&mode=fit", (20, 10), RED),
        ("width=20&height=30&mode=fill", (20, 30), BLUE),
        ("width=20&height=20", (20, 20), BLUE),
        ("crop_x1=19&crop_y1=5&crop_x2=80&crop_y2=40", (61, 35), RED),
        ("crop_x1=20&crop_x2=40&crop_y2=40&width=10", (10, 20), BLUE),
    ] {
        let image = read(&server, query, ImageFormat::Png).await;
        assert_eq!((image.dimensions(), image[(0, 0)]), (size, corner), "{query}");
    }
    assert_eq!(server.get(&format!("{FID}?width=500")).await.body, stored);
    let path = format!("{FID}?width=8");
    let small = server.get(&path).await;
    let head = server.head(&path).await;
    assert_eq!(head.header("content-length"), small.body.len().to_string());
    assert_eq!(server.read_with(&path, "range", "bytes=16-").await.body, small.body[16..]);
    assert_eq!(server.read_with(&path, "if-none-match", head.header("etag")).await.status, 304);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_format_is_resized_however_it_is_stored() {
    let server = Server::start().await;
    for format in [ImageFormat::Jpeg, ImageFormat::Png, ImageFormat::Gif, ImageFormat::WebP] {
        let data = encode(&sample(), format);
        server.put("/3,02637037d6", &data).await;
        let chunk = serde_json::json!({"fid": "3,02637037d6", "offset": 0, "size": data.len()});
        let manifest = serde_json::json!({"size": data.len(), "chunks": [chunk]});
        let put = |query: &str| server.request(Method::PUT, &format!("{FID}{query}"));
        for upload in [
            put("").body(data.clone()),
            put("").body([data.clone(), vec![0; 2 << 20]].concat()),
            put("").header("content-encoding", "gzip").body(gzip(&data)),
            put("?cm=true").body(manifest.to_string()),
        ] {
            assert_eq!(server.send(upload).await.status, 201);
            assert_eq!(read(&server, "width=8", format).await.dimensions(), (8, 4));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_photo_is_cropped_as_it_is_shown_in_every_orientation() {
    let server = Server::start().await;
    let gradient: DynamicImage =
        RgbImage::from_fn(80, 40, |x, y| Rgb([3 * x as u8, 6 * y as u8, 0])).into();
    for number in 1..=8 {
        let mut photo = Vec::new();
        let mut encoder = JpegEncoder::new_with_quality(&mut photo, 95);
        let exif = [b"MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0", &[number][..], &[0; 6]];
        encoder.set_exif_metadata(exif.concat()).unwrap();
        gradient.write_with_encoder(encoder).unwrap();
        server.put(FID, &photo).await;
        let mut shown = gradient.clone();
        shown.apply_orientation(Orientation::from_exif(number).unwrap());
        let query = "crop_x1=2&crop_y1=8&crop_x2=22&crop_y2=38&width=10&format=png";
        let image = read(&server, query, ImageFormat::Png).await;
        assert_eq!(image.dimensions(), (10, 15));
        let found = image[(2, 2)];
        let expected = shown.to_rgb8()[(7, 13)];
        let is_close = (0..2).all(|channel| found[channel].abs_diff(expected[channel]) < 10);
        assert!(is_close, "orientation {number}: {found:?}, not {expected:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cached_thumbnail_does_not_outlive_its_file() {
    let server = Server::start().await;
    for (image, corner) in [(sample(), RED), (sample().fliph(), BLUE)] {
        server.put(FID, &encode(&image, ImageFormat::Png)).await;
        for _ in 0..2 {
            assert_eq!(read(&server, "width=40", ImageFormat::Png).await[(0, 0)], corner);
        }
    }
    assert_eq!(server.get("/3,01637037d7?width=40").await.status, 404);
    server.delete(FID).await;
    assert_eq!(server.get(&format!("{FID}?width=40")).await.status, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn transparent_pixels_do_not_tint_their_neighbours() {
    let server = Server::start().await;
    let stripes = RgbaImage::from_fn(128, 128, |x, _| [RED, Rgba([0, 255, 0, 0])][x as usize % 2]);
    server.put(FID, &encode(&stripes.into(), ImageFormat::Png)).await;
    let pixel = read(&server, "width=1", ImageFormat::Png).await[(0, 0)];
    assert!(matches!(pixel.0, [255, 0, 0, 127 | 128]), "{pixel:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_done_is_refused() {
    let server = Server::start().await;
    let png = encode(&sample(), ImageFormat::Png);
    let mut huge = encode(&sample(), ImageFormat::Gif);
    huge[6..10].copy_from_slice(&9000_u16.to_le_bytes().repeat(2));
    for (data, query, status, reason) in [
        (&png[..], "width=-1", 400, "width"),
        (&png, "width=5&mode=tile", 400, "mode"),
        (&png, "format=gif", 400, "jpeg, png or webp"),
        (&png, "quality=0", 400, "1 to 100"),
        (&png, "crop_x1=5", 400, "crop_x2"),
        (&png, "crop_x2=81&crop_y2=1", 400, "80x40"),
        (&png, "width=5&height=4000000000", 413, "5x4000000000"),
        (&png[..60], "width=5", 400, "cannot resize"),
        (b"plain text", "width=5", 400, "not a JPEG"),
        (&huge, "width=5", 413, "70 megapixels"),
    ] {
        server.put(FID, data).await;
        let answer = server.get(&format!("{FID}?{query}")).await;
        assert_eq!(answer.status, status, "{query}");
        assert!(answer.text().contains(reason), "{query}: {}", answer.text());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thumbnail_has_its_own_type_and_only_the_metadata_for_caches() {
    let server = Server::start().await;
    let upload = server
        .request(Method::PUT, FID)
        .header("content-type", "image/jpeg")
        .header("content-disposition", "inline; filename=\"Alice.jpg\"")
        .header("seaweed-owner", "Alice")
        .header("seaweed-content-disposition", "inline; filename=Alice.jpg")
        .header("seaweed-cache-control", "max-age=60")
        .header("seaweed-expires", "Thu, 01 Jan 2037 00:00:00 GMT")
        .body(encode(&sample(), ImageFormat::Png));
    assert_eq!(server.send(upload).await.status, 201);
    assert!(format!("{:?}", server.get(FID).await.headers).contains("Alice"));
    for query in ["width=8", "width=500", "width=8&dl=true"] {
        let thumbnail = server.get(&format!("{FID}?{query}")).await;
        assert!(!format!("{:?}", thumbnail.headers).contains("Alice"), "{:?}", thumbnail.headers);
        assert_eq!(thumbnail.header("content-type"), "image/png");
        assert_eq!(thumbnail.header("cache-control"), "max-age=60");
        assert!(thumbnail.header("expires").contains("2037"));
    }
}
