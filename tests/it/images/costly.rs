//! Small files that take hundreds of megabytes to decode or to convert.

use std::io::Write;

use flate2::{Compression, Crc, write::ZlibEncoder};
use image::ImageFormat;

use super::picture;

/// Each file's name, its bytes, and the query that makes it costly.
pub(super) fn all() -> [(&'static str, Vec<u8>, &'static str); 5] {
    let profile = [&b"huge\0\0"[..], &zlib(&[0; 1_000_000], 60)].concat();
    [
        ("comments", jpeg_of_comments(), "width=400"),
        ("groups of codes", webp_with_code_groups(), "width=8"),
        ("frame beyond its canvas", webp_with_large_frame(), "width=8"),
        ("transparent", transparent_png(4000, &[]), "format=webp"),
        ("compressed profile", transparent_png(16, &png_chunk(b"iCCP", &profile)), "width=8"),
    ]
}

/// A JPEG with 32 MiB of empty comments.
fn jpeg_of_comments() -> Vec<u8> {
    let jpeg = picture(ImageFormat::Jpeg, 0);
    [&jpeg[..2], &[0xff, 0xfe, 0, 2].repeat(8 << 20), &jpeg[2..]].concat()
}

/// Packs values of the given numbers of bits, least significant first.
fn pack(fields: &[(u32, u32)]) -> Vec<u8> {
    let bits =
        fields.iter().flat_map(|&(value, len)| (0..len).map(move |at| (value >> at) as u8 & 1));
    let bits: Vec<u8> = bits.collect();
    bits.chunks(8).map(|byte| byte.iter().rfold(0, |sum, bit| (sum << 1) | bit)).collect()
}

/// A lossless WebP of 16x16 pixels with 65,536 groups of prefix codes (RFC 9649, 3.7.2).
pub(super) fn webp_with_code_groups() -> Vec<u8> {
    let one_symbol = |symbol| [(1, 1), (0, 1), (1, 1), (symbol, 8)];
    // The signature, the size, no alpha, version 0, no transform, and a colour cache of 11 bits.
    let mut fields = vec![(0x2f, 8), (15, 14), (15, 14), (0, 4), (0, 1), (1, 1), (11, 4)];
    // An entropy image of one pixel, without a colour cache, which names the last group.
    fields.extend([(1, 1), (2, 3), (0, 1)]);
    fields.extend([255, 255, 0, 0, 0].map(one_symbol).as_flattened());
    // A green code of 2,048 symbols. Their length, 11, is the 15th that a code can list.
    let mut group = vec![(0, 1), (15 - 4, 4), (0, 21), (0, 21), (1, 3), (1, 1), (5, 3), (2046, 12)];
    group.extend([0; 4].map(one_symbol).as_flattened());
    fields.extend(group.repeat(1 << 16));
    fields.extend([(0, 11); 256]);
    webp(&riff_chunk(b"VP8L", &pack(&fields)))
}

/// A WebP of 16x16 pixels whose lossy frame has 16,383x16,383.
fn webp_with_large_frame() -> Vec<u8> {
    let canvas = pack(&[(0, 32), (15, 24), (15, 24)]);
    // A shown key frame, the length of its first partition, the start code and the size.
    let header = pack(&[(0x10, 5), (64, 19), (0x2a_019d, 24), (16_383, 16), (16_383, 16)]);
    let frame = [header, vec![0; 1000]].concat();
    webp(&[riff_chunk(b"VP8X", &canvas), riff_chunk(b"VP8 ", &frame)].concat())
}

fn webp(chunks: &[u8]) -> Vec<u8> {
    riff_chunk(b"RIFF", &[b"WEBP", chunks].concat())
}

fn riff_chunk(id: &[u8; 4], data: &[u8]) -> Vec<u8> {
    [id, &(data.len() as u32).to_le_bytes(), data, &vec![0; data.len() % 2]].concat()
}

/// A square, half-transparent PNG with more chunks before its pixels.
fn transparent_png(side: u32, more_chunks: &[u8]) -> Vec<u8> {
    let header = [&side.to_be_bytes()[..], &side.to_be_bytes(), &[8, 6, 0, 0, 0]].concat();
    let row = [vec![0], [200, 100, 50, 128].repeat(side as usize)].concat();
    let pixels = png_chunk(b"IDAT", &zlib(&row, side));
    let start = b"\x89PNG\r\n\x1a\n";
    [start, &png_chunk(b"IHDR", &header)[..], more_chunks, &pixels, &png_chunk(b"IEND", &[])]
        .concat()
}

fn png_chunk(kind: &[u8; 4], data: &[u8]) -> Vec<u8> {
    let mut crc = Crc::new();
    crc.update(kind);
    crc.update(data);
    [&(data.len() as u32).to_be_bytes(), kind, data, &crc.sum().to_be_bytes()].concat()
}

fn zlib(piece: &[u8], repeats: u32) -> Vec<u8> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::default());
    (0..repeats).for_each(|_| encoder.write_all(piece).unwrap());
    encoder.finish().unwrap()
}
