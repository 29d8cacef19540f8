//! Parses MinIO's record of one object version or delete marker.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use crate::{
    checksums,
    content::{Content, Part},
    error::{Error, Result},
    msgpack::{self, Record, invalid},
};

pub(crate) const NULL_VERSION: &str = "null";
const OBJECT: u64 = 1;
const DELETE_MARKER: u64 = 2;
const HIGHWAY_HASH: u64 = 1;
/// The largest block size that is accepted. MinIO has used 10 MiB and 1 MiB.
const MAX_BLOCK_BYTES: u64 = 16 << 20;
const MAX_PARTS: usize = 10_000;
const MAX_PART_BYTES: u64 = 5 << 40;
const INTERNAL: &str = "x-minio-internal-";
/// The name prefixes of internal fields that mark a version as unreadable for dulse, each with the
/// reason.
const UNSUPPORTED: [(&str, &str); 4] = [
    ("server-side-encryption", "it is encrypted"),
    ("encrypted-multipart", "it is encrypted"),
    ("compression", "it is compressed"),
    ("transition-status", "it was moved to another tier"),
];
/// The metadata headers that MinIO stores but never serves.
const HIDDEN: [&str; 2] =
    ["x-amz-meta-x-amz-unencrypted-content-length", "x-amz-meta-x-amz-unencrypted-content-md5"];

#[derive(PartialEq, Eq, Debug)]
pub struct Version {
    /// The version id as S3 shows it: a UUID, or `null`.
    pub id: String,
    pub modified_ns: u64,
    /// The location of the version's data. None for a delete marker.
    pub content: Option<Arc<Content>>,
    /// The version's ETag, metadata, tags and locks, each under its header's name in lower case.
    pub headers: Vec<(String, Vec<u8>)>,
    pub checksums: BTreeMap<String, String>,
}

/// The offset of each version's inline data in `xl.meta`, by version id.
pub(crate) type InlineOffsets<'a> = BTreeMap<&'a [u8], u64>;

impl Version {
    pub fn size(&self) -> u64 {
        self.content.as_ref().map_or(0, |content| content.size())
    }

    pub fn header(&self, name: &str) -> Option<&[u8]> {
        self.headers.iter().find(|(stored, _)| stored == name).map(|(_, value)| &value[..])
    }

    /// Parses one version's record. None if a client has deleted the version, and MinIO keeps it
    /// only to pass the deletion to a tier or a replica.
    pub(crate) fn parse(
        bytes: &[u8],
        dir: &Arc<Path>,
        inline: &InlineOffsets<'_>,
    ) -> Result<Option<Self>> {
        let value = msgpack::decode(bytes)?;
        let outer = Record::of(&value)?;
        let (is_marker, record) = match outer.number("Type")? {
            OBJECT => (false, outer.record("V2Obj")?),
            DELETE_MARKER => (true, outer.record("DelObj")?),
            other => return Err(Error::unsupported(format!("a version has the type {other}"))),
        };
        let mut internal = BTreeMap::new();
        let mut headers = Vec::new();
        for field in record.record("MetaSys")?.strings() {
            let (name, value) = field?;
            internal.insert(name.trim_start_matches(INTERNAL).to_owned(), value);
        }
        for field in record.record("MetaUsr")?.strings() {
            let (name, value) = field?;
            match name.strip_prefix(INTERNAL) {
                Some(name) => _ = internal.entry(name.to_owned()).or_insert(value),
                None if HIDDEN.contains(&&*name) => {}
                None => headers.push((name, value.to_vec())),
            }
        }
        headers.sort();
        if internal.contains_key("free-version")
            || internal.get("purgestatus").is_some_and(|status| !status.is_empty())
        {
            return Ok(None);
        }
        let id = if record.bytes("ID")? == [0; 16] {
            NULL_VERSION.to_owned()
        } else {
            uuid(record, "ID")?
        };
        let mut content = None;
        if !is_marker {
            check_support(record, &internal)?;
            let data_dir = uuid(record, "DDir")?;
            // Without the `inline-data` mark, inline data may belong to an overwritten version.
            let is_current =
                |_: &u64| internal.contains_key("inline-data") || !dir.join(&data_dir).exists();
            content = Some(Arc::new(Content {
                dir: dir.clone(),
                inline_offset: inline.get(id.as_bytes()).copied().filter(is_current),
                data_dir,
                block_bytes: record.number("EcBSize")?,
                parts: parts(record)?,
            }));
        }
        let checksums = checksums::parse(internal.get("crc").copied().unwrap_or_default());
        Ok(Some(Self { id, modified_ns: record.number("MTime")?, content, headers, checksums }))
    }
}

fn check_support(record: Record<'_>, internal: &BTreeMap<String, &[u8]>) -> Result<()> {
    for (start, cause) in UNSUPPORTED {
        if internal.iter().any(|(name, value)| name.starts_with(start) && !value.is_empty()) {
            return Err(Error::unsupported(cause));
        }
    }
    if (record.number("EcM")?, record.number("EcN")?) != (1, 0) {
        return Err(Error::unsupported("it is spread over several drives"));
    }
    if record.number("CSumAlgo")? != HIGHWAY_HASH
        || !(1..=MAX_BLOCK_BYTES).contains(&record.number("EcBSize")?)
    {
        return Err(Error::unsupported("its blocks have an unknown format"));
    }
    Ok(())
}

fn parts(record: Record<'_>) -> Result<Vec<Part>> {
    let numbers = record.numbers("PartNums")?;
    let sizes = record.numbers("PartSizes")?;
    if numbers.len() != sizes.len()
        || sizes.len() > MAX_PARTS
        || sizes.iter().any(|size| *size > MAX_PART_BYTES)
        || sizes.iter().sum::<u64>() != record.number("Size")?
    {
        return Err(invalid("PartSizes"));
    }
    let parts = numbers.into_iter().zip(sizes).scan(0, |end, (number, size)| {
        *end += size;
        Some(Part { number, range: *end - size..*end })
    });
    Ok(parts.collect())
}

fn uuid(record: Record<'_>, field: &str) -> Result<String> {
    let bytes = <[u8; 16]>::try_from(record.bytes(field)?).map_err(|_| invalid(field))?;
    let hex = hex_simd::encode_to_string(bytes, hex_simd::AsciiCase::Lower);
    Ok([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
}
