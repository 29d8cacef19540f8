//! An erasure-coded volume on three simulated servers, and what its import must contain.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use dulse_shared::id::{Cookie, NeedleKey, Ts};
use dulse_shared_codec::Code;
use dulse_volume::{
    disk::{Disk, simulated::SimulatedDisk},
    format::{IndexRow, NeedleMeta, NewNeedle, Offset, OffsetWidth, RowSize, encode_tombstone},
    offline::{
        check::check_dir,
        seaweedfs_ec::{BlockSizes, ImportOptions, ImportReport, Importer, Outcome, find_volumes},
    },
};
use serde_json::json;

pub const SMALL: usize = 64;
pub const LARGE: usize = 8 * SMALL;
pub const SERVERS: usize = 3;
pub const OUT: &str = "/out";
/// The bytes that one shard checksum covers.
const SPAN: usize = 4 * SMALL;

#[derive(Clone, Copy, Debug)]
pub struct Spec {
    pub shards: (usize, usize),
    pub width: OffsetWidth,
    /// One block per shard, instead of large and small rows.
    pub is_uniform: bool,
    pub has_checksums: bool,
    pub needles: u64,
}

pub const PLAIN: Spec = Spec {
    shards: (10, 4),
    width: OffsetWidth::Four,
    is_uniform: true,
    has_checksums: false,
    needles: 60,
};

pub struct Fixture {
    pub disk: SimulatedDisk,
    spec: Spec,
    /// The record of each live needle, by key.
    pub live: BTreeMap<u64, Vec<u8>>,
}

fn key(key: u64) -> NeedleKey {
    NeedleKey::new(key).unwrap()
}

fn record(number: u64, stamp: u64) -> Vec<u8> {
    let len = (number * 97 + stamp) % 300;
    let data: Bytes = (0..len).map(|at| ((at + number + stamp) * (at + 31) % 251) as u8).collect();
    let meta = NeedleMeta { name: Some(format!("file-{number}").into()), ..NeedleMeta::default() };
    let checksum = crc32c::crc32c(&data);
    let cookie = Cookie(number as u32 * 1001);
    let needle = NewNeedle { key: key(number), cookie, data, checksum, meta };
    let record = needle.encode(Ts(stamp)).unwrap();
    [&record.head[..], &record.data, &record.tail].concat()
}

fn server(number: usize) -> PathBuf {
    format!("/server{number}").into()
}

pub fn path(server_number: usize, suffix: &str) -> PathBuf {
    server(server_number).join(format!("pics_7.{suffix}"))
}

pub fn shard(number: usize) -> PathBuf {
    path(number % SERVERS, &format!("ec{number:02}"))
}

pub fn output(suffix: &str) -> PathBuf {
    Path::new(OUT).join(format!("pics_7.{suffix}"))
}

fn split(dat: &[u8], spec: Spec) -> Vec<Vec<u8>> {
    let (data, parity) = spec.shards;
    let mut shards = vec![Vec::new(); data];
    let mut rest = dat;
    while !rest.is_empty() {
        let block = if spec.is_uniform {
            dat.len().div_ceil(data).next_multiple_of(SMALL)
        } else if rest.len() >= data * LARGE {
            LARGE
        } else {
            SMALL
        };
        for shard in &mut shards {
            let end = shard.len() + block;
            shard.extend(rest.split_off(..block.min(rest.len())).unwrap());
            shard.resize(end, 0);
        }
    }
    let mut parities = vec![vec![0; shards[0].len()]; parity];
    Code::new(data, parity).unwrap().encoder().apply(&shards, &mut parities).unwrap();
    [shards, parities].concat()
}

fn varint(value: usize) -> Vec<u8> {
    match value {
        ..0x80 => vec![value as u8],
        _ => [vec![value as u8 | 0x80], varint(value >> 7)].concat(),
    }
}

fn checksum_file(shards: &[Vec<u8>], (data, parity): (usize, usize)) -> Vec<u8> {
    let number = |field: usize, value| [varint(field << 3), varint(value)].concat();
    let bytes = |field: usize, value: Vec<u8>| [varint(field << 3 | 2), varint(value.len()), value];
    let mut payload = [number(1, 1), number(2, SPAN)].concat();
    payload.extend(bytes(4, [number(1, data), number(2, parity)].concat()).concat());
    for (id, shard) in shards.iter().enumerate() {
        let crcs = shard.chunks(SPAN).flat_map(|span| crc32c::crc32c(span).to_le_bytes());
        let entry = [number(1, id), number(2, shard.len()), bytes(3, crcs.collect()).concat()];
        payload.extend(bytes(5, entry.concat()).concat());
    }
    let len = payload.len() as u32;
    let crc = crc32c::crc32c(&payload);
    [&b"ECSU\0\x01"[..], &len.to_be_bytes(), &crc.to_be_bytes(), &payload].concat()
}

impl Fixture {
    /// Needle 2 was overwritten and needle 3 deleted before the encoding. Needle 1 is at offset 8.
    pub fn new(spec: Spec) -> Self {
        let mut dat = vec![3, 0, 0, 0, 0, 0, 0, 0];
        let mut live = BTreeMap::new();
        let mut rows = BTreeMap::new();
        for (stamp, number) in (1..=spec.needles).chain([2]).enumerate() {
            let record = record(number, stamp as u64);
            let size = RowSize::Live(u32::from_be_bytes(record[12..16].try_into().unwrap()));
            let offset = Offset::from_bytes(dat.len() as u64).unwrap();
            rows.insert(number, IndexRow { key: key(number), offset, size });
            dat.extend(&record);
            live.insert(number, record);
        }
        dat.extend(encode_tombstone(key(3), Cookie(0), Ts(0)));
        live.remove(&3);
        rows.remove(&3);
        let mut ecx = Vec::new();
        rows.values().for_each(|row| row.write_to(&mut ecx, spec.width));
        let disk = SimulatedDisk::new(spec.needles);
        let shards = split(&dat, spec);
        let block = if spec.is_uniform { shards[0].len() } else { 0 };
        let vif = json!({"bytesOffset": 0, "datFileSize": dat.len().to_string(), "ecShardConfig": {
            "dataShards": spec.shards.0, "parityShards": spec.shards.1,
            "encodeTsNs": "1", "blockSize": block.to_string(),
        }});
        for number in 0..SERVERS {
            disk.create_dir(&server(number)).unwrap();
            disk.put(&path(number, "ecx"), ecx.clone());
            disk.put(&path(number, "vif"), vif.to_string().into());
            if spec.has_checksums {
                disk.put(&path(number, "ecsum"), checksum_file(&shards, spec.shards));
            }
        }
        for (number, bytes) in shards.into_iter().enumerate() {
            disk.put(&shard(number), bytes);
        }
        Self { disk, spec, live }
    }

    pub fn edit(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = self.disk.contents(path).unwrap_or_default();
        change(&mut bytes);
        self.disk.put(path, bytes);
    }

    pub fn edit_vif(&self, server: usize, change: impl FnOnce(&mut serde_json::Value)) {
        self.edit(&path(server, "vif"), |text| {
            let mut vif = serde_json::from_slice(text).unwrap();
            change(&mut vif);
            *text = vif.to_string().into();
        });
    }

    pub fn remove_shards(&self, numbers: impl IntoIterator<Item = usize>) {
        numbers.into_iter().for_each(|number| self.disk.erase(&shard(number)));
    }

    pub fn remove_everywhere(&self, suffix: &str) {
        (0..SERVERS).for_each(|server| self.disk.erase(&path(server, suffix)));
    }

    pub fn delete_in_journal(&mut self, server: usize, key: u64) {
        self.edit(&path(server, "ecj"), |journal| journal.extend(key.to_be_bytes()));
        self.live.remove(&key);
    }

    pub fn delete_in_index(&mut self, server: usize, key: u64) {
        self.edit(&path(server, "ecx"), |index| {
            let mut rows = index.chunks_mut(self.spec.width.row_len());
            let row = rows.find(|row| row.starts_with(&key.to_be_bytes())).unwrap();
            *row.last_chunk_mut().unwrap() = [0xff; 4];
        });
        self.live.remove(&key);
    }

    pub fn run(&self, out: &str, salvage: bool) -> Result<ImportReport, String> {
        let dirs: Vec<PathBuf> = (0..SERVERS).map(server).collect();
        let block_sizes = BlockSizes { large_bytes: LARGE as u64, small_bytes: SMALL as u64 };
        let options = ImportOptions { salvage, block_sizes };
        let mut report = ImportReport::default();
        let volumes = find_volumes(&self.disk, &dirs).map_err(|error| error.0)?;
        assert_eq!(volumes.len(), 1);
        Importer::new(&self.disk, &dirs, Path::new(out), options)
            .and_then(|importer| importer.import(&volumes[0], &mut report, &mut |_| {}))
            .map_err(|error| error.0)?;
        Ok(report)
    }

    /// Returns the warnings.
    #[track_caller]
    pub fn assert_imports(&self) -> String {
        let report = self.run(OUT, false).unwrap();
        assert_eq!(report.outcome, Outcome::Imported, "{:?}: {report:?}", self.spec);
        assert_eq!(report.needles, self.live.len() as u64);
        self.assert_output();
        report.warnings.join("\n")
    }

    /// Asserts an error or a problem with these words, and that nothing is written.
    #[track_caller]
    pub fn assert_fails(&self, words: &str) {
        let message = self.run(OUT, false).map_or_else(
            |error| error,
            |report| {
                assert_eq!(report.outcome, Outcome::Rejected);
                report.problems.as_slice().join("\n")
            },
        );
        assert!(message.contains(words), "{message}");
        assert_eq!(self.disk.list(Path::new(OUT)).unwrap(), []);
    }

    /// The volume file has the live records and nothing else, and the index agrees with it.
    #[track_caller]
    pub fn assert_output(&self) {
        let (second, others): (Vec<_>, Vec<_>) = self.live.iter().partition(|(key, _)| **key == 2);
        let mut expected = vec![3, 0, 0, 0, 0, 1, 0, 0];
        expected.extend(others.iter().chain(&second).flat_map(|(_, record)| record.iter()));
        assert!(self.disk.contents(&output("dat")) == Some(expected), "{:?}", self.spec);
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let report = check_dir(&disk, Path::new(OUT), &mut |_| {}).unwrap();
        assert!(report.is_sound(), "{report:?}");
        assert_eq!(report.volumes[0].live_needles, self.live.len() as u64);
    }
}
