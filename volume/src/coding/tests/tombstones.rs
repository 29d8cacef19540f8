//! A volume remembers its deleted keys through every rewrite, on the simulated disk.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use dulse_shared::{
    id::Cookie,
    wire::{CodingStage, FeatureLevel},
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IteratorRandom};
use tokio::runtime::Runtime;

use super::{
    conversion::{COOKIE, Rig, key},
    memory::{reader, serving},
};
use crate::{
    engine::{
        base::base_of,
        compact::{Output, Saving, rewrite},
        log::{PutCondition, Write, WriteError, Written, close, enqueue_if},
    },
    erasure::BaseReader,
    format::{NeedleMeta, NewNeedle},
    store::max_key_in,
};

const HOUR: Duration = Duration::from_secs(3600);
const TWO_DAYS: Duration = Duration::from_secs(48 * 3600);
const KEYS_BELOW: u64 = 1_000;
const SEEDS: u64 = 80;

fn put(
    rig: &Rig<'_>,
    number: u64,
    cookie: Cookie,
    required: PutCondition,
) -> Result<Written, WriteError> {
    let data = Bytes::from_static(b"photo");
    let checksum = crc32c::crc32c(&data);
    let meta = NeedleMeta::default();
    let needle = NewNeedle { key: key(number), cookie, data: data.into(), checksum, meta };
    rig.runtime.block_on(enqueue_if(&rig.volume, Write::Put(needle), Some(required)))
}

/// Stores a needle as an untrusted client does.
fn create(rig: &Rig<'_>, number: u64) -> Result<Written, WriteError> {
    put(rig, number, COOKIE, PutCondition::Absent)
}

/// Lets time pass at feature level 10, with a master whose clock is `master_behind`.
fn pass(rig: &Rig<'_>, time: Duration, master_behind: Duration) {
    let shared = &rig.volume.shared;
    shared.clock.advance(time);
    shared.tombstones.follow_level(FeatureLevel::KEY_FLOOR);
    shared
        .clock_trust
        .heard("the master", shared.clock.wall_ns() - master_behind.as_nanos() as u64);
}

fn compact(rig: &Rig<'_>) {
    rig.volume.compact(&mut |_| true).unwrap();
    assert_eq!(rig.volume.report().garbage_bytes, 0);
}

#[test]
fn a_tombstone_is_dropped_only_if_it_is_old_by_a_trusted_clock_and_below_a_known_bound() {
    let runtime = Runtime::new().unwrap();
    let rig = Rig::new(&runtime, 1);
    let remembered = || {
        compact(&rig);
        let published = rig.volume.published();
        (published.keys() - 4, published.key_floor())
    };
    create(&rig, KEYS_BELOW).unwrap();
    for number in [3, KEYS_BELOW] {
        rig.delete(number, COOKIE).unwrap();
    }
    pass(&rig, TWO_DAYS + HOUR, Duration::ZERO);
    assert_eq!(remembered(), (3, 0), "no master has sent the bound");
    rig.volume.shared.tombstones.note_keys_below(KEYS_BELOW);
    pass(&rig, Duration::ZERO, 2 * HOUR);
    assert_eq!(remembered(), (3, 0), "the clocks differ");

    create(&rig, 7).unwrap();
    rig.delete(7, COOKIE).unwrap();
    pass(&rig, TWO_DAYS - HOUR, Duration::ZERO);
    assert_eq!(remembered(), (2, 3));
    pass(&rig, 2 * HOUR, Duration::ZERO);
    assert_eq!(remembered(), (1, 7));
    assert_eq!(max_key_in(&rig.volume, KEYS_BELOW), 7);
    assert!(matches!(create(&rig, 7), Err(WriteError::Exists)));
    create(&rig, 8).unwrap();

    rig.volume.shared.tombstones.note_keys_below(7);
    assert_eq!(max_key_in(&rig.volume, 7), 6);
    create(&rig, 7).expect("a floor beyond the bound is ignored");
}

#[test]
fn below_its_feature_level_a_compaction_keeps_no_tombstone() {
    let runtime = Runtime::new().unwrap();
    let rig = Rig::new(&runtime, 1);
    rig.volume.shared.tombstones.follow_level(FeatureLevel::LOWEST);
    compact(&rig);
    assert_eq!(rig.volume.published().keys(), 5);
    let sidecar = rig.disk.contents("/data/7.dulse".as_ref()).unwrap();
    assert!(!String::from_utf8(sidecar).unwrap().contains("deleted"));
}

#[test]
fn a_restore_replaces_a_strangers_tombstone_but_not_their_file() {
    let runtime = Runtime::new().unwrap();
    let rig = Rig::new(&runtime, 1);
    let restore = |number| {
        let seen = rig.volume.locate(key(number)).map(|located| located.place());
        put(&rig, number, Cookie(7), PutCondition::Restore { seen })
    };
    assert!(matches!(restore(2), Err(WriteError::CookieMismatch)));
    restore(1).unwrap();
}

struct Model {
    rng: StdRng,
    next_key: u64,
    /// The keys that are assigned but not used yet, each with the time of its assignment.
    assigned: Vec<(u64, u64)>,
    live: BTreeSet<u64>,
    deleted: BTreeSet<u64>,
    base: Option<BaseReader>,
}

impl Model {
    /// Assigns keys, and uses some of those that are less than two days old.
    fn upload(&mut self, rig: &Rig<'_>, seed: u64) {
        let now_secs = rig.volume.clock().wall_secs();
        self.assigned.extend((self.next_key..self.next_key + 3).map(|number| (number, now_secs)));
        self.next_key += 3;
        self.assigned.retain(|(_, at)| now_secs - at < TWO_DAYS.as_secs());
        for (number, _) in self.assigned.extract_if(.., |_| self.rng.random_bool(0.5)) {
            create(rig, number)
                .unwrap_or_else(|error| panic!("seed {seed}, key {number}: {error}"));
            self.live.insert(number);
        }
        for number in &self.deleted {
            assert!(
                matches!(create(rig, *number), Err(WriteError::Exists)),
                "seed {seed}: {number}"
            );
        }
    }

    fn delete(&mut self, rig: &Rig<'_>) {
        if let Some(number) = self.live.iter().copied().choose(&mut self.rng) {
            rig.delete(number, COOKIE).unwrap();
            self.live.remove(&number);
            self.deleted.insert(number);
        }
    }

    /// A vacuum or a switch of a full replica, or the decoding of a stub. Deletes or a crash interrupt it.
    fn rewrite<'a>(&mut self, mut rig: Rig<'a>) -> Rig<'a> {
        let is_stub = base_of(&rig.volume).is_some();
        let switches = !is_stub && self.rng.random_bool(0.4);
        if switches {
            let (descriptor, shards) = rig.encode();
            self.delete(&rig);
            let _inside = rig.runtime.enter();
            self.base = Some(reader(&descriptor, serving(&shards)).0);
            rig.enter(Some(CodingStage::Switching));
        } else if is_stub {
            rig.enter(Some(CodingStage::Decoding));
        }
        let base = self.base.clone();
        let output = match &base {
            Some(base) if switches => Output::Stub(base),
            _ if is_stub => Output::Decoded,
            _ => Output::Compacted,
        };
        if self.rng.random_bool(0.3) {
            close(&rig.volume);
            rig = self.restart(rig);
            rig.disk.stop_after(self.rng.random_range(0..60));
            drop(rewrite(&rig.volume, output, Saving::IfPossible, &mut |_| true));
            rig = self.restart(rig);
        } else {
            let mut pace = |_| {
                if self.rng.random_bool(0.2) {
                    self.delete(&rig);
                }
                true
            };
            rewrite(&rig.volume, output, Saving::IfPossible, &mut pace).unwrap();
        }
        rig.enter(base_of(&rig.volume).map(|_| CodingStage::Coded));
        rig
    }

    fn restart<'a>(&self, rig: Rig<'a>) -> Rig<'a> {
        let rig = rig.crash(self.base.as_ref());
        pass(&rig, HOUR, Duration::ZERO);
        rig.volume.shared.tombstones.note_keys_below(KEYS_BELOW);
        rig
    }
}

#[test]
fn no_deleted_key_opens_and_no_assigned_key_closes_within_two_days() {
    let runtime = Runtime::new().unwrap();
    let mut with_floor = 0;
    for seed in 0..SEEDS {
        let mut rig = Rig::new(&runtime, seed);
        let mut model = Model {
            rng: StdRng::seed_from_u64(seed),
            next_key: 7,
            assigned: Vec::new(),
            live: (2..=6).collect(),
            deleted: [1].into(),
            base: None,
        };
        rig.volume.shared.tombstones.note_keys_below(KEYS_BELOW);
        for _ in 0..12 {
            pass(&rig, HOUR * model.rng.random_range(1..40), Duration::ZERO);
            if base_of(&rig.volume).is_none() {
                model.upload(&rig, seed);
            }
            model.delete(&rig);
            rig = model.rewrite(rig);
        }
        let is_live = |number: &u64| rig.volume.locate(key(*number)).is_some();
        assert!((1..model.next_key).filter(is_live).eq(model.live.iter().copied()), "seed {seed}");
        with_floor += u64::from(rig.volume.published().key_floor() > 0);
        close(&rig.volume);
    }
    assert!(with_floor > SEEDS * 3 / 4, "{with_floor}");
}
