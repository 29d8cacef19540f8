//! How row values are encoded: an optional head line, the format version unless it is 1, then JSON.
//!
//! A row is written in the oldest format that can express it. A row with a newer format or an
//! unknown field is never decoded, so it can be neither misread nor rewritten without that field.

use std::sync::Arc;

use dulse_catalog::{Catalog, Row};
use serde::{Serialize, de::DeserializeOwned};

use crate::error::{Error, Result};

/// A type that is stored as the value of a catalog row.
pub trait RowValue: Serialize + DeserializeOwned {
    const NEWEST_FORMAT: u32 = 1;

    /// Returns the format version to write. A type with several formats must choose the oldest that
    /// can express the value.
    fn format(&self) -> u32 {
        Self::NEWEST_FORMAT
    }

    /// Returns a one-line summary of the value, which scans can fetch without the rest.
    fn head(&self) -> Option<String> {
        None
    }
}

/// A decoded row, with its key and the revision at which it was read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stored<T> {
    pub key: String,
    pub revision: u64,
    pub value: T,
}

impl<T: RowValue> Stored<T> {
    pub fn decode(key: &str, row: &Row) -> Result<Self> {
        Ok(Self { key: key.to_owned(), revision: row.revision, value: decode(key, &row.value)? })
    }
}

/// The result of reading one key, not yet decoded.
pub struct Lookup {
    pub key: String,
    pub row: Option<Row>,
}

impl Lookup {
    pub fn decode<T: RowValue>(&self) -> Result<Option<Stored<T>>> {
        self.row.as_ref().map(|row| Stored::decode(&self.key, row)).transpose()
    }
}

/// Reads several rows from one consistent state of the catalog.
pub async fn lookup<const N: usize>(
    catalog: &dyn Catalog,
    keys: [String; N],
) -> Result<[Lookup; N]> {
    let mut rows = catalog.get(&keys).await?.into_iter();
    if rows.len() != N {
        return Err(Error::internal(format!("the catalog returned {} of {N} rows", rows.len())));
    }
    Ok(keys.map(|key| Lookup { key, row: rows.next().flatten() }))
}

pub async fn get<T: RowValue>(catalog: &dyn Catalog, key: String) -> Result<Option<Stored<T>>> {
    let [found] = lookup(catalog, [key]).await?;
    found.decode()
}

pub fn encode(value: &impl RowValue) -> Result<Arc<str>> {
    let head = value.head().map(|head| head + "\n").unwrap_or_default();
    let json = serde_json::to_string(value).map_err(Error::internal)?;
    Ok(match value.format() {
        1 => format!("{head}{json}").into(),
        format => format!("{head}{format}{json}").into(),
    })
}

pub fn decode<T: RowValue>(key: &str, text: &str) -> Result<T> {
    let body = text.split_once('\n').map_or(text, |(_, body)| body);
    let (digits, json) = body.split_at(body.bytes().take_while(u8::is_ascii_digit).count());
    let format = if digits.is_empty() { 1 } else { digits.parse().unwrap_or(u32::MAX) };
    if format > T::NEWEST_FORMAT {
        return Err(Error::NewerFormat { key: key.to_owned(), format });
    }
    // Omit the parser's own message, which may quote a secret key.
    serde_json::from_str(json).map_err(|error| {
        Error::Corrupt(format!("catalog row {key:?} is invalid at column {}", error.column()))
    })
}
