//! Pairs the source's versions of one key with the local ones, and chooses stamps that keep the
//! missing ones in order. Pure.

use std::{
    collections::{HashMap, HashSet},
    ops::Range,
};

use dulse_s3_store::{
    metadata::rows::{NULL_VERSION, Object, Origin},
    remote::listing::Listed,
};

/// The width of the interval from which an imported version's stamp is drawn. The stamp is random
/// because it also distinguishes the needles of two attempts.
const SLOT_NS: u64 = 100_000;
/// The latest modification time that an imported version can have, in the year 2200. Stamps
/// overflow in 2554.
const MAX_MODIFIED_MS: u64 = 7_258_118_400_000;

/// The fields of a local version that are needed to pair it with a source version.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Local {
    pub(super) stamp: u64,
    size: u64,
    is_marker: bool,
    version_id: String,
    etag: String,
    /// Whether the source lists this same version instead of the one it was copied from, as when
    /// the source is a backup of this bucket.
    is_original: bool,
    /// The source version that this one was imported from. `None` if a client or a lifecycle rule
    /// wrote it.
    pub(super) origin: Option<Box<Origin>>,
}

impl From<Object> for Local {
    fn from(object: Object) -> Self {
        let version_id = object.version();
        let Object { stamp, size, is_marker, etag, origin, .. } = object;
        Self { stamp, size, is_marker, version_id, etag, is_original: false, origin }
    }
}

impl Local {
    /// The id that this version has in the source. Empty if it did not come from there.
    pub(super) fn source_id(&self) -> &str {
        if self.is_original {
            return &self.version_id;
        }
        self.origin.as_ref().map_or("", |origin| &origin.version)
    }

    /// Whether this version matches `listed`, which has the same id, in everything that a listing
    /// shows. Times are compared in whole seconds.
    fn is_listed_as(&self, listed: &Listed) -> bool {
        self.stamp / 1_000_000_000 == listed.modified_ms / 1_000
            && self.size == listed.size
            && self.is_marker == listed.is_marker
            && (self.version_id != NULL_VERSION || self.etag == listed.etag)
    }

    /// Whether the source has replaced the version that this one is a copy of. Only the null
    /// version can be replaced under the same id.
    fn is_outdated_by(&self, listed: &Listed) -> bool {
        let is_equal = |origin: &Origin| {
            (origin.modified_ms, self.size, self.is_marker)
                == (listed.modified_ms, listed.size, listed.is_marker)
                && (origin.etag.is_empty() || origin.etag == listed.etag)
        };
        listed.version_id == NULL_VERSION
            && !self.is_original
            && !self.origin.as_deref().is_some_and(is_equal)
    }
}

/// Sorts a key's listed versions oldest first. The listing's order breaks ties. Removes duplicates,
/// because pages can overlap while a key changes.
pub(super) fn oldest_first(mut listed: Vec<Listed>) -> Vec<Listed> {
    let mut seen = HashSet::new();
    listed.retain(|version| seen.insert(version.version_id.clone()));
    listed.reverse();
    demote_superseded_null(&mut listed);
    listed.sort_by_key(|version| (version.is_latest, version.modified_ms));
    // Older releases of SeaweedFS list whole seconds, and delete markers apart from the versions.
    for run in listed.split_mut(|version| version.is_latest || time_in_id(version).is_none()) {
        run.sort_by_key(time_in_id);
    }
    listed
}

/// Older releases of SeaweedFS list a null version as the latest even beside its successor. Moves
/// such a version to the front, so that it loses every tie.
fn demote_superseded_null(listed: &mut [Listed]) {
    let Some(index) = listed.iter().position(|it| it.version_id == NULL_VERSION) else { return };
    let null = &listed[index];
    let supersedes = |other: &Listed| {
        other.is_latest && other.version_id != NULL_VERSION && other.modified_ms >= null.modified_ms
    };
    if null.is_latest && listed.iter().any(supersedes) {
        listed[index].is_latest = false;
        listed[..=index].rotate_right(1);
    }
}

/// The time in nanoseconds with which SeaweedFS begins a version's id, as it is or inverted. `None`
/// unless that agrees with the listed time, which shows that the id is of this kind.
fn time_in_id(version: &Listed) -> Option<u64> {
    let number = u64::from_str_radix(version.version_id.get(..16)?, 16).ok()?;
    let agrees = |ns: &u64| (ns / 1_000_000).abs_diff(version.modified_ms) <= 2_000;
    [number, (u64::MAX >> 1).wrapping_sub(number)].into_iter().find(agrees)
}

pub(super) struct Plan<'a> {
    /// The source's versions of the key, oldest first.
    pub(super) listed: &'a [Listed],
    /// The local copy of each listed version, at the same index. `None` if it is not copied yet.
    pub(super) copies: Vec<Option<Local>>,
    /// The local versions that match no listed version, oldest first.
    pub(super) unlisted: Vec<Local>,
    pub(super) newest: Option<u64>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(listed: &'a [Listed], mut local: Vec<Local>) -> Self {
        local.sort_by_key(|version| version.stamp);
        // A version that moved between tables during the scans was seen twice.
        local.dedup_by_key(|version| version.stamp);
        let newest = local.last().map(|version| version.stamp);
        let mut positions: HashMap<&str, usize> =
            listed.iter().map(|it| it.version_id.as_str()).zip(0..).collect();
        let mut copies = vec![None; listed.len()];
        let mut unlisted = Vec::new();
        for version in local {
            match positions.remove(version.source_id()) {
                Some(index) if !version.is_outdated_by(&listed[index]) => {
                    copies[index] = Some(version)
                }
                _ => unlisted.push(version),
            }
        }
        Self { listed, copies, unlisted, newest }
    }

    /// A plan that only adds versions. `None` if the key has changed locally: it was undeleted, or
    /// has a version that is neither listed nor imported from the source bucket created at
    /// `created_ms`.
    pub(super) fn for_restore(
        listed: &'a [Listed],
        mut local: Vec<Local>,
        created_ms: u64,
    ) -> Option<Self> {
        let by_id: HashMap<&str, &Listed> = listed.iter().map(|it| (&*it.version_id, it)).collect();
        for version in &mut local {
            let is_copy = version.origin.as_ref().is_some_and(|origin| {
                origin.bucket_created_ms == created_ms && by_id.contains_key(&*origin.version)
            });
            if !is_copy {
                by_id.get(&*version.version_id).filter(|it| version.is_listed_as(it))?;
                version.is_original = true;
            }
        }
        let has_originals = local.iter().any(|version| version.is_original);
        let plan = Self::new(listed, local);
        // A missing delete marker proves an undelete only if there are original versions. Otherwise
        // an interrupted run may simply not have reached it.
        let is_undeleted = has_originals
            && listed.last().is_some_and(|newest| newest.is_marker)
            && plan.copies.last().is_some_and(Option::is_none);
        (plan.unlisted.is_empty() && !is_undeleted).then_some(plan)
    }

    /// The range of stamps that places the version at `index` between its neighbours, as close to
    /// its modification time as possible. It leaves gaps for versions of the same time that can
    /// only be copied later. Empty if no stamp fits.
    pub(super) fn slot(&self, index: usize) -> Range<u64> {
        let version = &self.listed[index];
        let modified = version.modified_ms.min(MAX_MODIFIED_MS) * 1_000_000;
        let older = self.copies[..index].iter().flatten().next_back();
        let newer = if older.map(|it| it.stamp) == self.newest {
            None
        } else {
            (1_u64..)
                .zip(&self.copies[index + 1..])
                .find_map(|(missing, it)| Some((missing, it.as_ref()?.stamp)))
        };
        // A local version that the source has dropped must not hide a successor with the same time.
        let is_predecessor = |local: &&Local| {
            let is_earlier =
                local.origin.as_ref().is_some_and(|it| it.modified_ms <= version.modified_ms);
            local.source_id() == version.version_id || (newer.is_none() && is_earlier)
        };
        let below = self
            .unlisted
            .iter()
            .rfind(is_predecessor)
            .into_iter()
            .chain(older)
            .chain(&self.copies[index]);
        let floor = below.map(|it| it.stamp + 1).max().unwrap_or_default();
        let (missing, ceiling) = newer.unwrap_or((1, u64::MAX));
        let start =
            floor.max(if modified < ceiling { modified } else { ceiling.saturating_sub(SLOT_NS) });
        let width = SLOT_NS.min(ceiling.saturating_sub(start) / (missing + 1));
        start + width / 2..start + width
    }

    /// Records a new copy of the listed version at `index`, which replaces any earlier copy.
    pub(super) fn record(&mut self, index: usize, copy: Local) {
        if copy.source_id() == NULL_VERSION {
            self.unlisted.retain(|local| local.source_id() != NULL_VERSION);
        }
        self.newest = self.newest.max(Some(copy.stamp));
        self.copies[index] = Some(copy);
    }

    pub(super) fn is_in_order(&self) -> bool {
        self.copies.iter().flatten().is_sorted_by_key(|copy| copy.stamp)
    }
}

#[cfg(test)]
mod tests {
    use dulse_s3_store::metadata::codec;
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn listed(id: impl ToString, modified_ms: u64) -> Listed {
        let key = "k".to_owned();
        let version_id = id.to_string();
        let etag = "e".to_owned();
        Listed { key, version_id, is_marker: false, is_latest: false, modified_ms, size: 0, etag }
    }

    fn copy_of(listed: &Listed, stamp: u64) -> Local {
        let Listed { version_id: version, modified_ms, etag, .. } = listed.clone();
        let origin = Some(Box::new(Origin { bucket_created_ms: 1, version, modified_ms, etag }));
        let is_versioned = listed.version_id != NULL_VERSION;
        Object { stamp, is_versioned, is_marker: listed.is_marker, origin, ..Object::default() }
            .into()
    }

    /// A version that a client wrote in this second, and how a backup lists it.
    fn written(second: u64, object: Object) -> (Local, Listed) {
        let object = Object { stamp: second * 1_000_000_000 + 7, ..object };
        let listed = Listed {
            is_marker: object.is_marker,
            etag: object.etag.clone(),
            ..listed(object.version(), second * 1_000)
        };
        (object.into(), listed)
    }

    /// The positions of the versions that a restore would copy.
    fn restored(backup: &[Listed], local: &[&Local]) -> Option<Vec<usize>> {
        let plan = Plan::for_restore(backup, local.iter().copied().cloned().collect(), 1)?;
        Some((0..backup.len()).filter(|index| plan.copies[*index].is_none()).collect())
    }

    #[test]
    fn a_restore_fills_the_gaps_of_a_history_unless_its_key_was_written_or_undeleted_since() {
        let version = Object { is_versioned: true, ..Object::default() };
        let marker = Object { is_marker: true, ..version.clone() };
        let (first, first_listed) = written(1, version.clone());
        let (second, second_listed) = written(2, version);
        let (deletion, deletion_listed) = written(3, marker);
        let backup = [first_listed, second_listed, deletion_listed];
        assert_eq!(restored(&backup[..2], &[&first, &second]), Some(vec![]));
        assert_eq!(restored(&backup[..2], &[&second]), Some(vec![0]));
        assert_eq!(restored(&backup[..2], &[&first, &second, &deletion]), None);
        assert_eq!(restored(&backup, &[&second, &deletion]), Some(vec![0]));
        assert_eq!(restored(&backup, &[&first, &second]), None);

        let copy = copy_of(&backup[0], 1_000_000_900);
        assert_eq!(restored(&backup, &[&copy]), Some(vec![1, 2]));
        assert_eq!(restored(&backup[..2], &[&copy, &second]), Some(vec![]));
        let later_backup = [listed(&copy.version_id, 1_000), backup[1].clone()];
        assert_eq!(restored(&later_backup, &[&copy]), Some(vec![1]));
    }

    #[test]
    fn a_restore_replaces_no_null_version_whoever_wrote_or_imported_it() {
        let with_etag = |etag: &str| Object { etag: etag.to_owned(), ..Object::default() };
        let (original, backup) = written(5, with_etag("e"));
        let backup = [backup];
        assert_eq!(restored(&backup, &[&original]), Some(vec![]));
        assert_eq!(restored(&backup, &[&written(5, with_etag("other")).0]), None);
        assert_eq!(restored(&backup, &[&written(6, with_etag("e")).0]), None);
        assert_eq!(restored(&backup, &[&copy_of(&listed("null", 6_000), 6_000_000_007)]), None);

        let from_minio = |modified_ms| {
            let version = NULL_VERSION.to_owned();
            let origin = Origin { bucket_created_ms: 2, version, modified_ms, etag: "e".into() };
            let object = Object { origin: Some(Box::new(origin)), ..with_etag("e") };
            written(modified_ms / 1_000, object).0
        };
        assert_eq!(restored(&backup, &[&from_minio(5_123)]), Some(vec![]));
        assert_eq!(restored(&backup, &[&from_minio(6_123)]), None);
    }

    #[test]
    fn a_null_version_that_was_replaced_within_its_millisecond_is_copied_above_the_old_one() {
        let old = copy_of(&listed("null", 5), 5_900_000);
        let new = [Listed { etag: "other".to_owned(), ..listed("null", 5) }];
        let plan = Plan::new(&new, vec![old]);
        assert_eq!(plan.copies, [None]);
        assert!(plan.slot(0).start > 5_900_000);
    }

    #[test]
    fn versions_of_one_second_are_ordered_by_the_time_in_seaweedfs_ids() {
        const SECOND: u64 = 1_800_000_000;
        let version = |ms: u64| {
            let inverted = (u64::MAX >> 1) - (SECOND * 1_000 + ms) * 1_000_000;
            listed(format!("{inverted:016x}{ms:016}"), SECOND * 1_000)
        };
        assert_eq!(oldest_first([2, 3, 1].map(version).into()), [1, 2, 3].map(version));
    }

    #[test]
    fn a_null_version_that_is_listed_as_latest_does_not_revive_a_deleted_key() {
        let latest = |id| Listed { is_latest: true, ..listed(id, 1_000) };
        let marker = Listed { is_marker: true, ..latest("marker") };
        let ordered = oldest_first(vec![listed("old", 1_000), latest(NULL_VERSION), marker]);
        let ids: Vec<&str> = ordered.iter().map(|version| &*version.version_id).collect();
        assert_eq!(ids, [NULL_VERSION, "old", "marker"]);
    }

    #[test]
    fn stored_origins_are_still_recognized() {
        let rows = include_str!("../../../../tests/fixtures/s3-import-1.json");
        let mut local = Vec::new();
        for (key, text) in serde_json::from_str::<HashMap<String, String>>(rows).unwrap() {
            let object: Object = codec::decode(&key, &text).unwrap();
            assert_eq!(*codec::encode(&object).unwrap(), text);
            local.push(object.into());
        }
        let source = [listed("null", 5), listed("marker", 6)];
        assert_eq!(Plan::new(&source, local).copies.iter().flatten().count(), 2);
    }

    proptest! {
        #[test]
        fn versions_keep_their_order_and_second_whichever_run_copies_them(
            versions in vec((0..2_u64, 0..3, any::<u64>()), 1..40),
        ) {
            let mut source = Vec::new();
            let mut seconds = 1;
            for (id, (pause, ..)) in versions.iter().enumerate() {
                seconds += pause;
                source.insert(0, listed(id, seconds * 1_000));
            }
            let source = oldest_first(source);
            let mut local = Vec::new();
            for run in 0..3 {
                let mut plan = Plan::new(&source, local.clone());
                for (index, (.., random)) in versions.iter().enumerate().filter(|(_, it)| it.1 == run) {
                    let slot = plan.slot(index);
                    let copy = copy_of(&source[index], slot.start + random % (slot.end - slot.start));
                    prop_assert_eq!(copy.stamp / 1_000_000_000, source[index].modified_ms / 1_000);
                    local.push(copy.clone());
                    plan.record(index, copy);
                }
            }
            local.sort_by_key(|copy| copy.stamp);
            let ids = local.iter().map(|copy| copy.source_id().parse::<usize>().unwrap());
            prop_assert!(ids.eq(0..versions.len()));
        }
    }
}
