//! The sidecar: a volume's metadata that the SeaweedFS-compatible files have no place for.
//!
//! `<base>.dulse` is one line of JSON and one line with its CRC-32C, and is replaced atomically. It
//! records the cluster, the last accepted configuration (whose epoch is the fence), the epoch
//! history of the log, and the checkpoint. From feature level 5 on, it also records how far the log
//! is known to be committed, and whether the replica was stale. An invalid sidecar counts as
//! absent.

use std::{io, path::Path};

use dulse_shared::{
    id::{ClusterId, LogIndex, Ts},
    wire::VolumeConfig,
};
use serde::{Deserialize, Serialize};

use super::index_file::IndexFile;
use crate::{
    disk::{Disk, VolumeName, durable_replace, is_bad_sector, read_small_file},
    engine::{counters::Counters, tombstones::DeletedKeys},
    replica::{EpochHistory, StoredStanding},
};

/// The sidecar format that this program writes. Format 1 lacks the fields that have defaults. A
/// higher format comes from a newer release, and the volume is then not opened.
const SIDECAR_VERSION: u32 = 2;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sidecar {
    pub version: u32,
    pub cluster: ClusterId,
    pub config: VolumeConfig,
    #[serde(default)]
    pub history: EpochHistory,
    /// Whether the TTL of every needle has passed. The volume then never accepts writes again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_expired: bool,
    #[serde(flatten)]
    pub file: FileFacts,
    /// The entry for the output of a running compaction. It replaces `file` once the new files have
    /// been swapped in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<FileFacts>,
    /// How far the log is known to be committed, and whether the replica was stale. Sidecars that
    /// were written below feature level 5 lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standing: Option<StoredStanding>,
}

/// The sidecar's entry for one `.dat` file, which is identified by its compaction revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FileFacts {
    #[serde(rename = "generation")]
    pub revision: u16,
    /// The offset from which records were written by dulse, and so have checksums in their padding.
    pub own_from: u64,
    /// Where the log begins in the file. The records before it are those that a compaction kept.
    #[serde(default)]
    pub log: LogStart,
    pub checkpoint: Checkpoint,
    /// What the file's compactions have done with tombstones. It is absent below feature level 10.
    #[serde(default, skip_serializing_if = "DeletedKeys::is_empty")]
    pub deleted: DeletedKeys,
    /// The file has every version that ended after this stamp. It is absent below feature level 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_after: Option<Ts>,
}

impl FileFacts {
    /// Whether an index that matches the checkpoint certainly belongs to this file. Any index
    /// matches an empty checkpoint, including one from before a compaction, which describes another
    /// file. The index of a transferred file is consulted only about corrupt records.
    pub fn know_their_index(&self) -> bool {
        self.checkpoint.idx_len > 0 || (self.revision == 0 && !self.checkpoint.is_of_copy())
    }
}

/// The file offset and the log index of the log's first record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LogStart {
    pub offset: u64,
    pub index: LogIndex,
}

/// A point up to which `.dat` and `.idx` are known to agree and to be durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The length of `.dat` that the checkpoint covers, in bytes.
    pub dat_len: u64,
    /// The log index of the record at `dat_len`.
    #[serde(default)]
    pub index: LogIndex,
    /// The length of `.idx` that the checkpoint covers, in bytes.
    pub idx_len: u64,
    /// The CRC-32C of the first `idx_len` bytes of `.idx`.
    pub idx_crc32c: u32,
    pub live_needles: u64,
    /// Total length of the live records.
    pub live_bytes: u64,
    /// The number of needle versions that were overwritten or deleted.
    pub garbage_needles: u64,
    /// The highest timestamp of the records that the checkpoint covers.
    pub max_ts: Ts,
    /// The time of the last write before the checkpoint, in seconds since 1970; 0 if there was
    /// none.
    pub modified_at_secs: u64,
}

/// The result of reading a sidecar file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Found {
    Sidecar(Box<Sidecar>),
    /// There is no valid sidecar. Holds the reason if a file exists.
    Absent(Option<String>),
    /// The sidecar was written by a newer release, in this format version.
    Newer(u32),
}

impl Checkpoint {
    /// The checkpoint of a file that was transferred from another server together with its index.
    /// It matches no index, which forces recovery to scan the whole file.
    pub fn of_copy(dat_len: u64) -> Self {
        Self { dat_len, idx_crc32c: 1, ..Self::default() }
    }

    /// Whether this is the checkpoint of a transferred file: see [`Checkpoint::of_copy`].
    pub fn is_of_copy(&self) -> bool {
        *self == Self::of_copy(self.dat_len)
    }

    /// A checkpoint over all of a volume file and its index.
    pub fn covering(
        dat_len: u64,
        index: LogIndex,
        idx: &IndexFile,
        counters: &Counters,
        max_ts: Ts,
    ) -> Self {
        Self {
            dat_len,
            index,
            idx_len: idx.len(),
            idx_crc32c: idx.crc(),
            live_needles: counters.live_needles,
            live_bytes: counters.live_bytes,
            garbage_needles: counters.garbage_needles,
            max_ts,
            modified_at_secs: counters.modified_at_secs,
        }
    }
}

impl Sidecar {
    /// Creates a sidecar with no epoch history and no compaction in progress.
    pub fn new(cluster: ClusterId, config: VolumeConfig, file: FileFacts) -> Self {
        let history = EpochHistory::default();
        let version = SIDECAR_VERSION;
        let has_expired = false;
        Self { version, cluster, config, history, has_expired, file, next: None, standing: None }
    }

    /// The entry for the `.dat` with this compaction revision, if any.
    pub fn facts_of(&self, revision: u16) -> Option<FileFacts> {
        [Some(self.file), self.next].into_iter().flatten().find(|file| file.revision == revision)
    }

    pub fn encode(&self) -> io::Result<Vec<u8>> {
        let mut bytes = serde_json::to_vec(self)?;
        let crc = crc32c::crc32c(&bytes);
        bytes.extend_from_slice(format!("\n{crc:08x}\n").as_bytes());
        Ok(bytes)
    }

    pub fn decode(bytes: &[u8]) -> Found {
        let Some((json, crc)) = split(bytes) else {
            return Found::Absent(Some("the checksum line is missing".to_owned()));
        };
        if crc32c::crc32c(json) != crc {
            return Found::Absent(Some("checksum mismatch".to_owned()));
        }
        #[derive(Deserialize)]
        struct Version {
            version: u32,
        }
        match serde_json::from_slice::<Version>(json) {
            Ok(Version { version }) if version > SIDECAR_VERSION => return Found::Newer(version),
            _ => {}
        }
        match serde_json::from_slice::<Self>(json) {
            Ok(sidecar) => Found::Sidecar(Box::new(sidecar.upgraded())),
            Err(error) => Found::Absent(Some(error.to_string())),
        }
    }

    /// Converts format 1, which had no log indexes: its log begins at the checkpoint.
    fn upgraded(mut self) -> Self {
        if self.version == 1 {
            for file in std::iter::once(&mut self.file).chain(&mut self.next) {
                file.log = LogStart { offset: file.checkpoint.dat_len, index: LogIndex::default() };
            }
            self.version = SIDECAR_VERSION;
        }
        self
    }

    /// Reads a volume's sidecar. One on a bad sector, or of another volume, counts as absent.
    pub fn read(disk: &dyn Disk, dir: &Path, name: &VolumeName) -> io::Result<Found> {
        let bytes = match read_small_file(disk, &name.sidecar(dir)) {
            Err(error) if is_bad_sector(&error) => {
                return Ok(Found::Absent(Some(error.to_string())));
            }
            bytes => bytes?,
        };
        let found = bytes.map_or(Found::Absent(None), |bytes| Self::decode(&bytes));
        Ok(match found {
            Found::Sidecar(sidecar) if !sidecar.is_of(name) => {
                let other = sidecar.config.id;
                Found::Absent(Some(format!("the file belongs to volume {other}")))
            }
            found => found,
        })
    }

    fn is_of(&self, name: &VolumeName) -> bool {
        self.config.id == name.id && self.config.collection == name.collection
    }

    /// Durably and atomically replaces the volume's sidecar file.
    pub fn write(&self, disk: &dyn Disk, dir: &Path, name: &VolumeName) -> io::Result<()> {
        durable_replace(disk, &name.sidecar(dir), &self.encode()?)
    }
}

fn split(bytes: &[u8]) -> Option<(&[u8], u32)> {
    let text = bytes.strip_suffix(b"\n")?;
    let at = text.iter().rposition(|byte| *byte == b'\n')?;
    let crc = std::str::from_utf8(text.get(at + 1..)?).ok()?;
    Some((text.get(..at)?, u32::from_str_radix(crc, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use dulse_shared::{
        id::{ReplicaPlacement, ServerId, Ttl, VolumeId},
        wire::{DiskType, Epoch, Incarnation, LastWritable, Member, VolumeState},
    };

    use super::*;

    fn sidecar() -> Sidecar {
        let members = vec![Member { server: ServerId::from(5), run: Incarnation(4) }];
        let config = VolumeConfig {
            id: VolumeId::new(3).unwrap(),
            collection: "pics".parse().unwrap(),
            placement: ReplicaPlacement::default(),
            ttl: Ttl::NONE,
            disk: DiskType::default(),
            closed: false,
            epoch: Epoch(1),
            members: members.clone(),
            state: VolumeState::Writable,
            last_writable: Some(LastWritable { epoch: Epoch(1), members }),
            coding: None,
        };
        let checkpoint = Checkpoint { dat_len: 96, idx_len: 32, ..Checkpoint::default() };
        let log = LogStart { offset: 8, index: LogIndex(0) };
        let file = FileFacts {
            revision: 0,
            own_from: 8,
            log,
            checkpoint,
            deleted: DeletedKeys::default(),
            kept_after: None,
        };
        let mut sidecar = Sidecar::new(ClusterId::from(9), config, file);
        sidecar.history.begin(Epoch(1), LogIndex(0));
        sidecar
    }

    fn with_checksum(json: &str) -> Vec<u8> {
        format!("{json}\n{:08x}\n", crc32c::crc32c(json.as_bytes())).into_bytes()
    }

    #[test]
    fn the_sidecar_keeps_its_format() {
        let expected = concat!(
            r#"{"version":2,"cluster":"00000000000000000000000000000009","#,
            r#""config":{"id":3,"collection":"pics","placement":"000","ttl":"","disk":"hdd","#,
            r#""closed":false,"epoch":1,"#,
            r#""members":[{"server":"00000000000000000000000000000005","run":4}],"#,
            r#""state":{"is":"writable"},"last_writable":{"epoch":1,"#,
            r#""members":[{"server":"00000000000000000000000000000005","run":4}]}},"#,
            r#""history":[[1,0]],"generation":0,"own_from":8,"log":{"offset":8,"index":0},"#,
            r#""checkpoint":{"dat_len":96,"index":0,"idx_len":32,"idx_crc32c":0,"#,
            r#""live_needles":0,"live_bytes":0,"garbage_needles":0,"max_ts":0,"#,
            r#""modified_at_secs":0}}"#,
        );
        let bytes = sidecar().encode().unwrap();
        assert_eq!(String::from_utf8(bytes.clone()).unwrap(), {
            String::from_utf8(with_checksum(expected)).unwrap()
        });
        assert_eq!(Sidecar::decode(&bytes), Found::Sidecar(Box::new(sidecar())));
        let expired = Sidecar { has_expired: true, ..sidecar() };
        assert_eq!(Sidecar::decode(&expired.encode().unwrap()), Found::Sidecar(Box::new(expired)));
    }

    #[test]
    fn the_standing_and_the_writers_keep_their_format() {
        let bytes = with_checksum(
            include_str!("../../../../tests/fixtures/sidecar-standing-1.json").trim_end(),
        );
        let standing = Some(StoredStanding { was_stale: true, committed: LogIndex(6) });
        let Found::Sidecar(sidecar) = Sidecar::decode(&bytes) else { panic!("it is valid") };
        assert_eq!(sidecar.standing, standing);
        assert_eq!(sidecar.encode().unwrap(), bytes);
    }

    #[test]
    fn the_deleted_keys_keep_their_format() {
        let bytes = with_checksum(
            include_str!("../../../../tests/fixtures/sidecar-deleted-keys-1.json").trim_end(),
        );
        let mut expected = sidecar();
        expected.file.deleted = DeletedKeys { floor: 4711, kept_tombstones: 2 };
        assert_eq!(expected.encode().unwrap(), bytes);
        assert_eq!(Sidecar::decode(&bytes), Found::Sidecar(Box::new(expected)));
    }

    #[test]
    fn the_period_keeps_its_format() {
        let bytes = with_checksum(
            include_str!("../../../../tests/fixtures/sidecar-period-1.json").trim_end(),
        );
        let mut expected = sidecar();
        expected.file.kept_after = Some(Ts(1_799_452_800_000_000_000));
        assert_eq!(expected.encode().unwrap(), bytes);
        assert_eq!(Sidecar::decode(&bytes), Found::Sidecar(Box::new(expected)));
    }

    #[test]
    fn a_sidecar_of_format_1_is_read() {
        let old = concat!(
            r#"{"version":1,"cluster":"00000000000000000000000000000009","fence":1,"#,
            r#""config":{"id":3,"collection":"pics","placement":"000","ttl":"","disk":"hdd","#,
            r#""closed":false,"epoch":1,"#,
            r#""members":[{"server":"00000000000000000000000000000005","slot":0}],"#,
            r#""state":{"is":"writable"},"#,
            r#""last_writable":{"epoch":1,"members":[["00000000000000000000000000000005",4]]}},"#,
            r#""generation":0,"own_from":8,"resolved_len":96,"aborted":[],"reconciled":[],"#,
            r#""checkpoint":{"dat_len":96,"idx_len":32,"idx_crc32c":0,"digest":null,"#,
            r#""live_needles":0,"live_bytes":0,"garbage_needles":0,"garbage_bytes":0,"#,
            r#""max_ts":0,"modified_at_secs":0}}"#,
        );
        let Found::Sidecar(found) = Sidecar::decode(&with_checksum(old)) else {
            panic!("it is one")
        };
        let mut expected = sidecar();
        expected.history = EpochHistory::default();
        expected.file.log.offset = 96;
        expected.config.members[0].run = Incarnation(0);
        assert_eq!(*found, expected);
    }

    #[test]
    fn any_flipped_bit_or_cut_makes_a_sidecar_absent() {
        let bytes = sidecar().encode().unwrap();
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let found = Sidecar::decode(&flipped);
            // The case of a hex digit is the one bit that means nothing.
            let is_same = found == Found::Sidecar(Box::new(sidecar()));
            assert!(is_same || matches!(found, Found::Absent(Some(_))), "bit {bit}: {found:?}");
        }
        for len in 0..bytes.len() {
            assert!(matches!(Sidecar::decode(&bytes[..len]), Found::Absent(Some(_))), "{len}");
        }
    }

    #[test]
    fn a_newer_format_is_not_mistaken_for_damage() {
        let newer = Sidecar { version: SIDECAR_VERSION + 1, ..sidecar() };
        assert_eq!(Sidecar::decode(&newer.encode().unwrap()), Found::Newer(SIDECAR_VERSION + 1));
    }
}
