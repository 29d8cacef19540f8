//! The sidecar: what a volume's plain files cannot say.
//!
//! `<base>.dulse` is one line of JSON and one line with its CRC-32C, replaced whole. It says whose
//! volume it is, which configuration this copy accepted (its epoch is the fence), in which epochs the
//! log was written, and up to where `.dat` and `.idx` were verified and synced. A sidecar that cannot
//! be read counts as absent.

use std::{io, path::Path};

use dulse_shared::{
    id::{ClusterId, LogIndex, Ts},
    wire::VolumeConfig,
};
use serde::{Deserialize, Serialize};

use super::index_file::IndexFile;
use crate::{
    disk::{Disk, VolumeName, durable_replace, read_small_file},
    engine::counters::Counters,
    replica::EpochHistory,
};

/// The format that is written. Format 1 lacks what has a default here; a higher one is another
/// program's, and the volume is then not opened.
const SIDECAR_VERSION: u32 = 2;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sidecar {
    pub version: u32,
    pub cluster: ClusterId,
    pub config: VolumeConfig,
    #[serde(default)]
    pub history: EpochHistory,
    /// The time of all its needles is over: it never takes writes again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_expired: bool,
    #[serde(flatten)]
    pub file: FileFacts,
    /// What holds instead once a compaction's files have taken the place of the old ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<FileFacts>,
}

/// What a sidecar says of one `.dat`, which is known by its compaction revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FileFacts {
    #[serde(rename = "generation")]
    pub revision: u16,
    /// Records from this offset on were written here and have sums in their padding.
    pub own_from: u64,
    /// Where the log begins in it; before that lies what a compaction kept.
    #[serde(default)]
    pub log: LogStart,
    pub checkpoint: Checkpoint,
}

impl FileFacts {
    /// Whether an index that fits the checkpoint is that of this file. Any index fits an empty one, and those
    /// from before a compaction speak of another file. That of a copy is asked only about bad records.
    pub fn know_their_index(&self) -> bool {
        self.checkpoint.idx_len > 0 || (self.revision == 0 && !self.checkpoint.is_of_copy())
    }
}

/// A place in the file and in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LogStart {
    pub offset: u64,
    pub index: LogIndex,
}

/// A point up to which `.dat` and `.idx` are known to agree and to be durable.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Checkpoint {
    /// Bytes of `.dat` covered.
    pub dat_len: u64,
    /// The index of the record that begins there.
    #[serde(default)]
    pub index: LogIndex,
    /// Bytes of `.idx` covered.
    pub idx_len: u64,
    /// CRC-32C of those bytes of `.idx`.
    pub idx_crc32c: u32,
    pub live_needles: u64,
    /// Bytes of their records.
    pub live_bytes: u64,
    /// Needles overwritten or deleted.
    pub garbage_needles: u64,
    /// The highest stamp covered.
    pub max_ts: Ts,
    /// Seconds since 1970 of the last write covered; 0 if there was none.
    pub modified_at_secs: u64,
}

/// What a sidecar file holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Found {
    Sidecar(Box<Sidecar>),
    /// None that can be read, and why, if there is a file.
    Absent(Option<String>),
    /// One of a newer program.
    Newer(u32),
}

impl Checkpoint {
    /// Of a file from another server, whose index came with it. It fits no index, so that all of the file is
    /// read.
    pub fn of_copy(dat_len: u64) -> Self {
        Self { dat_len, idx_crc32c: 1, ..Self::default() }
    }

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
    /// One that speaks of a single file.
    pub fn new(cluster: ClusterId, config: VolumeConfig, file: FileFacts) -> Self {
        let history = EpochHistory::default();
        let (version, has_expired) = (SIDECAR_VERSION, false);
        Self { version, cluster, config, history, has_expired, file, next: None }
    }

    /// What it says of the `.dat` with this compaction revision, if anything.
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

    /// In format 1 records were not counted: its log begins behind the checkpoint.
    fn upgraded(mut self) -> Self {
        if self.version == 1 {
            for file in std::iter::once(&mut self.file).chain(&mut self.next) {
                file.log = LogStart { offset: file.checkpoint.dat_len, index: LogIndex::default() };
            }
            self.version = SIDECAR_VERSION;
        }
        self
    }

    /// What the sidecar of this volume holds.
    pub fn read(disk: &dyn Disk, dir: &Path, name: &VolumeName) -> io::Result<Found> {
        let bytes = read_small_file(disk, &name.sidecar(dir))?;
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

    /// Replaces the file, durably.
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
        let file = FileFacts { revision: 0, own_from: 8, log, checkpoint };
        let mut sidecar = Sidecar::new(ClusterId::from(9), config, file);
        sidecar.history.begin(Epoch(1), LogIndex(0));
        sidecar
    }

    fn with_checksum(json: &str) -> Vec<u8> {
        format!("{json}\n{:08x}\n", crc32c::crc32c(json.as_bytes())).into_bytes()
    }

    #[test]
    fn the_file_format_stands_still() {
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
