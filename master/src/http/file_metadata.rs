//! Reads a file's metadata from the headers of its download, and decides how a page may preview it.
//! The functions are pure.
//!
//! No preview can run a stored script: SVG is shown as an image, and HTML as its source text.

use axum::http::{HeaderMap, HeaderName, header};
use dulse_shared::{form::file_name, wire::FILE_STORE};

/// The maximum size of a previewed image. A browser loads an image whole, but other previews only
/// in part.
pub(super) const MAX_IMAGE_BYTES: u64 = 16 << 20;
const IMAGES: [&str; 8] = ["avif", "bmp", "gif", "jpeg", "png", "svg+xml", "webp", "x-icon"];
const TEXTS: [&str; 7] = ["javascript", "json", "toml", "x-sh", "x-yaml", "xml", "yaml"];
/// The standard headers that can only come from an upload's metadata. Headers that start with
/// `seaweed-` or `x-` are recognized by their prefix.
const STORED: [&str; 3] = ["cache-control", "content-language", "expires"];
/// The `x-` headers that the server sets itself, and that are therefore not a file's metadata.
const NOT_STORED: [&str; 4] =
    ["x-amz-request-id", "x-content-type-options", "x-file-store", "x-request-id"];

pub(super) struct FileMetadata {
    pub(super) name: Option<String>,
    pub(super) content_type: String,
    pub(super) size_bytes: Option<u64>,
    /// The file's modification time, as an HTTP date.
    pub(super) modified: Option<String>,
    /// The file's ETag, without its quotes.
    pub(super) etag: String,
    /// Whether the fid is that of a chunk manifest.
    pub(super) is_chunked: bool,
    /// Custom metadata, sorted by name.
    pub(super) pairs: Vec<(String, String)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Preview {
    Image,
    Video,
    Audio,
    Text,
    Empty,
    TooLarge,
    Unsupported,
}

impl FileMetadata {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let text = |name: &HeaderName| {
            headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
        };
        let pair = |name: &HeaderName| Some((pair_name(name.as_str())?.to_owned(), text(name)?));
        let mut pairs: Vec<_> = headers.keys().filter_map(pair).collect();
        pairs.sort_unstable();
        Self {
            name: text(&header::CONTENT_DISPOSITION).as_deref().and_then(file_name),
            content_type: text(&header::CONTENT_TYPE).unwrap_or_default(),
            size_bytes: text(&header::CONTENT_LENGTH).and_then(|length| length.parse().ok()),
            modified: text(&header::LAST_MODIFIED),
            etag: text(&header::ETAG).unwrap_or_default().trim_matches('"').to_owned(),
            is_chunked: headers.contains_key(FILE_STORE),
            pairs,
        }
    }

    pub(super) fn preview(&self) -> Preview {
        let essence = self.content_type.split(';').next().unwrap_or_default();
        let essence = essence.trim().to_ascii_lowercase();
        let is_small = self.size_bytes.is_some_and(|bytes| bytes <= MAX_IMAGE_BYTES);
        match essence.split_once('/').unwrap_or_default() {
            _ if self.size_bytes == Some(0) => Preview::Empty,
            ("image", format) if IMAGES.contains(&format) && is_small => Preview::Image,
            ("image", format) if IMAGES.contains(&format) => Preview::TooLarge,
            ("video", _) => Preview::Video,
            ("audio", _) => Preview::Audio,
            ("text", _) => Preview::Text,
            (_, format) if format.ends_with("+json") || format.ends_with("+xml") => Preview::Text,
            ("application", format) if TEXTS.contains(&format) => Preview::Text,
            _ => Preview::Unsupported,
        }
    }
}

fn pair_name(header: &str) -> Option<&str> {
    let is_plain =
        STORED.contains(&header) || (header.starts_with("x-") && !NOT_STORED.contains(&header));
    header.strip_prefix("seaweed-").or(is_plain.then_some(header))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata(headers: &[(&str, &str)]) -> FileMetadata {
        let parsed =
            headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        FileMetadata::of(&parsed.collect())
    }

    #[test]
    fn markup_is_previewed_as_an_image_or_as_text_and_huge_images_not_at_all() {
        for (content_type, length, expected) in [
            ("Image/SVG+xml; a=b", "16777216", Preview::Image),
            ("image/png", "16777217", Preview::TooLarge),
            ("image/png", "unknown", Preview::TooLarge),
            ("text/html", "9000000000", Preview::Text),
            ("application/xhtml+xml", "1", Preview::Text),
            ("image/png, text/html", "1", Preview::Unsupported),
            ("application/pdf", "1", Preview::Unsupported),
            ("video/mp4", "0", Preview::Empty),
        ] {
            let file = metadata(&[("content-type", content_type), ("content-length", length)]);
            assert_eq!(file.preview(), expected, "{content_type}");
        }
    }

    #[test]
    fn custom_metadata_is_listed_once_and_without_the_headers_of_the_server() {
        let file = metadata(&[
            ("x-camera", "b"),
            ("seaweed-author", "a"),
            ("author", "a"),
            ("x-request-id", "1"),
            ("server", "dulse"),
        ]);
        let expected = [("author", "a"), ("x-camera", "b")];
        assert_eq!(file.pairs, expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
}
