//! Thumbnails from real servers, which render them in worker processes.

mod costly;
mod s3;
mod workers;

use std::io::Cursor;

use image::{GenericImageView, ImageFormat, Rgba, RgbaImage};
use reqwest::Method;

use crate::{
    harness::Server,
    http::{Answer, send},
    needles::assign,
};

/// A gradient of 80x40 pixels, in a blue that tells it from others.
fn picture(format: ImageFormat, blue: u8) -> Vec<u8> {
    let pixels = RgbaImage::from_fn(80, 40, |x, y| Rgba([3 * x as u8, 6 * y as u8, blue, 255]));
    let mut output = Cursor::new(Vec::new());
    image::DynamicImage::from(pixels).write_to(&mut output, format).unwrap();
    output.into_inner()
}

/// Stores a file, and returns its URL.
fn store(server: &Server, data: Vec<u8>) -> String {
    let url = assign(server).url;
    assert_eq!(send(Method::PUT, &url, &[], data).status, 201);
    url
}

#[track_caller]
fn size_of(answer: &Answer) -> (u32, u32) {
    assert_eq!(answer.status, 200, "{}", answer.text());
    image::load_from_memory(&answer.body).unwrap().dimensions()
}
