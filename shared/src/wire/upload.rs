//! The responses to uploads and deletes, and the chunk manifest of a large file.

use std::str::FromStr;

use http::HeaderName;
use serde::{Deserialize, Serialize};

use crate::id::Fid;

/// The response to a PUT or POST of a needle (201).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UploadResponse {
    /// The file's name; empty when it has none.
    #[serde(default)]
    pub name: String,
    /// The file's length in bytes, before compression.
    #[serde(default)]
    pub size: u64,
    /// CRC-32C of the stored bytes, 8 hex digits.
    #[serde(default, rename = "eTag")]
    pub etag: String,
    /// The file's content type; empty if none was stored.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub mime: String,
    /// Base64 MD5 of the bytes, if the client sent it.
    #[serde(default, rename = "contentMd5", skip_serializing_if = "String::is_empty")]
    pub content_md5: String,
}

/// The response of `/submit` (201).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SubmitResponse {
    /// CRC-32C of the stored bytes, 8 hex digits.
    #[serde(rename = "eTag")]
    pub etag: String,
    pub fid: String,
    #[serde(rename = "fileName")]
    pub file_name: String,
    /// The file's URL as `host:port/fid`, without a scheme.
    #[serde(rename = "fileUrl")]
    pub file_url: String,
    /// The file's length in bytes, before compression.
    pub size: u64,
}

/// The response to a DELETE (202).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeleteResponse {
    /// The size of the needle's record, including metadata; never 0.
    pub size: u64,
}

/// The header that marks the response for a chunked file, whose ETag is not a checksum of its
/// content.
pub const FILE_STORE: HeaderName = HeaderName::from_static("x-file-store");

/// The header that carries the client's query string on an upload that `/submit` relays. The fields
/// of the upload's form must not contradict that query.
pub const SUBMIT_QUERY: HeaderName = HeaderName::from_static("dulse-submit-query");

/// A boolean parameter of the fid API, in the spellings and letter cases that clients send.
#[derive(Clone, Copy, Debug)]
pub struct QueryFlag(pub bool);

impl FromStr for QueryFlag {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.to_ascii_lowercase().as_str() {
            "true" | "t" | "1" | "yes" | "y" | "on" => Ok(Self(true)),
            "false" | "f" | "0" | "no" | "n" | "off" => Ok(Self(false)),
            _ => Err("expected true or false"),
        }
    }
}

/// A chunk manifest: the content of a needle that represents a chunked file. Other programs write
/// `null` for empty fields.
#[derive(Debug, Serialize, Deserialize)]
pub struct ChunkList {
    #[serde(alias = "Name")]
    pub name: Option<String>,
    /// The content type.
    #[serde(alias = "Mime")]
    pub mime: Option<String>,
    /// The file's length. It is ignored on input, because the chunks determine it.
    #[serde(skip_deserializing)]
    pub size: u64,
    #[serde(alias = "Chunks")]
    pub chunks: Option<Vec<Chunk>>,
}

impl ChunkList {
    /// Sorts the chunks by offset and returns the file's length; `None` if they have gaps or overlap.
    pub fn arrange(&mut self) -> Option<u64> {
        let chunks = self.chunks.get_or_insert_default();
        chunks.sort_by_key(|chunk| (chunk.offset, chunk.size));
        chunks.iter().try_fold(0_u64, |end, chunk| {
            end.checked_add(chunk.size).filter(|_| chunk.offset == end)
        })
    }
}

/// A part of a file, stored as a separate needle.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Chunk {
    #[serde(alias = "Fid")]
    pub fid: Fid,
    /// The chunk's byte offset in the file.
    #[serde(default, alias = "Offset")]
    pub offset: u64,
    /// The chunk's length in bytes.
    #[serde(alias = "Size")]
    pub size: u64,
}
