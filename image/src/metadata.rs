//! Removes the metadata of an image that needs no other change, without decoding it.
//!
//! Only the parts that are known to affect the display stay, so an animation keeps its frames.

use bytes::Bytes;
use image::ImageFormat;
use img_parts::{
    jpeg::{Jpeg, JpegSegment, markers},
    png::{Png, PngChunk},
    webp::{CHUNK_VP8X, WebP},
};

/// The PNG chunks that describe colours without an ICC profile.
const PNG_COLOUR_CHUNKS: [&[u8; 4]; 4] = [b"cHRM", b"cICP", b"gAMA", b"sRGB"];
/// The length of `cHRM`, the longest of those chunks.
const MAX_COLOUR_CHUNK_BYTES: usize = 32;
const PNG_IMAGE_CHUNKS: [&[u8; 4]; 10] =
    [b"IHDR", b"PLTE", b"IDAT", b"IEND", b"tRNS", b"iCCP", b"sBIT", b"acTL", b"fcTL", b"fdAT"];
/// The length of a JFIF header up to the size of its preview.
const JFIF_BYTES: usize = 12;
const WEBP_IMAGE_CHUNKS: [&[u8; 4]; 7] =
    [b"VP8 ", b"VP8L", b"VP8X", b"ALPH", b"ANIM", b"ANMF", b"ICCP"];
/// The flags in a WebP's header that announce EXIF and XMP.
const WEBP_METADATA_FLAGS: u8 = 0b1100;

/// The image without EXIF, XMP, previews and comments. `None` if it must be encoded again to remove them.
pub(crate) fn strip(source: Bytes, format: ImageFormat) -> Option<Bytes> {
    match format {
        ImageFormat::Jpeg => strip_jpeg(source),
        ImageFormat::Png => strip_png(source),
        ImageFormat::WebP => strip_webp(source),
        _ => strip_gif(&source),
    }
}

fn strip_jpeg(source: Bytes) -> Option<Bytes> {
    let is_metadata =
        |marker| (markers::APP0..=markers::APP15).contains(&marker) || marker == markers::COM;
    let is_shown = |segment: &JpegSegment| match segment.marker() {
        markers::APP0 => segment.contents().starts_with(b"JFIF\0"),
        markers::APP2 => segment.contents().starts_with(b"ICC_PROFILE\0"),
        markers::APP14 => segment.contents().starts_with(b"Adobe"),
        marker => !is_metadata(marker),
    };
    let mut jpeg = Jpeg::from_bytes(source).ok()?;
    jpeg.segments_mut().retain(is_shown);
    // An editor may have left the picture before its crop in the header's preview.
    for header in jpeg.segments_mut().iter_mut().filter(|it| it.marker() == markers::APP0) {
        let contents = [header.contents().get(..JFIF_BYTES)?, &[0, 0]].concat();
        *header = JpegSegment::new_with_contents(markers::APP0, contents.into());
    }
    // The parser takes all that follows the first scan for its data. More metadata may lie between
    // the scans, and phones append further images and videos, with their own positions.
    let scans = jpeg.segments().iter().find(|segment| segment.has_entropy())?;
    let scans_len = scans.len_with_entropy() - scans.len();
    let stripped = jpeg.encoder().bytes();
    let start = stripped.len().checked_sub(scans_len)?;
    let ends_scans =
        |pair: &[u8]| pair[0] == 0xff && (pair[1] == markers::EOI || is_metadata(pair[1]));
    let end = start + stripped[start..].windows(2).position(ends_scans)?;
    (end + 2 == stripped.len()).then_some(stripped)
}

fn strip_png(source: Bytes) -> Option<Bytes> {
    let mut png = Png::from_bytes(source).ok()?;
    png.chunks_mut().retain(|chunk| {
        PNG_IMAGE_CHUNKS.contains(&&chunk.kind()) || PNG_COLOUR_CHUNKS.contains(&&chunk.kind())
    });
    Some(png.encoder().bytes())
}

fn strip_webp(source: Bytes) -> Option<Bytes> {
    /// The offset of the flags: after the RIFF header, and the header of the first chunk.
    const FLAGS_OFFSET: usize = 20;
    let mut webp = WebP::from_bytes(source).ok()?;
    webp.chunks_mut().retain(|chunk| WEBP_IMAGE_CHUNKS.contains(&&chunk.id()));
    let has_flags = webp.chunks().first()?.id() == CHUNK_VP8X;
    let mut stripped = Vec::from(webp.encoder().bytes());
    if has_flags {
        *stripped.get_mut(FLAGS_OFFSET)? &= !WEBP_METADATA_FLAGS;
    }
    Some(stripped.into())
}

fn strip_gif(source: &[u8]) -> Option<Bytes> {
    let mut options = gif::DecodeOptions::new();
    options.skip_frame_decoding(true);
    let mut decoder = options.read_info(source).ok()?;
    let palette = decoder.global_palette().unwrap_or_default();
    let mut encoder =
        gif::Encoder::new(Vec::new(), decoder.width(), decoder.height(), palette).ok()?;
    encoder.set_repeat(decoder.repeat()).ok()?;
    while let Some(frame) = decoder.read_next_frame().ok()? {
        encoder.write_lzw_pre_encoded_frame(frame).ok()?;
    }
    Some(encoder.into_inner().ok()?.into())
}

/// Copies the chunks in which a PNG gives its gamma and primaries. Another format has none.
pub(crate) fn png_colour_chunks(source: Bytes) -> Vec<PngChunk> {
    let Ok(png) = Png::from_bytes(source) else { return Vec::new() };
    let chunks = PNG_COLOUR_CHUNKS.iter().filter_map(|kind| png.chunk_by_type(**kind));
    let valid = chunks.filter(|chunk| chunk.contents().len() <= MAX_COLOUR_CHUNK_BYTES);
    valid.map(|chunk| PngChunk::new(chunk.kind(), chunk.contents().to_vec().into())).collect()
}
