//! `check` and `export` on a worn disk: damage costs only the records that it hit.

use std::{collections::BTreeSet, ops::Range, path::Path, sync::Arc};

use dulse_shared::clock::Clock;
use dulse_volume::{
    disk::{Disk, IDENTITY_FILE, simulated::SimulatedDisk},
    engine::{check::Finding, log::close},
    offline::{
        check::{DirReport, check_dir},
        export::{ExportOptions, export_dir},
        repair::repair_dir,
    },
};

use crate::harness::{NOW_NS, Rig, SIMULATED_DIR, key, name};

const SECTOR_BYTES: u64 = 4096;
const FILES: u64 = 600;
/// The files that are deleted before the last ones are stored. Their tombstones fill two sectors.
const DELETED: Range<u64> = 101..401;
const STORED_AFTER_DELETES: u64 = 501;

/// A file's content, which begins with its key. The rest resembles the headers of tombstones.
fn content(key: u64) -> Vec<u8> {
    let numbers = [0, 0, 0, key as u32 % 7 + 1].into_iter().cycle().take(40 + key as usize % 9);
    key.to_be_bytes().into_iter().chain(numbers.flat_map(u32::to_be_bytes)).collect()
}

/// A stopped server's volume, with the locations of its records.
struct Stored {
    disk: SimulatedDisk,
    rig: Rig,
    live: Vec<(u64, Range<u64>)>,
    tombstones: Range<u64>,
}

impl Stored {
    fn closed() -> Self {
        let stored = Self::open();
        close(&stored.rig.volume);
        stored.disk.crash();
        stored
    }

    /// A volume whose checkpoint covers none of its records, and whose index has no rows.
    fn without_rows() -> Self {
        let stored = Self::open();
        stored.disk.crash();
        stored.disk.put(&stored.rig.idx(), Vec::new());
        stored
    }

    fn open() -> Self {
        let disk = SimulatedDisk::new(1);
        let rig = Rig::on(&disk);
        let end = || rig.volume.report().size_bytes;
        let mut live = Vec::new();
        let mut tombstones = 0..0;
        for key in 1..=FILES {
            if key == STORED_AFTER_DELETES {
                tombstones.start = end();
                DELETED.for_each(|key| assert!(rig.delete(key).is_ok()));
                tombstones.end = end();
            }
            let start = end();
            rig.put(key, &content(key)).unwrap();
            live.push((key, start..end()));
        }
        live.retain(|(key, _)| !DELETED.contains(key));
        Self { disk, rig, live, tombstones }
    }

    fn erase_sidecar(&self) {
        self.disk.erase(&name().sidecar(Path::new(SIMULATED_DIR)));
    }

    fn sector_of_tombstones(&self) -> Range<u64> {
        sector_at(self.tombstones.start + SECTOR_BYTES)
    }

    /// The live files whose records overlap `damage`, and the others.
    fn hit_and_intact(&self, damage: &Range<u64>) -> [BTreeSet<u64>; 2] {
        [true, false].map(|is_hit| {
            let overlaps = |at: &Range<u64>| at.start < damage.end && damage.start < at.end;
            self.live.iter().filter(|(_, at)| overlaps(at) == is_hit).map(|(key, _)| *key).collect()
        })
    }

    fn files(&self) -> Arc<dyn Disk> {
        Arc::new(self.disk.clone())
    }

    /// Returns the keys of the exported files, and the problems.
    fn export(&self) -> (BTreeSet<u64>, Vec<String>) {
        let [dir, out] = [SIMULATED_DIR, "/out"].map(Path::new);
        let options = ExportOptions::default();
        let clock = Clock::manual(NOW_NS);
        let report =
            export_dir(&self.files(), dir, out, &options, &Default::default(), &clock, &mut |_| {})
                .unwrap();
        let mut keys = BTreeSet::new();
        for path in self.disk.paths().iter().filter(|path| path.starts_with(out)) {
            let data = self.disk.contents(path).unwrap();
            let key = u64::from_be_bytes(*data.first_chunk().unwrap());
            assert_eq!(data, content(key));
            keys.insert(key);
        }
        (keys, report.problems.as_slice().to_vec())
    }

    /// Asserts that an export has exactly the intact files, and names exactly the others.
    #[track_caller]
    fn assert_loses_only(&self, damage: &Range<u64>) {
        let [hit, intact] = self.hit_and_intact(damage);
        let (exported, problems) = self.export();
        assert_eq!(exported, intact);
        assert_eq!(problems.len(), hit.len(), "{problems:#?}");
        for (problem, lost) in problems.iter().zip(hit) {
            assert!(problem.contains(&format!("needle {}:", key(lost))), "{problem}");
        }
    }

    fn check(&self) -> DirReport {
        check_dir(&self.files(), Path::new(SIMULATED_DIR), &mut |_| {}).unwrap()
    }

    fn repair(&self) -> DirReport {
        let clock = Clock::manual(NOW_NS);
        repair_dir(&self.files(), Path::new(SIMULATED_DIR), &clock, &mut |_| {}).unwrap()
    }
}

fn sector_at(offset: u64) -> Range<u64> {
    let start = offset - offset % SECTOR_BYTES;
    start..start + SECTOR_BYTES
}

type Harm = fn(&SimulatedDisk, &Path, Range<u64>);

const BAD_SECTOR: Harm = |disk, path, range| disk.add_bad_sector(path, range.start);
const HARMS: [Harm; 3] =
    [BAD_SECTOR, SimulatedDisk::fill_with_zeros, SimulatedDisk::fill_with_garbage];

/// Runs `test` with each kind of damage, with and without a sidecar.
fn for_each_harm(test: impl Fn(&Stored, Harm)) {
    for harm in HARMS {
        for has_sidecar in [true, false] {
            let stored = Stored::closed();
            stored.disk.erase(&Path::new(SIMULATED_DIR).join(IDENTITY_FILE));
            if !has_sidecar {
                stored.erase_sidecar();
            }
            test(&stored, harm);
        }
    }
}

fn codes(report: &DirReport) -> BTreeSet<&'static str> {
    report.volumes[0].findings.as_slice().iter().map(Finding::code).collect()
}

fn corrupt_keys(report: &DirReport) -> BTreeSet<u64> {
    let findings = report.volumes[0].findings.as_slice().iter();
    findings
        .filter_map(|finding| match finding {
            Finding::Record { key, .. } => Some(key.as_u64()),
            _ => None,
        })
        .collect()
}

#[test]
fn damage_in_files_or_in_the_superblock_costs_only_the_files_that_it_hit() {
    for damage in [sector_at(0), sector_at(2 * SECTOR_BYTES)] {
        for_each_harm(|stored, harm| {
            harm(&stored.disk, &stored.rig.dat(), damage.clone());
            stored.assert_loses_only(&damage);
            let report = stored.check();
            assert_eq!(corrupt_keys(&report), stored.hit_and_intact(&damage)[0]);
            assert_eq!(codes(&report).contains("unreadable"), damage.start == 0);
        });
    }
}

#[test]
fn damage_over_tombstones_revives_no_file_and_fails_no_export() {
    for_each_harm(|stored, harm| {
        let damage = stored.sector_of_tombstones();
        harm(&stored.disk, &stored.rig.dat(), damage.clone());
        stored.assert_loses_only(&damage);
    });
}

#[test]
fn the_index_corrects_the_key_of_a_tombstone_at_the_edge_of_rot() {
    let stored = Stored::closed();
    stored.erase_sidecar();
    let damage = stored.tombstones.start..stored.tombstones.start + 10 * 32 + 8;
    stored.disk.fill_with_garbage(&stored.rig.dat(), damage.clone());
    stored.assert_loses_only(&damage);
}

#[test]
fn files_that_were_zeroed_at_the_end_of_the_volume_are_named() {
    for_each_harm(|stored, harm| {
        let damage = sector_at(stored.live.last().unwrap().1.end - 1);
        harm(&stored.disk, &stored.rig.dat(), damage.clone());
        stored.assert_loses_only(&damage);
    });
}

#[test]
fn damage_in_the_small_files_costs_nothing() {
    for extension in ["idx", "vif", "dulse"] {
        for harm in HARMS {
            let stored = Stored::closed();
            harm(&stored.disk, &stored.rig.dat().with_extension(extension), sector_at(0));
            stored.assert_loses_only(&(0..0));
            assert_eq!(stored.check().volumes[0].live_needles, stored.live.len() as u64);
        }
    }
}

#[test]
fn surviving_rows_name_the_lost_files_although_the_index_and_its_width_are_damaged() {
    for_each_harm(|stored, harm| {
        let damage = stored.sector_of_tombstones();
        harm(&stored.disk, &stored.rig.dat(), damage.clone());
        harm(&stored.disk, &stored.rig.idx(), sector_at(0));
        stored.disk.erase(&stored.rig.dat().with_extension("vif"));
        stored.assert_loses_only(&damage);
    });
}

#[test]
fn a_gap_without_rows_loses_no_other_file_and_warns_of_deleted_ones() {
    for sector in [1, 3] {
        for_each_harm(|stored, harm| {
            let damage = sector_at(sector * SECTOR_BYTES);
            harm(&stored.disk, &stored.rig.dat(), damage.clone());
            harm(&stored.disk, &stored.rig.idx(), sector_at(0));
            let (exported, problems) = stored.export();
            let [hit, intact] = stored.hit_and_intact(&damage);
            // The data of a record at the edge of the damage may still verify.
            assert_eq!(&exported - &hit, intact);
            assert!(problems.iter().any(|it| it.contains("deleted")), "{problems:#?}");
        });
    }
}

#[test]
fn only_the_tombstones_in_a_gap_without_rows_are_lost() {
    let stored = Stored::without_rows();
    let damage = stored.sector_of_tombstones();
    stored.disk.add_bad_sector(&stored.rig.dat(), damage.start);
    let (exported, problems) = stored.export();
    let [_, mut expected] = stored.hit_and_intact(&damage);
    let tombstones = DELETED.zip(stored.tombstones.clone().step_by(32));
    let lost = tombstones.filter(|(_, at)| *at < damage.end && damage.start < at + 32);
    expected.extend(lost.map(|(key, _)| key));
    assert_eq!(exported, expected);
    assert!(problems.len() == 1 && problems[0].contains("deleted"), "{problems:#?}");
}

#[test]
fn a_check_reports_a_bad_sector_that_has_cost_no_file() {
    let stored = Stored::closed();
    stored.disk.add_bad_sector(&stored.rig.dat(), stored.sector_of_tombstones().start);
    let report = stored.check();
    assert_eq!(codes(&report), [].into());
    assert!(report.findings[0].to_string().contains("bad sectors"), "{report:#?}");
}

#[test]
fn a_repair_never_truncates_at_a_bad_sector_that_a_valid_record_follows() {
    let stored = Stored::without_rows();
    let before = stored.disk.contents(&stored.rig.dat());
    stored.disk.add_bad_sector(&stored.rig.dat(), 2 * SECTOR_BYTES);
    assert!(codes(&stored.check()).contains("lost_records"));
    assert!(codes(&stored.repair()).contains("lost_records"));
    assert!(stored.disk.contents(&stored.rig.dat()) == before);
}

#[test]
fn a_repair_rebuilds_an_index_with_a_bad_sector_only_if_the_disk_is_known_to_work() {
    for has_readable_file in [true, false] {
        let stored = Stored::closed();
        stored.disk.add_bad_sector(&stored.rig.idx(), SECTOR_BYTES);
        stored.disk.erase(&Path::new(SIMULATED_DIR).join(IDENTITY_FILE));
        if !has_readable_file {
            stored.disk.paths().iter().for_each(|path| stored.disk.add_bad_sector(path, 0));
        }
        assert_eq!(codes(&stored.repair()).is_empty(), has_readable_file);
        assert_eq!(stored.disk.bad_sectors(&stored.rig.idx()).is_empty(), has_readable_file);
    }
}
