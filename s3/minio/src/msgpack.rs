//! Decodes MessagePack values, within limits on their size and depth.

use rmpv::{ValueRef, decode::read_value_ref_with_max_depth};

use crate::error::{Error, Result};

/// The maximum size of an encoded record, which is twice that of a version with 10,000 parts. A
/// decoded value can take 32 times its encoded size.
pub(crate) const MAX_RECORD_BYTES: usize = 2 << 20;
/// The decoder's depth limit. The library counts each level of nesting twice, and MinIO's records
/// have four levels.
const MAX_DEPTH: usize = 16;
/// A depth limit that admits a string, but not a string inside a list or a map.
const SCALAR_DEPTH: usize = 3;

/// Decodes the next value from `input`. Lists and maps are refused, so no size limit is needed.
fn take_scalar<'a>(input: &mut &'a [u8]) -> Result<ValueRef<'a>> {
    match input.first() {
        Some(0x80..=0x9f | 0xdc..=0xdf) => Err(Error::damaged("unexpected list or map")),
        _ => read_value_ref_with_max_depth(input, SCALAR_DEPTH).map_err(Error::damaged),
    }
}

pub(crate) fn take_number(input: &mut &[u8]) -> Result<u64> {
    take_scalar(input)?.as_u64().ok_or_else(|| Error::damaged("expected a number"))
}

pub(crate) fn take_bytes<'a>(input: &mut &'a [u8]) -> Result<&'a [u8]> {
    let whole = *input;
    let length = bytes_of(&take_scalar(input)?)?.len();
    let end = whole.len() - input.len();
    Ok(&whole[end - length..end])
}

/// The bytes of a string or binary value. Go's strings need not be UTF-8, and Go writes an empty
/// slice as nil.
fn bytes_of<'a>(value: &'a ValueRef<'_>) -> Result<&'a [u8]> {
    match value {
        ValueRef::Binary(bytes) => Ok(bytes),
        ValueRef::String(text) => Ok(text.as_bytes()),
        ValueRef::Nil => Ok(&[]),
        _ => Err(Error::damaged("expected a string")),
    }
}

pub(crate) fn decode(mut bytes: &[u8]) -> Result<ValueRef<'_>> {
    if bytes.len() > MAX_RECORD_BYTES {
        return Err(Error::unsupported("a record exceeds 2 MiB"));
    }
    read_value_ref_with_max_depth(&mut bytes, MAX_DEPTH).map_err(Error::damaged)
}

/// A MessagePack map whose keys are field names. An absent field reads as nil.
#[derive(Clone, Copy)]
pub(crate) struct Record<'a>(&'a [(ValueRef<'a>, ValueRef<'a>)]);

impl<'a> Record<'a> {
    pub(crate) fn of(value: &'a ValueRef<'a>) -> Result<Self> {
        match value {
            ValueRef::Map(fields) => Ok(Self(fields)),
            ValueRef::Nil => Ok(Self(&[])),
            _ => Err(Error::damaged("expected a map")),
        }
    }

    pub(crate) fn field(self, name: &str) -> &'a ValueRef<'a> {
        let found = self.0.iter().find(|(key, _)| bytes_of(key) == Ok(name.as_bytes()));
        found.map_or(&ValueRef::Nil, |(_, value)| value)
    }

    pub(crate) fn record(self, name: &str) -> Result<Self> {
        Self::of(self.field(name))
    }

    pub(crate) fn bytes(self, name: &str) -> Result<&'a [u8]> {
        bytes_of(self.field(name))
    }

    pub(crate) fn number(self, name: &str) -> Result<u64> {
        self.field(name).as_u64().ok_or_else(|| invalid(name))
    }

    pub(crate) fn numbers(self, name: &str) -> Result<Vec<u64>> {
        let items = self.field(name).as_array().ok_or_else(|| invalid(name))?;
        items.iter().map(|item| item.as_u64().ok_or_else(|| invalid(name))).collect()
    }

    /// All fields, which must be strings, with their names in lower case.
    pub(crate) fn strings(self) -> impl Iterator<Item = Result<(String, &'a [u8])>> {
        self.0.iter().map(|(name, value)| {
            Ok((String::from_utf8_lossy(bytes_of(name)?).to_ascii_lowercase(), bytes_of(value)?))
        })
    }
}

pub(crate) fn invalid(field: &str) -> Error {
    Error::damaged(format!("the field {field} is missing or invalid"))
}
