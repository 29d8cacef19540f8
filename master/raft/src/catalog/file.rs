//! The formats of `catalog.redb`, which holds the rows as of one position in the Raft log.
//!
//! | Table | Version 1 | Version 2 |
//! |---|---|---|
//! | `rows` | key → revision, value | key → revision (8 bytes), checksum (4), value |
//! | `meta` | `version`, `applied` | also `rows`, `sum`, and `checksum` of these four |
//!
//! Later versions must keep the `meta` checksum: it tells a newer file from a damaged one.

use std::{io, ops::Bound, sync::Arc};

use dulse_catalog::checksum::{Digest, row_checksum};
use dulse_shared::wire::{FeatureLevel, Row};
use redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, ReadableTableMetadata, TableDefinition,
    TableError, WriteTransaction,
};

use super::corruption::{corrupt, failed, guarded};

type PlainValue = (u64, &'static str);
type Raw = &'static [u8];

const PLAIN_ROWS: TableDefinition<&str, PlainValue> = TableDefinition::new("rows");
const CHECKSUMMED_ROWS: TableDefinition<Raw, Raw> = TableDefinition::new("rows");
const META: TableDefinition<&str, u64> = TableDefinition::new("meta");

pub(super) type KeyedRow = (Arc<str>, Row);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) enum Format {
    #[default]
    Plain = 1,
    Checksummed = 2,
}

impl From<FeatureLevel> for Format {
    fn from(level: FeatureLevel) -> Self {
        if level >= FeatureLevel::CHECKSUMMED_CATALOG { Self::Checksummed } else { Self::Plain }
    }
}

/// The metadata that a catalog file records about its rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Header {
    pub(super) format: Format,
    /// The index of the last log entry that changed the file's rows.
    pub(super) applied: u64,
    /// The row count and combined checksum of all rows. The plain format has only the row count.
    pub(super) digest: Digest,
}

impl Header {
    pub(super) fn read(transaction: &ReadTransaction) -> io::Result<Self> {
        let meta = transaction.open_table(META).map_err(failed)?;
        let number = |name| match meta.get(name).map_err(failed)? {
            Some(number) => Ok(number.value()),
            None => Err(corrupt(format!("the catalog header has no `{name}` field"))),
        };
        let version = number("version")?;
        let applied = number("applied")?;
        if version == Format::Plain as u64 {
            let rows = transaction.open_table(PLAIN_ROWS).map_err(failed)?.len().map_err(failed)?;
            return Ok(Self { format: Format::Plain, applied, digest: Digest { rows, sum: 0 } });
        }
        let digest = Digest { rows: number("rows")?, sum: number("sum")? };
        if number("checksum")? != header_checksum(version, applied, digest) {
            return Err(corrupt("checksum mismatch in the header"));
        }
        if version != Format::Checksummed as u64 {
            let message =
                format!("unsupported catalog file version {version}: install a newer dulse");
            return Err(io::Error::other(message));
        }
        Ok(Self { format: Format::Checksummed, applied, digest })
    }

    fn fields(self) -> Vec<(&'static str, u64)> {
        let Self { format, applied, digest } = self;
        let mut fields = vec![("version", format as u64), ("applied", applied)];
        if format == Format::Checksummed {
            let checksum = header_checksum(format as u64, applied, digest);
            fields.extend([("rows", digest.rows), ("sum", digest.sum), ("checksum", checksum)]);
        }
        fields
    }
}

fn header_checksum(version: u64, applied: u64, digest: Digest) -> u64 {
    let numbers = [version, applied, digest.rows, digest.sum].map(u64::to_le_bytes);
    crc32c::crc32c(numbers.as_flattened()).into()
}

/// Writes what `fill` writes, and then `header`, in `transaction`. `header` must have the new log
/// position, and the digest from before these writes.
pub(super) fn write_tables(
    transaction: &WriteTransaction,
    header: Header,
    fill: impl FnOnce(&mut Writer) -> io::Result<()>,
) -> io::Result<()> {
    let mut digest = header.digest;
    let writer = match header.format {
        Format::Plain => transaction.open_table(PLAIN_ROWS).map(Writer::Plain),
        Format::Checksummed => transaction
            .open_table(CHECKSUMMED_ROWS)
            .map(|table| Writer::Checksummed(table, &mut digest)),
    };
    fill(&mut writer.map_err(failed)?)?;
    let mut meta = transaction.open_table(META).map_err(failed)?;
    for (name, number) in (Header { digest, ..header }).fields() {
        meta.insert(name, number).map_err(failed)?;
    }
    Ok(())
}

/// Changes rows within a transaction.
pub(super) enum Writer<'a> {
    Plain(redb::Table<'a, &'static str, PlainValue>),
    Checksummed(redb::Table<'a, Raw, Raw>, &'a mut Digest),
}

impl Writer<'_> {
    /// Writes the row at `key`, or deletes it if `row` is `None`.
    pub(super) fn set(&mut self, key: &str, row: Option<&Row>) -> io::Result<()> {
        match (self, row) {
            (Self::Plain(table), Some(row)) => {
                table.insert(key, (row.revision, &*row.value)).map(drop).map_err(failed)
            }
            (Self::Plain(table), None) => table.remove(key).map(drop).map_err(failed),
            (Self::Checksummed(table, digest), row) => {
                let old = match row {
                    Some(Row { revision, value }) => {
                        let key = key.as_bytes();
                        let value = value.as_bytes();
                        let checksum = row_checksum(key, *revision, value);
                        digest.add(checksum);
                        let parts = [&revision.to_le_bytes()[..], &checksum.to_le_bytes(), value];
                        table.insert(key, &*parts.concat())
                    }
                    None => table.remove(key.as_bytes()),
                };
                if let Some(old) = old.map_err(failed)? {
                    digest.remove(decode(key.as_bytes(), old.value())?.checksum);
                }
                Ok(())
            }
        }
    }
}

/// A row that passed verification.
pub(super) struct StoredRow {
    pub(super) key: Arc<str>,
    pub(super) row: Row,
    /// The row's checksum, or 0 in the plain format, which has none.
    pub(super) checksum: u32,
}

fn decode(key: &[u8], stored: &[u8]) -> io::Result<StoredRow> {
    let verified = || {
        let (revision, rest) = stored.split_first_chunk()?;
        let (checksum, value) = rest.split_first_chunk()?;
        let revision = u64::from_le_bytes(*revision);
        let checksum = u32::from_le_bytes(*checksum);
        (row_checksum(key, revision, value) == checksum).then_some(())?;
        let row = Row { revision, value: str::from_utf8(value).ok()?.into() };
        Some(StoredRow { key: str::from_utf8(key).ok()?.into(), row, checksum })
    };
    // The message omits the key, because it reaches clients and the public status page.
    verified().ok_or_else(|| corrupt("checksum mismatch in a row"))
}

/// The table of rows as one read transaction sees it. The file must stay open while the table is in
/// use.
pub(super) enum Table {
    Plain(ReadOnlyTable<&'static str, PlainValue>),
    Checksummed(ReadOnlyTable<Raw, Raw>),
}

/// The result of advancing a [`Range`]. The outer error means a corrupt page, and ends the range.
/// The inner error means one corrupt row.
pub(super) type Step = io::Result<Option<io::Result<StoredRow>>>;

/// An iterator over the rows of a key range, from either end.
pub(super) struct Range(
    Box<dyn DoubleEndedIterator<Item = io::Result<io::Result<StoredRow>>> + Send>,
);

impl Table {
    pub(super) fn open(transaction: &ReadTransaction) -> io::Result<Self> {
        match transaction.open_table(CHECKSUMMED_ROWS) {
            Err(TableError::TableTypeMismatch { .. }) => {
                transaction.open_table(PLAIN_ROWS).map(Self::Plain).map_err(failed)
            }
            table => table.map(Self::Checksummed).map_err(failed),
        }
    }

    pub(super) fn range(&self, from: Bound<&str>, to: Bound<&str>) -> io::Result<Range> {
        Ok(Range(match self {
            Self::Plain(table) => {
                Box::new(table.range_owned((from, to)).map_err(failed)?.map(|entry| {
                    let (key, stored) = entry.map_err(failed)?;
                    let (revision, value) = stored.value();
                    let row = Row { revision, value: value.into() };
                    Ok(Ok(StoredRow { key: key.value().into(), row, checksum: 0 }))
                }))
            }
            Self::Checksummed(table) => {
                let bounds = (from.map(str::as_bytes), to.map(str::as_bytes));
                Box::new(table.range_owned(bounds).map_err(failed)?.map(|entry| {
                    let (key, stored) = entry.map_err(failed)?;
                    Ok(decode(key.value(), stored.value()))
                }))
            }
        }))
    }
}

impl Range {
    pub(super) fn forward(&mut self) -> Step {
        guarded(|| self.0.next().transpose())
    }

    pub(super) fn backward(&mut self) -> Step {
        guarded(|| self.0.next_back().transpose())
    }
}
