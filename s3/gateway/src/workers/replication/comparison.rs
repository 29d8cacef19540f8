//! Compares the destination's current version of a key with the source's newest, and finds the
//! edits that would make them equal. Pure.

use dulse_s3_store::{
    metadata::{
        object::object_lock::Governance,
        rows::{NULL_VERSION, Object, Retention},
    },
    remote::description::{Description, Difference},
};

use super::destination::{DestinationLookup, Edit, Replica};

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Comparison<'a> {
    /// The destination's newest version is a copy of the source's, apart from `gap`.
    Copy {
        version_id: String,
        gap: AttributeGap<'a>,
    },
    /// Neither end has a current version.
    Deleted,
    /// The version has to be sent again, for this reason.
    Stale(String),
    Unknown,
}

/// The attributes in which a copy differs from its source version. A stronger lock at the
/// destination is not a difference.
#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct AttributeGap<'a> {
    pub(super) differences: Vec<Difference>,
    /// One edit for each difference that an edit can remove.
    pub(super) edits: Vec<Edit<'a>>,
}

/// The attributes to send with a new copy. An expired retention period is left out, because stores
/// reject it.
pub(super) fn describe(version: &Object, now_ms: u64) -> Description {
    let mut description = Description::of_object(version);
    description.metadata.retention.take_if(|retention| retention.until_ms <= now_ms);
    description
}

/// Compares a key's newest version with what was `found` at the destination. `recorded` is the
/// version id of its known copy there, if any.
pub(super) fn compare<'a>(
    version: &'a Object,
    recorded: Option<&str>,
    found: DestinationLookup,
    now_ms: u64,
) -> Comparison<'a> {
    let origin = version.origin.as_ref().map(|it| &*it.version).filter(|id| *id != NULL_VERSION);
    let replica = match (found, version.is_marker) {
        (DestinationLookup::Unknown, _) => return Comparison::Unknown,
        (DestinationLookup::Marker(version_id), true) if origin == Some(&version_id) => {
            return Comparison::Copy { version_id, gap: AttributeGap::default() };
        }
        (DestinationLookup::Marker(_) | DestinationLookup::Absent, true) => {
            return Comparison::Deleted;
        }
        (DestinationLookup::Version(_), true) => return stale("not deleted at the destination"),
        (DestinationLookup::Marker(_) | DestinationLookup::Absent, false) => {
            return stale("missing at the destination");
        }
        (DestinationLookup::Version(replica), false) => replica,
    };
    let gap = AttributeGap::of(version, &replica, now_ms);
    let theirs = &replica.description;
    let id = Some(&*replica.version_id);
    let is_same_version = recorded == id || (origin == id && version.size == theirs.size);
    if !is_same_version && gap.differences.iter().any(|it| !is_editable(*it)) {
        return Comparison::Stale(gap.to_string());
    }
    // An encrypted version's ETag need not be derived from its bytes, so only an equal ETag proves
    // anything.
    if !is_same_version && version.etag != theirs.etag {
        return stale("another version is current at the destination");
    }
    Comparison::Copy { version_id: replica.version_id, gap }
}

/// Whether `replica` has the same content as `version`, and differs at most in tags and locks.
pub(super) fn is_duplicate(version: &Object, replica: &Replica) -> bool {
    let differences = Description::of_object(version).differences(&replica.description);
    version.etag == replica.description.etag && differences.into_iter().all(is_editable)
}

fn stale(cause: &str) -> Comparison<'static> {
    Comparison::Stale(cause.to_owned())
}

pub(super) fn is_editable(difference: Difference) -> bool {
    matches!(difference, Difference::Tags | Difference::Retention | Difference::LegalHold)
}

impl<'a> AttributeGap<'a> {
    pub(super) fn of(version: &'a Object, replica: &Replica, now_ms: u64) -> Self {
        let mut wanted = describe(version, now_ms);
        let found = &replica.description.metadata;
        let in_force = found.retention.filter(|retention| retention.until_ms > now_ms);
        let retention = wanted.metadata.retention;
        if retention.is_none_or(|wanted| in_force.is_some_and(|found| covers(found, wanted))) {
            wanted.metadata.retention = found.retention;
        }
        wanted.metadata.has_legal_hold |= found.has_legal_hold;
        let differences = wanted.differences(&replica.description);
        let edit = |difference: &Difference| match difference {
            Difference::Tags => Some(Edit::SetTags(&version.metadata.tags)),
            Difference::LegalHold => Some(Edit::PlaceLegalHold),
            Difference::Retention => extension(in_force, retention?),
            Difference::Size | Difference::Etag | Difference::Checksum | Difference::Metadata => {
                None
            }
        };
        Self { edits: differences.iter().filter_map(edit).collect(), differences }
    }

    /// Whether a difference remains after all edits.
    pub(super) fn is_lasting(&self) -> bool {
        self.differences.len() > self.edits.len()
    }
}

impl std::fmt::Display for AttributeGap<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let aspects: Vec<_> = self.differences.iter().map(Difference::to_string).collect();
        write!(f, "differs in {}", aspects.join(", "))
    }
}

/// Whether retention `one` is at least as long and as strict as `other`. Times are compared in
/// whole seconds, as in headers.
fn covers(one: Retention, other: Retention) -> bool {
    one.until_ms / 1_000 >= other.until_ms / 1_000 && (one.is_compliance || !other.is_compliance)
}

/// The edit that raises a copy's retention to `wanted`. `None` if the retention in force is longer
/// or stricter in some respect.
fn extension(in_force: Option<Retention>, wanted: Retention) -> Option<Edit<'static>> {
    let governance = match in_force {
        Some(found) if !covers(wanted, found) => return None,
        Some(found) if wanted.is_compliance != found.is_compliance => Governance::Bypass,
        _ => Governance::Enforce,
    };
    Some(Edit::ExtendRetention(wanted, governance))
}

#[cfg(test)]
mod tests {
    use dulse_s3_store::metadata::rows::ObjectMetadata;

    use super::*;

    const NOW_MS: u64 = 5_000;

    fn locked(retention: Option<(u64, bool)>, has_legal_hold: bool) -> Object {
        let retention =
            retention.map(|(until_ms, is_compliance)| Retention { until_ms, is_compliance });
        let metadata = ObjectMetadata { retention, has_legal_hold, ..ObjectMetadata::default() };
        Object { metadata, ..Object::default() }
    }

    /// The number of differences, and of edits.
    fn gap(version: &Object, copy: &Object) -> (usize, usize) {
        let replica = Replica { version_id: "1".into(), description: Description::of_object(copy) };
        let gap = AttributeGap::of(version, &replica, NOW_MS);
        (gap.differences.len(), gap.edits.len())
    }

    #[test]
    fn no_edit_weakens_a_lock_of_the_destination() {
        assert_eq!(gap(&locked(None, false), &locked(None, true)), (0, 0));
        assert_eq!(gap(&locked(None, true), &locked(None, false)), (1, 1));
        for (ours, theirs, expected) in [
            (None, Some((9_000, true)), (0, 0)),
            (Some((8_000, false)), Some((9_000, true)), (0, 0)),
            (Some((9_000, true)), Some((8_000, false)), (1, 1)),
            (Some((9_000, false)), Some((1_000, true)), (1, 1)),
            (Some((9_000, false)), Some((8_000, true)), (1, 0)),
            (Some((8_000, true)), Some((9_000, false)), (1, 0)),
        ] {
            assert_eq!(gap(&locked(ours, false), &locked(theirs, false)), expected, "{ours:?}");
        }
    }
}
