//! The formats of `catalog.redb`, which holds the rows as of one position in the Raft log.
//!
//! | Table | Version 1 | Version 2 |
//! |---|---|---|
//! | `rows` | key → revision, value | key → revision (8 bytes), checksum (4), value |
//! | `meta` | `version`, `applied` | also `rows`, `sum`, and `checksum` of these four |
//!
//! Later versions must keep the `meta` checksum: it tells a newer file from a damaged one.

use std::{io, ops::Bound, path::Path, sync::Arc};

use dulse_catalog::checksum::{Digest, row_checksum};
use dulse_shared::{
    memory::Pool,
    wire::{FeatureLevel, Row},
};
use redb::{
    Database, ReadOnlyTable, ReadTransaction, ReadableDatabase, ReadableTableMetadata,
    TableDefinition, TableError,
};

use super::{
    checked_file::CheckedFile,
    corruption::{corrupt, failed, guarded},
    shadow::ShadowFile,
};
use crate::storage::full_disk::Retries;

/// The cache size of a database opened with `open_shadow`. It is small because a scrub or salvage
/// reads each page once.
const SHADOW_CACHE_BYTES: usize = 1 << 20;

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
        if level >= FeatureLevel::PROTECTED_S3 { Self::Checksummed } else { Self::Plain }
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

/// The catalog's open redb database.
pub(super) struct CatalogFile {
    /// The database, which is `None` only during drop.
    database: Option<Database>,
    shadow: Option<ShadowFile>,
    /// Controls whether writes wait for space on a full disk. Disabled while the file is staged,
    /// because deleting a staged file frees its space.
    pub(super) retries: Retries,
}

impl CatalogFile {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Self::open_with_cache(path, Pool::CatalogCache.bytes() as usize)
    }

    /// Opens an existing file after verifying all its pages. Otherwise a commit on corrupt
    /// bookkeeping pages would panic twice within redb and abort the process, again after every
    /// restart.
    pub(super) fn open_verified(path: &Path) -> io::Result<Self> {
        Self::open_shadow(path)?.verify_pages()?;
        Self::open(path)
    }

    pub(super) fn open_with_cache(path: &Path, bytes: usize) -> io::Result<Self> {
        let retries = Retries::default();
        let file = CheckedFile::open(path, retries.clone()).map_err(failed)?;
        let open =
            || redb::Builder::new().set_cache_size(bytes).create_with_backend(file).map_err(failed);
        Ok(Self { database: Some(guarded(open)?), shadow: None, retries })
    }

    /// Opens the file without locking or changing it: redb's writes stay in memory. Nothing may
    /// write to the file during this call.
    pub(super) fn open_shadow(path: &Path) -> io::Result<Self> {
        let shadow = ShadowFile::open(path).map_err(failed)?;
        let mut file = Self::open_on(shadow.clone())?;
        file.shadow = Some(shadow);
        Ok(file)
    }

    pub(super) fn open_on(backend: impl redb::StorageBackend) -> io::Result<Self> {
        let mut builder = redb::Builder::new();
        builder.set_cache_size(SHADOW_CACHE_BYTES);
        let database = guarded(|| builder.create_with_backend(backend).map_err(failed))?;
        Ok(Self { database: Some(database), shadow: None, retries: Retries::default() })
    }

    /// Verifies redb's own page checksums, which its reads ignore.
    pub(super) fn verify_pages(&mut self) -> io::Result<()> {
        let database = self.database.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        guarded(|| database.check_integrity().map(drop).map_err(failed))
    }

    pub(super) fn begin_read(&self) -> io::Result<ReadTransaction> {
        self.database()?.begin_read().map_err(failed)
    }

    /// Durably commits what `fill` writes. `header` must have the new log position, and the digest
    /// from before these writes.
    pub(super) fn write(
        &self,
        header: Header,
        fill: impl FnOnce(&mut Writer) -> io::Result<()>,
    ) -> io::Result<()> {
        guarded(|| {
            let mut transaction = self.database()?.begin_write().map_err(failed)?;
            // Without quick repair, the next start after a crash reads the whole file.
            transaction.set_quick_repair(true);
            {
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
            }
            transaction.commit().map_err(failed)
        })
    }

    fn database(&self) -> io::Result<&Database> {
        Ok(self.database.as_ref().ok_or(io::ErrorKind::NotConnected)?)
    }
}

impl Drop for CatalogFile {
    fn drop(&mut self) {
        self.shadow.iter().for_each(ShadowFile::detach);
        let closed = guarded(|| {
            drop(self.database.take());
            Ok(())
        });
        if let Err(error) = closed {
            tracing::warn!("a catalog file was not closed cleanly: {error}");
        }
    }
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
                Box::new(table.range::<&str>((from, to)).map_err(failed)?.map(|entry| {
                    let (key, stored) = entry.map_err(failed)?;
                    let (revision, value) = stored.value();
                    let row = Row { revision, value: value.into() };
                    Ok(Ok(StoredRow { key: key.value().into(), row, checksum: 0 }))
                }))
            }
            Self::Checksummed(table) => {
                let bounds = (from.map(str::as_bytes), to.map(str::as_bytes));
                Box::new(table.range::<&[u8]>(bounds).map_err(failed)?.map(|entry| {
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
