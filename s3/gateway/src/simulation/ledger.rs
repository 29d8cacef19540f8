//! Tracks what clients were told about their uploads, and checks those promises across rollbacks
//! and rebuilds.
//!
//! A version is identified by the stamp in its needles' records, which no rebuild changes.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use dulse_catalog::Row;
use dulse_s3_store::{
    data::record::Record,
    metadata::{
        codec,
        keys::{ObjectPath, Table},
        rows::{Object, fids},
    },
};
use dulse_shared::id::Fid;

use super::{
    invariants::{self, Needles},
    model::{KEYS, Operation, Request, Response},
    world::World,
};

pub(super) type Rows = BTreeMap<Arc<str>, Row>;

/// The versions that the catalog knows about. It is rolled back together with the catalog.
#[derive(Clone, Default)]
pub(super) struct Timeline {
    visible: BTreeMap<u64, (usize, Object)>,
    /// The versions that the catalog has removed, by stamp, with their needles.
    garbage: BTreeMap<u64, Vec<Fid>>,
}

impl Timeline {
    pub(super) fn version_ids(&self, key: usize) -> impl Iterator<Item = String> {
        self.visible.values().filter(move |it| it.0 == key).map(|(_, object)| object.version())
    }
}

/// A version as it was first seen.
struct Version {
    key: usize,
    object: Object,
    body: String,
    /// The needles of the version and of its parts. An identical duplicate of a needle is just as
    /// good.
    data: Vec<(Record, String)>,
    is_acknowledged: bool,
    /// Whether a client deleted or overwrote the version, or the operator purged it.
    is_deleted: bool,
    /// Whether a rebuild may leave the version unrestored, because a later upload may have replaced
    /// it or the operator declined it.
    may_stay_in_quarantine: bool,
    /// The stamp of a client's last amendment. `None` if there is none, or if the operator may have
    /// discarded it.
    amended: Option<u64>,
}

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) timeline: Timeline,
    versions: BTreeMap<u64, Version>,
    rejected: BTreeSet<String>,
    /// Whether writes fail, so that a copy of a needle can arrive after the version was removed.
    has_late_copies: bool,
    /// For each key, the number of requests in this step that may replace a null version.
    writers: [usize; KEYS.len()],
    observed_commits: u64,
}

impl Ledger {
    pub(super) fn new(has_late_copies: bool) -> Self {
        Self { has_late_copies, ..Self::default() }
    }

    pub(super) fn begin_step(&mut self) {
        self.writers = Default::default();
    }

    pub(super) fn note_sent(&mut self, Request { key, operation }: &Request) {
        let completed = match operation {
            Operation::Put { .. } | Operation::Amend(_) => None,
            Operation::Complete { upload, .. } => Some(upload),
            _ => return,
        };
        self.writers[*key] += 1;
        for version in self.versions.values_mut().filter(|version| version.key == *key) {
            version.may_stay_in_quarantine |= !version.object.is_versioned;
            // An upload has one object, so completing it again overwrites the lost one.
            version.is_deleted |= completed.is_some_and(|id| version.object.is_from_upload(id));
        }
    }

    pub(super) fn note_answered(
        &mut self,
        world: &mut World,
        request: &Request,
        response: &Response,
    ) {
        let (upload, body) = match &request.operation {
            Operation::Put { body, .. } | Operation::PutWithWrongMd5(body) => (None, body.clone()),
            Operation::Complete { upload, parts } => {
                (Some(upload), parts.values().cloned().collect())
            }
            _ => return,
        };
        if *response == Response::Done {
            let is_meant = |version: &&mut Version| version.body == body;
            let version = self.versions.values_mut().rev().find(is_meant);
            version.into_iter().for_each(|version| version.is_acknowledged = true);
        } else if upload.is_none() {
            world.count("rejected uploads");
            self.rejected.insert(body);
            self.assert_none_rejected();
        }
    }

    pub(super) fn note_declined(&mut self) {
        for (stamp, version) in &mut self.versions {
            version.amended = None;
            version.may_stay_in_quarantine |= !self.timeline.visible.contains_key(stamp);
        }
    }

    pub(super) fn note_purged(&mut self) {
        for (stamp, version) in &mut self.versions {
            version.amended = None;
            version.is_deleted |= !self.timeline.visible.contains_key(stamp);
        }
    }

    /// Updates the ledger from the catalog after a step of a client or of a rebuild.
    pub(super) fn observe(&mut self, world: &World, is_client: bool) {
        if std::mem::replace(&mut self.observed_commits, world.commits) == world.commits {
            return;
        }
        let earlier = std::mem::replace(&mut self.timeline.visible, visible(world));
        for (stamp, (key, object)) in &self.timeline.visible {
            let has_returned = self
                .timeline
                .garbage
                .get(stamp)
                .is_some_and(|removed| !self.has_late_copies || *removed == fids(&object.data));
            assert!(!has_returned, "violation: garbage was restored: {object:?}");
            if !self.versions.contains_key(stamp) {
                let mut version = Version::new(*key, object, &world.needles);
                version.may_stay_in_quarantine = !object.is_versioned && self.writers[*key] > 1;
                version.is_acknowledged =
                    self.promised().any(|(_, other)| other.is_same_completion(&version));
                self.versions.insert(*stamp, version);
            }
            if is_client && earlier.get(stamp).is_some_and(|it| it.1.amendment != object.amendment)
            {
                self.versions.entry(*stamp).and_modify(|it| it.amended = Some(object.stamp));
            }
        }
        for (stamp, (_, object)) in earlier {
            if !self.timeline.visible.contains_key(&stamp) {
                self.timeline.garbage.insert(stamp, fids(&object.data));
                self.versions.entry(stamp).and_modify(|version| version.is_deleted |= is_client);
            }
        }
        self.assert_none_rejected();
    }

    fn assert_none_rejected(&self) {
        for Version { body, .. } in self.versions.values() {
            assert!(
                !self.rejected.contains(body),
                "violation: the rejected upload {body} is served"
            );
        }
    }

    fn promised(&self) -> impl Iterator<Item = (&u64, &Version)> {
        self.versions.iter().filter(|(stamp, version)| {
            version.is_acknowledged
                && !version.is_deleted
                && !self.is_stood_in_for(**stamp, version)
        })
    }

    /// Whether a rebuild has restored the version from another attempt at the same completion,
    /// which then counts in its place.
    fn is_stood_in_for(&self, stamp: u64, version: &Version) -> bool {
        let is_visible = |stamp| self.timeline.visible.contains_key(&stamp);
        let stands_in = |(other_stamp, other): (&u64, &Version)| {
            other.is_same_completion(version) && (other.is_deleted || is_visible(*other_stamp))
        };
        !is_visible(stamp) && self.versions.iter().any(stands_in)
    }

    pub(super) fn assert_data_survives(&self, needles: &Needles) {
        for (_, Version { body, data, .. }) in self.promised() {
            let is_stored = |needle| needles.values().any(|stored| stored == needle);
            assert!(data.iter().all(is_stored), "violation: {body:?} has lost its data");
        }
    }

    /// Asserts that every promised version is visible. Call it after a complete rebuild that
    /// replaces conflicting rows.
    pub(super) fn assert_restored(&self) {
        for (stamp, Version { body, may_stay_in_quarantine, amended, .. }) in self.promised() {
            let is_stale = |(_, object): &(usize, Object)| Some(object.stamp) < *amended;
            assert!(
                !self.timeline.visible.get(stamp).is_some_and(is_stale),
                "violation: {body:?} has lost its amendment"
            );
            let is_visible = self.timeline.visible.contains_key(stamp);
            assert!(is_visible || *may_stay_in_quarantine, "violation: {body:?} was not restored");
        }
    }
}

impl Version {
    /// Whether two versions are attempts at completing the same upload. Each attempt writes
    /// manifests with its own stamp, and a rebuild takes the newest.
    fn is_same_completion(&self, other: &Self) -> bool {
        let upload = self.object.upload.as_ref();
        self.body == other.body && upload.is_some_and(|it| other.object.is_from_upload(&it.id))
    }

    fn new(key: usize, object: &Object, needles: &Needles) -> Self {
        let mut used = HashSet::new();
        let body = invariants::bytes(needles, &fids(&object.data), &mut used)
            .unwrap_or_else(|| panic!("violation: {object:?} became a version without its data"));
        Self {
            key,
            object: object.clone(),
            body,
            data: used.iter().map(|fid| needles[fid].clone()).collect(),
            is_acknowledged: false,
            is_deleted: false,
            may_stay_in_quarantine: false,
            amended: None,
        }
    }
}

/// The catalog's versions, with the index of their key.
fn visible(world: &World) -> BTreeMap<u64, (usize, Object)> {
    let mut visible = BTreeMap::new();
    for (key, row) in world.catalog.snapshot() {
        if Table::Objects.contains(&key) || Table::Versions.contains(&key) {
            let object: Object = codec::decode(&key, &row.value).unwrap();
            let index = KEYS.iter().position(|name| *name == ObjectPath::of_row(&key).key).unwrap();
            // A delete marker has no id.
            visible.extend(object.id.map(|stamp| (stamp, (index, object))));
        }
    }
    visible
}
