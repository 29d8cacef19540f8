//! Pairs the source's versions of one key with the local ones, and positions the missing ones. Pure.

use std::{
    collections::{HashMap, HashSet},
    ops::Range,
};

use dulse_s3_store::{
    metadata::rows::{NULL_VERSION, Object, Origin},
    remote::listing::Listed,
};

/// A stamp is drawn from this many nanoseconds, because it also tells the needles of two attempts apart.
const SLOT_NS: u64 = 100_000;
/// The year 2200. Stamps overflow in 2554.
const MAX_MODIFIED_MS: u64 = 7_258_118_400_000;

/// As much of a local version as pairing needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Local {
    pub(super) stamp: u64,
    size: u64,
    is_marker: bool,
    /// None if a client or a lifecycle rule wrote it.
    pub(super) origin: Option<Box<Origin>>,
}

impl From<Object> for Local {
    fn from(Object { stamp, size, is_marker, origin, .. }: Object) -> Self {
        Self { stamp, size, is_marker, origin }
    }
}

impl Local {
    /// Its version id in the source.
    pub(super) fn source_id(&self) -> &str {
        self.origin.as_ref().map_or("", |origin| &origin.version)
    }

    /// Only the null version can be replaced under the same id.
    fn is_outdated_by(&self, listed: &Listed) -> bool {
        let is_equal = |origin: &Origin| {
            (origin.modified_ms, self.size, self.is_marker)
                == (listed.modified_ms, listed.size, listed.is_marker)
                && (origin.etag.is_empty() || origin.etag == listed.etag)
        };
        listed.version_id == NULL_VERSION && !self.origin.as_deref().is_some_and(is_equal)
    }
}

/// From the order of a listing, which decides between equal times. Pages of a changing key can overlap.
pub(super) fn oldest_first(mut listed: Vec<Listed>) -> Vec<Listed> {
    let mut seen = HashSet::new();
    listed.retain(|version| seen.insert(version.version_id.clone()));
    listed.reverse();
    listed.sort_by_key(|version| (version.is_latest, version.modified_ms));
    listed
}

pub(super) struct Plan<'a> {
    /// Oldest first.
    pub(super) listed: &'a [Listed],
    /// The copy of each of those.
    pub(super) copies: Vec<Option<Local>>,
    /// The other local versions, oldest first.
    pub(super) unlisted: Vec<Local>,
    pub(super) newest: Option<u64>,
}

impl<'a> Plan<'a> {
    pub(super) fn new(listed: &'a [Listed], mut local: Vec<Local>) -> Self {
        local.sort_by_key(|version| version.stamp);
        // A version that moved between two scans was seen by both.
        local.dedup_by_key(|version| version.stamp);
        let newest = local.last().map(|version| version.stamp);
        let mut positions: HashMap<&str, usize> =
            listed.iter().map(|it| it.version_id.as_str()).zip(0..).collect();
        let (mut copies, mut unlisted) = (vec![None; listed.len()], Vec::new());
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

    /// The stamps that put a version between its neighbours, as close to its time as they allow. They leave
    /// gaps, for a version of the same time that can only be copied later. Empty if there are none.
    pub(super) fn slot(&self, index: usize) -> Range<u64> {
        let version = &self.listed[index];
        let modified = version.modified_ms.min(MAX_MODIFIED_MS) * 1_000_000;
        let older = self.copies[..index].iter().flatten().next_back();
        let newer = match older.map(|it| it.stamp) == self.newest {
            true => None,
            false => (1_u64..)
                .zip(&self.copies[index + 1..])
                .find_map(|(missing, it)| Some((missing, it.as_ref()?.stamp))),
        };
        // What the source has dropped must not hide a successor with the same time.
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

    /// Takes in a new copy, which has replaced any earlier one.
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
        let (key, version_id, etag) = ("k".to_owned(), id.to_string(), "e".to_owned());
        Listed { key, version_id, is_marker: false, is_latest: false, modified_ms, size: 0, etag }
    }

    fn copy_of(listed: &Listed, stamp: u64) -> Local {
        let Listed { version_id: version, modified_ms, etag, .. } = listed.clone();
        let origin = Some(Box::new(Origin { bucket_created_ms: 1, version, modified_ms, etag }));
        Local { stamp, size: 0, is_marker: false, origin }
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
            let (mut source, mut seconds) = (Vec::new(), 1);
            for (id, (pause, ..)) in versions.iter().enumerate() {
                seconds += pause;
                source.insert(0, listed(id, seconds * 1_000));
            }
            let (source, mut local) = (oldest_first(source), Vec::new());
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
