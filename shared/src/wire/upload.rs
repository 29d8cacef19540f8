//! The answers to an upload and a delete, and a file that is stored in chunks.

use std::str::FromStr;

use http::HeaderName;
use serde::{Deserialize, Serialize};

use crate::id::Fid;

/// The answer to a PUT or POST of a needle (201).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UploadResponse {
    /// The file's name; empty when it has none.
    #[serde(default)]
    pub name: String,
    /// Its length in bytes, before compression.
    #[serde(default)]
    pub size: u64,
    /// CRC-32C of the stored bytes, 8 hex digits.
    #[serde(default, rename = "eTag")]
    pub etag: String,
    /// Its type, if stored.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub mime: String,
    /// Base64 MD5 of the bytes, if the client sent it.
    #[serde(default, rename = "contentMd5", skip_serializing_if = "String::is_empty")]
    pub content_md5: String,
}

/// The answer of `/submit` (201).
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SubmitResponse {
    /// CRC-32C of the stored bytes, 8 hex digits.
    #[serde(rename = "eTag")]
    pub etag: String,
    /// The needle's fid.
    pub fid: String,
    /// The file's name.
    #[serde(rename = "fileName")]
    pub file_name: String,
    /// `host:port/fid`, without a scheme.
    #[serde(rename = "fileUrl")]
    pub file_url: String,
    /// Its length in bytes, before compression.
    pub size: u64,
}

/// The answer to a DELETE (202).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeleteResponse {
    /// Bytes that the needle took in its volume, metadata included; never 0.
    pub size: u64,
}

/// On the answer to a read: the file is in chunks, and its ETag is no sum of its bytes.
pub const FILE_STORE: HeaderName = HeaderName::from_static("x-file-store");

/// On an upload that `/submit` relays: the client's query, which the fields of its form must not
/// contradict.
#[doc(hidden)]
pub const SUBMIT_QUERY: HeaderName = HeaderName::from_static("dulse-submit-query");

/// A boolean parameter of the fid API, in the spellings and letter cases that clients send.
#[doc(hidden)]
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

/// What a needle says that stands for a file in chunks. Other programs write null for what is empty.
#[derive(Debug, Serialize, Deserialize)]
pub struct ChunkList {
    /// The file's name.
    #[serde(alias = "Name")]
    pub name: Option<String>,
    /// Its type.
    #[serde(alias = "Mime")]
    pub mime: Option<String>,
    /// Its length in bytes, which follows from the chunks.
    #[serde(skip_deserializing)]
    pub size: u64,
    /// Its parts.
    #[serde(alias = "Chunks")]
    pub chunks: Option<Vec<Chunk>>,
}

impl ChunkList {
    /// Brings the chunks into their order; the length of the file, unless they do not follow on each other.
    pub fn arrange(&mut self) -> Option<u64> {
        let chunks = self.chunks.get_or_insert_default();
        chunks.sort_by_key(|chunk| (chunk.offset, chunk.size));
        chunks.iter().try_fold(0_u64, |end, chunk| {
            end.checked_add(chunk.size).filter(|_| chunk.offset == end)
        })
    }
}

/// A part of a file: a needle of its own.
#[derive(Debug, Serialize, Deserialize)]
pub struct Chunk {
    /// The needle.
    #[serde(alias = "Fid")]
    pub fid: Fid,
    /// Where in the file it begins.
    #[serde(default, alias = "Offset")]
    pub offset: u64,
    /// Its length in bytes.
    #[serde(alias = "Size")]
    pub size: u64,
}
