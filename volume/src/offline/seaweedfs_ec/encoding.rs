//! How a volume was encoded, according to all its `.vif` and `.ecsum` files.
//!
//! Files that contradict each other come from different encodings, whose shards must not be mixed.

use std::path::Path;

use dulse_shared_codec::Code;
use serde_json::Value;

use super::{checksums::Checksums, layout::BlockSizes, sources::EcVolume};
use crate::{
    disk::{Disk, read_small_file},
    format::OffsetWidth,
    offline::directory::OfflineError,
};

const DEFAULT_SHARDS: (u64, u64) = (10, 4);

#[derive(Debug)]
pub(super) struct Encoding {
    pub(super) code: Code,
    /// Whether the default code is assumed, because no file records the shard counts.
    pub(super) is_code_assumed: bool,
    /// The length of the original volume file.
    pub(super) dat_bytes: Option<u64>,
    pub(super) block_bytes: Option<u64>,
    pub(super) shard_bytes: Option<u64>,
    pub(super) expire_at_secs: u64,
    pub(super) checksums: Option<Checksums>,
}

/// A value on which all files that record it must agree.
struct AgreedValue<'a, T> {
    what: &'static str,
    found: Option<(T, &'a Path)>,
}

impl<'a, T: PartialEq> AgreedValue<'a, T> {
    fn on(what: &'static str) -> Self {
        Self { what, found: None }
    }

    fn record(&mut self, value: Option<T>, path: &'a Path) -> Result<(), OfflineError> {
        match (&self.found, value) {
            (None, Some(value)) => self.found = Some((value, path)),
            (Some((known, first)), Some(value)) if *known != value => {
                return Err(different_encodings(first, path, self.what));
            }
            _ => {}
        }
        Ok(())
    }

    fn value(self) -> Option<T> {
        self.found.map(|(value, _)| value)
    }
}

pub(super) fn different_encodings(one: &Path, other: &Path, what: &str) -> OfflineError {
    OfflineError(format!(
        "{} and {} disagree on {what}, so one is corrupt or they come from different encodings: \
         import this volume with --volume, and omit the directories with outdated files",
        one.display(),
        other.display()
    ))
}

impl Encoding {
    pub(super) fn read(
        disk: &dyn Disk,
        volume: &EcVolume,
        sizes: BlockSizes,
        warnings: &mut Vec<String>,
    ) -> Result<Self, OfflineError> {
        let mut time = AgreedValue::on("encodeTsNs");
        let mut counts = AgreedValue::on("the shard counts");
        let mut dat = AgreedValue::on("datFileSize");
        let mut block = AgreedValue::on("blockSize");
        let mut expire_at_secs = 0;
        let parse_json = |text: &[u8]| serde_json::from_slice(text).ok().filter(Value::is_object);
        for path in &volume.infos {
            let Some(vif) = read_valid(disk, path, parse_json, warnings) else { continue };
            let config = &vif["ecShardConfig"];
            time.record(number(&config["encodeTsNs"]), path)?;
            dat.record(number(&vif["datFileSize"]), path)?;
            block.record(number(&config["blockSize"]), path)?;
            let parity = number(&config["parityShards"]).unwrap_or(0);
            counts.record(number(&config["dataShards"]).map(|data| (data, parity)), path)?;
            expire_at_secs = expire_at_secs.max(number(&vif["expireAtSec"]).unwrap_or(0));
        }
        let mut checksums = AgreedValue::on("the shard checksums");
        let parse_checksums = |file: &[u8]| {
            Checksums::parse(file)
                .filter(|found| found.span_bytes.is_multiple_of(sizes.small_bytes))
        };
        for path in &volume.checksums {
            let Some(found) = read_valid(disk, path, parse_checksums, warnings) else { continue };
            let data = found.code.data_shards();
            let parity = found.code.parity_shards();
            counts.record(Some((data as u64, parity as u64)), path)?;
            block.record(Some(found.block_bytes).filter(|bytes| *bytes != 0), path)?;
            checksums.record(Some(found), path)?;
        }
        let counts = counts.value();
        let checksums = checksums.value();
        let (data, parity) = counts.unwrap_or(DEFAULT_SHARDS);
        let count = |count| usize::try_from(count).unwrap_or(usize::MAX);
        let code = Code::new(count(data), count(parity)).map_err(|error| invalid(&error))?;
        let dat_bytes = dat.value();
        let block_bytes = block.value();
        let unit = block_bytes.unwrap_or(sizes.small_bytes);
        let max_bytes = OffsetWidth::Five.max_bytes();
        if !unit.is_multiple_of(sizes.small_bytes) || unit.max(dat_bytes.unwrap_or(0)) > max_bytes {
            return Err(invalid(&"datFileSize or blockSize is out of range"));
        }
        let by_length = dat_bytes.map(|bytes| bytes.div_ceil(data * unit) * unit);
        let by_checksums = checksums.as_ref().map(|checksums| checksums.shard_bytes);
        if by_length.zip(by_checksums).is_some_and(|(one, other)| one != other) {
            return Err(invalid(&"datFileSize contradicts the shard length in .ecsum"));
        }
        Ok(Self {
            code,
            is_code_assumed: counts.is_none(),
            dat_bytes,
            block_bytes,
            shard_bytes: by_length.or(by_checksums).or(block_bytes),
            expire_at_secs,
            checksums,
        })
    }
}

fn invalid(reason: &dyn std::fmt::Display) -> OfflineError {
    OfflineError(format!("the .vif file is invalid ({reason}): restore it, or move it away"))
}

/// Reads and parses a `.vif` or `.ecsum` file. An unusable file only causes a warning, because an
/// import can do without it.
fn read_valid<T>(
    disk: &dyn Disk,
    path: &Path,
    parse: impl Fn(&[u8]) -> Option<T>,
    warnings: &mut Vec<String>,
) -> Option<T> {
    let reason = match read_small_file(disk, path).map(|file| parse(&file.unwrap_or_default())) {
        Ok(Some(parsed)) => return Some(parsed),
        Ok(None) => "it is corrupt or has an unknown format".to_owned(),
        Err(error) => error.to_string(),
    };
    warnings.push(format!("ignoring {}: {reason}", path.display()));
    None
}

/// Reads a number from a `.vif` file, where 64-bit numbers are strings. 0 means unknown, and yields
/// `None`.
fn number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.parse().ok()).filter(|number| *number != 0)
}
