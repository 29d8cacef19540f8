//! Claims and trash, on a simulated disk.

use dulse_shared::{clock::Clock, id::VolumeId};

use super::*;
use crate::{
    config::{DirConfig, DirLimits},
    disk::{
        DataDir, VolumeName, open_data_dirs_on,
        simulated::{Fault, Operation, SimulatedDisk},
    },
};

/// Uploads leave 300, and the floor is 80.
const RESERVE: u64 = 400;
const DAY_NS: u64 = 24 * 3600 * 1_000_000_000;

/// One file system, and the directories of the volume servers of one process.
struct Process {
    disk: SimulatedDisk,
    file_systems: FileSystems,
}

impl Process {
    fn new() -> Self {
        Self { disk: SimulatedDisk::new(1), file_systems: FileSystems::new() }
    }

    fn open(&self, path: &str) -> DataDir {
        let limits = DirLimits { max_volumes: None, min_free_space: MinFreeSpace::Bytes(RESERVE) };
        let files: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let configs = [DirConfig::at(path).with_limits(limits)];
        open_data_dirs_on(&self.file_systems, &files, &configs).unwrap().remove(0)
    }

    fn leave_free(&self, dir: &DataDir, bytes: u64) {
        self.disk.limit_free_bytes(bytes);
        dir.measure(&Clock::System);
    }

    fn trash_volume(&self, dir: &DataDir, id: u32, bytes: usize, at_ns: u64) {
        let name = VolumeName { collection: Default::default(), id: VolumeId::new(id).unwrap() };
        self.disk.put(&name.dat(dir.path()), vec![1; bytes]);
        dir.space().move_to_trash(|trash| trash.take_volume(&name, at_ns)).unwrap();
    }

    fn trash_shard(&self, dir: &DataDir, id: u32, bytes: usize, at_ns: u64) {
        let name = format!("{id}.shard");
        self.disk.put(&dir.path().join(&name), vec![1; bytes]);
        dir.space().move_to_trash(|trash| trash.take_shard(&name, at_ns)).unwrap();
    }

    /// The names in all trash directories.
    fn trash(&self) -> Vec<String> {
        let paths = self.disk.paths().into_iter();
        let in_trash = paths.filter(|path| path.parent().is_some_and(|dir| dir.ends_with("trash")));
        in_trash.map(|path| path.file_name().unwrap().to_str().unwrap().to_owned()).collect()
    }
}

#[test]
fn each_kind_of_work_leaves_its_part_of_the_reserve() {
    let process = Process::new();
    let dir = process.open("/a");
    process.leave_free(&dir, 1000);
    for (work, most) in
        [(Work::Placement, 600), (Work::Upload, 700), (Work::Repair, 712), (Work::Reclaim, 920)]
    {
        let refused = dir.space().claim(work, most + 1).unwrap_err();
        assert_eq!((refused.needed_bytes, refused.usable_bytes), (most + 1, most));
        dir.space().claim(work, most).unwrap();
    }
    assert!(!dir.try_take_room(701) && dir.try_take_room(700));
    assert!(dir.is_low() && !dir.is_exhausted() && !dir.try_take_room(1));
    dir.take_room(300);
    assert_eq!(dir.space().available_bytes(), 0);
}

#[test]
fn directories_with_quotas_on_one_device_keep_their_own_figures() {
    let process = Process::new();
    process.disk.report_quota(Path::new("/a"), 1000);
    process.disk.report_quota(Path::new("/b"), 2000);
    let dirs = ["/a", "/b"].map(|path| process.open(path));
    let figures = || {
        dirs.iter().for_each(|dir| dir.measure(&Clock::System));
        dirs.each_ref()
            .map(|dir| (dir.space().counts().measured.total_bytes, dir.space().available_bytes()))
    };
    let [(1000, free_a), (2000, free_b)] = figures() else { panic!("{:?}", figures()) };
    process.disk.put(Path::new("/a/written"), vec![1; 700]);
    assert_eq!(figures(), [(1000, free_a - 700), (2000, free_b)]);
    assert!(dirs[0].is_low() && !dirs[1].is_low());
    assert_eq!(dirs[0].space().pool_id(), dirs[1].space().pool_id());
}

#[test]
fn a_claim_outlasts_measurements_and_returns_what_was_not_written() {
    let process = Process::new();
    let dir = process.open("/a");
    process.leave_free(&dir, 1000);
    let claim = dir.space().claim(Work::Placement, 500).unwrap();
    claim.consume(200).unwrap();
    process.disk.put(Path::new("/a/written"), vec![1; 200]);
    assert_eq!(dir.space().available_bytes(), 500);
    dir.measure(&Clock::System);
    assert_eq!(dir.space().available_bytes(), 500);
    assert!(dir.space().claim(Work::Placement, 101).is_err());
    drop(claim);
    assert_eq!(dir.space().available_bytes(), 800);
}

#[test]
fn a_job_may_exceed_its_claim_down_to_half_the_floor() {
    let process = Process::new();
    let dir = process.open("/a");
    process.leave_free(&dir, 1000);
    let claim = dir.space().claim(Work::Reclaim, 900).unwrap();
    claim.consume(961).unwrap_err();
    claim.consume(960).unwrap();
    drop(claim);
    assert_eq!(dir.space().available_bytes(), 40);
}

#[test]
fn a_small_vacuum_runs_below_the_floor() {
    let process = Process::new();
    let dir = process.open("/a");
    for (free, most) in [(1000, 920), (60, 30)] {
        process.leave_free(&dir, free);
        assert_eq!(dir.space().rewritable_bytes(), most);
        assert!(dir.space().claim_for_rewrite(most + 1).is_err());
        dir.space().claim_for_rewrite(most).unwrap();
    }
}

#[test]
fn trash_is_available_and_gives_way_only_as_far_as_needed_with_shards_first() {
    let process = Process::new();
    let dir = process.open("/a");
    process.trash_volume(&dir, 1, 100, 1);
    process.trash_volume(&dir, 2, 100, 2);
    process.trash_shard(&dir, 3, 100, 3);
    process.disk.put(Path::new("/a/trash/4.1.torn"), vec![1; 100]);
    process.leave_free(&dir, 500);
    assert_eq!(dir.space().available_bytes(), 800);
    dir.space().claim(Work::Placement, 401).unwrap_err();
    let _fits = dir.space().claim(Work::Placement, 100).unwrap();
    dir.space().clear_reserve();
    dir.space().purge_expired(DAY_NS, Duration::ZERO);
    assert_eq!(process.trash().len(), 4, "nothing needed the space");
    let _needs_one = dir.space().claim(Work::Placement, 100).unwrap();
    assert_eq!(process.trash(), ["1.1.dat", "2.2.dat", "4.1.torn"]);
    assert!(dir.try_take_room(101));
    assert_eq!(process.trash(), ["2.2.dat", "4.1.torn"]);
    assert_eq!(dir.space().available_bytes(), 499);
}

#[test]
fn trash_does_not_stay_in_the_reserve_or_in_the_way_of_a_delete() {
    let process = Process::new();
    let dir = process.open("/a");
    (1..=3).for_each(|id| process.trash_volume(&dir, id, 200, id.into()));
    process.leave_free(&dir, 0);
    assert!(!dir.is_low());
    dir.take_room(32);
    assert_eq!(process.trash().len(), 2);
    assert!(dir.space().has_trash_in_reserve());
    dir.space().clear_reserve();
    assert_eq!(process.trash(), ["3.3.dat"]);
    assert!(!dir.space().has_trash_in_reserve());
}

#[test]
fn trash_that_cannot_be_purged_or_is_gone_is_not_available() {
    let process = Process::new();
    let dir = process.open("/a");
    process.trash_volume(&dir, 1, 500, 1);
    process.leave_free(&dir, 400);
    process.disk.plan(Operation::Remove, None, 0, Fault::Fails(13));
    assert_eq!(dir.space().claim(Work::Placement, 100).unwrap_err().usable_bytes, 0);
    dir.space().purge_expired(0, Duration::ZERO);
    assert_eq!(dir.space().available_bytes(), 900, "it is tried again");
    process.disk.remove(Path::new("/a/trash/1.1.dat")).unwrap();
    process.leave_free(&dir, 400);
    dir.space().claim(Work::Placement, 100).unwrap_err();
    assert_eq!(dir.space().available_bytes(), 400);
}

#[test]
fn trash_is_counted_again_after_a_restart() {
    let process = Process::new();
    let dir = process.open("/a");
    process.trash_shard(&dir, 1, 500, 1);
    process.leave_free(&dir, 100);
    drop(dir);
    assert_eq!(process.open("/a").space().available_bytes(), 600);
}

#[test]
fn volume_servers_on_one_file_system_share_claims_trash_and_the_turn_to_vacuum() {
    let process = Process::new();
    let a = process.open("/a");
    let b = process.open("/b");
    process.trash_volume(&b, 1, 300, 1);
    process.trash_volume(&b, 2, 300, 2);
    process.leave_free(&a, 400);
    let _claim = a.space().claim(Work::Placement, 300).unwrap();
    assert_eq!(process.trash(), ["2.2.dat"]);
    assert_eq!(b.space().available_bytes(), 700);
    let _turn = a.space().vacuum_turn(Duration::ZERO).unwrap();
    assert!(b.space().vacuum_turn(Duration::ZERO).is_none());
    b.fail("it was unmounted");
    a.space().claim(Work::Placement, 1).unwrap_err();
    assert_eq!(process.trash(), ["2.2.dat"], "a failed directory is not touched");
}

#[test]
fn a_spool_claims_its_file_and_keeps_other_spools_from_the_space_of_its_copy() {
    let process = Process::new();
    let dir = process.open("/a");
    process.leave_free(&dir, 1_300);
    let mut first = SpoolClaim::new(dir.space());
    let mut second = SpoolClaim::new(dir.space());
    assert_eq!(first.try_grow_to(501), Err(SpaceShortage::Lasting));
    first.try_grow_to(300).unwrap();
    assert_eq!(dir.space().available_bytes(), 1_000);
    assert_eq!(second.try_grow_to(201), Err(SpaceShortage::Temporary));
    assert_eq!(second.try_grow_to(501), Err(SpaceShortage::Lasting));
    second.try_grow_to(200).unwrap();
    first.consume(100);
    assert_eq!(dir.space().available_bytes(), 800);
    assert!(dir.try_take_room(300) && dir.try_take_room(200) && !dir.try_take_room(1));
    drop((first, second));
    assert_eq!((dir.space().counts().claimed_bytes, dir.space().counts().spool_bytes), (0, 0));
}

#[test]
fn the_spool_of_a_replica_may_claim_the_reserve() {
    let process = Process::new();
    let dir = process.open("/a");
    process.leave_free(&dir, 350);
    let mut claim = SpoolClaim::new(dir.space());
    claim.force(u64::MAX);
    assert_eq!(dir.space().available_bytes(), 0);
    drop(claim);
    assert_eq!(dir.space().available_bytes(), 350);
}

#[test]
fn a_shortage_purges_no_more_because_the_free_space_lags() {
    for is_ever_reported in [true, false] {
        let process = Process::new();
        let dir = process.open("/a");
        let clock = Clock::manual(0);
        (1..=5).for_each(|id| process.trash_volume(&dir, id, 100, id.into()));
        process.leave_free(&dir, RESERVE - 4);
        process.disk.delay_frees(true);
        let wait = |secs| {
            for _ in 0..secs {
                dir.space().clear_reserve();
                clock.advance(Duration::from_secs(1));
                dir.measure(&clock);
                assert!(!dir.is_low() || !is_ever_reported);
            }
        };
        wait(30);
        assert_eq!(process.trash().len(), 4);
        assert_eq!(dir.space().available_bytes(), RESERVE - 4 + 500);
        if is_ever_reported {
            process.disk.delay_frees(false);
        }
        wait(60);
        assert_eq!(process.trash().len(), if is_ever_reported { 4 } else { 3 });
    }
}

#[test]
fn a_refusal_beside_free_space_lasts_until_a_test_write_succeeds() {
    let process = Process::new();
    let dir = process.open("/a");
    let clock = Clock::manual(0);
    let test = || {
        dir.measure(&clock);
        clock.advance(Duration::from_secs(5));
        dir.measure(&clock);
    };
    dir.space().note_write_error(&io::ErrorKind::PermissionDenied.into(), 1);
    assert!(!dir.is_low());
    dir.space().note_write_error(&io::ErrorKind::QuotaExceeded.into(), 1);
    process.disk.plan(
        Operation::Write,
        None,
        0,
        Fault::Fails(rustix::io::Errno::DQUOT.raw_os_error()),
    );
    test();
    assert!(dir.is_low() && dir.space().refuses_writes());
    test();
    assert!(!dir.is_low());
}
