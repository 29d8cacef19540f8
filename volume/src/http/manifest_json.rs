//! The JSON of a chunk manifest, in the spellings that clients' serializers produce. Pure.
//!
//! An upload must describe exactly one file. A stored manifest may come from SeaweedFS or from a
//! release that checked nothing, so it is read wherever its meaning is clear.

use std::{collections::BTreeSet, fmt};

use axum::http::HeaderValue;
use dulse_shared::{
    id::Fid,
    text_file,
    wire::{Chunk, ChunkList},
};
use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

use crate::format::{MAX_MIME_LEN, MAX_NAME_LEN};
use dulse_shared::form::excerpt;

const FIELDS: [&str; 4] = ["name", "mime", "size", "chunks"];
const CHUNK_FIELDS: [&str; 3] = ["fid", "offset", "size"];
/// The value up to which an `f64` represents every integer exactly.
const MAX_EXACT_FLOAT: f64 = (1_u64 << 53) as f64;

/// Strictly parses an uploaded chunk manifest, and sorts its chunks. An error names the field at
/// fault.
pub(super) fn parse_upload(json: &[u8]) -> Result<ChunkList, String> {
    let json = text_file::decode(json);
    let object = JsonObject::parse(&json)?;
    object.check_unambiguous(&FIELDS)?;
    let chunks = each_chunk(&object, |chunk| {
        chunk.check_unambiguous(&CHUNK_FIELDS)?;
        parse_chunk(chunk)
    })?;
    // Serializers omit the empty list of an empty file, but another field may be a misspelled one.
    if let (None, Some(unknown)) = (object.field("chunks"), object.unknown_field()) {
        return Err(format!("the field chunks is missing, and {unknown:?} is unknown"));
    }
    let ContiguousChunks { chunks, size, gap } = arrange(chunks)?;
    gap.map_or(Ok(()), Err)?;
    check_size(object.number("size")?, size)?;
    let name = object.header_text("name", MAX_NAME_LEN)?;
    let mime = object.header_text("mime", MAX_MIME_LEN)?;
    if mime.as_ref().is_some_and(|mime| HeaderValue::from_bytes(mime.as_bytes()).is_err()) {
        return Err("mime contains a control character".to_owned());
    }
    Ok(ChunkList { name, mime, size, chunks: Some(chunks) })
}

/// Leniently parses a stored chunk manifest. As in SeaweedFS, offsets only order the chunks, unless
/// they suggest that data is missing or repeated.
pub(super) fn parse_stored(json: &[u8]) -> Result<ChunkList, String> {
    let json = text_file::decode(json);
    let object = JsonObject::parse(&json)?;
    let listed = each_chunk(&object, parse_chunk)?;
    // Some clients number their chunks in the field `offset`.
    let offsets: BTreeSet<u64> = listed.iter().map(|chunk| chunk.offset).collect();
    let are_numbered = offsets.into_iter().eq(0..listed.len() as u64);
    let ContiguousChunks { chunks, size, gap } = arrange(listed)?;
    let declared = object.number("size").unwrap_or_default();
    if gap.is_some() || chunks.is_empty() {
        check_size(declared, size)?;
    }
    if let Some(gap) = gap.filter(|_| !are_numbered && declared != Some(size)) {
        return Err(gap);
    }
    let [name, mime] = ["name", "mime"].map(|field| object.string(field).unwrap_or_default());
    Ok(ChunkList { name, mime, size, chunks: Some(chunks) })
}

/// Every valid fid in a manifest's list of chunks, even if the manifest is otherwise invalid.
pub(super) fn listed_fids(json: &[u8]) -> Vec<Fid> {
    let json = text_file::decode(json);
    let chunks =
        JsonObject::parse(&json).and_then(|object| object.list("chunks")).unwrap_or_default();
    chunks.into_iter().filter_map(|chunk| JsonObject::parse(chunk.get()).ok()?.fid().ok()).collect()
}

fn each_chunk(
    manifest: &JsonObject<'_>,
    parse: impl Fn(&JsonObject<'_>) -> Result<Chunk, String>,
) -> Result<Vec<Chunk>, String> {
    let chunks = manifest.list("chunks")?.into_iter().enumerate().map(|(index, chunk)| {
        let chunk = JsonObject::parse(chunk.get()).and_then(|chunk| parse(&chunk));
        chunk.map_err(|why| format!("chunks[{index}]: {why}"))
    });
    chunks.collect()
}

fn parse_chunk(chunk: &JsonObject<'_>) -> Result<Chunk, String> {
    Ok(Chunk {
        fid: chunk.fid()?,
        offset: chunk.number("offset")?.unwrap_or(0),
        size: chunk.number("size")?.ok_or("size is missing")?,
    })
}

/// Fails if the declared size differs from the chunks' total. A declared size of 0 counts as unset.
fn check_size(declared: Option<u64>, size: u64) -> Result<(), String> {
    match declared.filter(|declared| ![0, size].contains(declared)) {
        Some(declared) => Err(format!("size is {declared}, but the chunks have {size} bytes")),
        None => Ok(()),
    }
}

struct ContiguousChunks {
    /// The chunks, with offsets corrected so that each begins where the previous one ends.
    chunks: Vec<Chunk>,
    size: u64,
    /// A message about the first declared offset that was not contiguous, if any.
    gap: Option<String>,
}

/// Sorts the chunks by their declared offsets, and makes the offsets contiguous. If all offsets are
/// 0, the list's order is kept.
fn arrange(mut chunks: Vec<Chunk>) -> Result<ContiguousChunks, String> {
    let has_offsets = chunks.iter().any(|chunk| chunk.offset != 0);
    if has_offsets {
        chunks.sort_by_key(|chunk| (chunk.offset, chunk.size != 0));
    }
    let mut size = 0_u64;
    let mut gap = None;
    for Chunk { fid, offset, size: chunk_size } in &mut chunks {
        if has_offsets && *offset != size && gap.is_none() {
            gap = Some(format!(
                "the chunks are not contiguous: {fid} has the offset {offset} instead of {size}"
            ));
        }
        *offset = size;
        size = size.checked_add(*chunk_size).ok_or("the chunks' total size exceeds 64 bits")?;
    }
    Ok(ContiguousChunks { chunks, size, gap })
}

/// The non-null fields of a JSON object, with unparsed values. Names are matched
/// case-insensitively.
struct JsonObject<'a>(Vec<(String, &'a RawValue)>);

impl<'a> JsonObject<'a> {
    fn parse(json: &'a str) -> Result<Self, String> {
        // Check this first, because serde's error would quote a value of any length.
        if !json.trim_start().starts_with('{') {
            return Err(format!("expected a JSON object, found {:?}", excerpt(json.as_bytes())));
        }
        serde_json::from_str(json).map_err(|error| format!("invalid JSON: {error}"))
    }

    fn spellings(&self, name: &str) -> impl Iterator<Item = &(String, &'a RawValue)> {
        self.0.iter().filter(move |(known, _)| known.eq_ignore_ascii_case(name))
    }

    /// The value of a field. If it is repeated, the last lower-case spelling wins, because earlier
    /// releases read only that; failing that, the last of any spelling.
    fn field(&self, name: &str) -> Option<&'a RawValue> {
        self.spellings(name).max_by_key(|(known, _)| known == name).map(|(_, value)| *value)
    }

    fn check_unambiguous(&self, names: &[&str]) -> Result<(), String> {
        for name in names {
            let chosen = self.field(name).map(RawValue::get);
            if self.spellings(name).any(|(_, value)| Some(value.get()) != chosen) {
                return Err(format!("{name} is repeated with different values"));
            }
        }
        Ok(())
    }

    fn unknown_field(&self) -> Option<String> {
        let is_known = |name: &str| FIELDS.iter().any(|known| known.eq_ignore_ascii_case(name));
        self.0.iter().find(|(name, _)| !is_known(name)).map(|(name, _)| excerpt(name.as_bytes()))
    }

    fn typed<T>(
        &self,
        name: &str,
        expected: &str,
        parse: impl Fn(&'a str) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let Some(value) = self.field(name).map(RawValue::get) else { return Ok(None) };
        let invalid = || format!("{name} must be {expected}, found {}", excerpt(value.as_bytes()));
        parse(value).map(Some).ok_or_else(invalid)
    }

    fn string(&self, name: &str) -> Result<Option<String>, String> {
        self.typed(name, "a string", |json| serde_json::from_str(json).ok())
    }

    fn header_text(&self, name: &str, limit: usize) -> Result<Option<String>, String> {
        match self.string(name)? {
            Some(text) if text.len() > limit => Err(format!("{name} is longer than {limit} bytes")),
            text => Ok(text),
        }
    }

    fn list(&self, name: &str) -> Result<Vec<&'a RawValue>, String> {
        Ok(self.typed(name, "a list", |json| serde_json::from_str(json).ok())?.unwrap_or_default())
    }

    /// Reads an integer field. Strings and floats are accepted too, because serializers write
    /// 64-bit integers that way.
    fn number(&self, name: &str) -> Result<Option<u64>, String> {
        self.typed(name, "a whole number of bytes", |json| {
            let digits = json.trim_matches('"');
            digits.parse().ok().or_else(|| {
                let float: f64 = digits.parse().ok()?;
                let is_whole = float.fract() == 0.0 && (0.0..MAX_EXACT_FLOAT).contains(&float);
                is_whole.then_some(float as u64)
            })
        })
    }

    fn fid(&self) -> Result<Fid, String> {
        let parse = |json| serde_json::from_str(json).ok();
        self.typed("fid", "a fid such as \"3,01637037d6\"", parse)?.ok_or("fid is missing".into())
    }
}

impl<'de> Deserialize<'de> for JsonObject<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(JsonObject(Vec::new()))
    }
}

impl<'de> Visitor<'de> for JsonObject<'de> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry::<String, Option<&RawValue>>()? {
            self.0.extend(value.map(|value| (name, value)));
        }
        Ok(self)
    }
}
