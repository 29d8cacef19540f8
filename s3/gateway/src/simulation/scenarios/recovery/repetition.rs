//! A rebuild can be repeated: garbage stays garbage, and a rejected upload is never restored.

use dulse_s3_store::{data::record::Record, metadata::gc::garbage::Garbage};
use dulse_shared::id::Fid;

use super::*;
use crate::workers::retained;

impl Simulation {
    fn assert_absent(&self, path: ObjectPath<'_>) {
        let found = self.get(path);
        assert!(matches!(found, Err(Error::NoSuchKey { .. } | Error::NoSuchBucket)), "{found:?}");
    }

    fn rebuild_outdated(&self) -> RebuildReport {
        self.mark_outdated();
        self.rebuild(OnConflict::Replace)
    }

    fn undelete(&self, on_conflict: OnConflict, prefix: &str) -> RebuildReport {
        let name = |run: &mut RebuildRun| run.undelete.push((BUCKET.to_owned(), prefix.to_owned()));
        finish(self.gateways[0].rebuild_with(on_conflict, name)).unwrap()
    }

    fn restore_nothing(&self) -> RebuildReport {
        let decline = |run: &mut RebuildRun| run.restores_nothing = true;
        finish(self.gateways[0].rebuild_with(OnConflict::Keep, decline)).unwrap()
    }

    fn recreate_bucket(&self, created_ms: u64) {
        let store = &self.storage().store;
        finish(buckets::delete(store, BUCKET)).unwrap();
        let bucket = Bucket { owner: "owner".to_owned(), created_ms, ..Bucket::default() };
        finish(buckets::create(store, BUCKET, &bucket)).unwrap();
    }

    /// Starts an upload with `If-None-Match: *`, and lets another upload overtake it, so that it
    /// fails only at its commit.
    fn start_overtaken_upload(&self) -> impl Future<Output = Result<()>> {
        let body = "rejected".to_owned();
        let attributes = Attributes::default();
        let operation = Operation::Put { body, attributes, if_absent: true };
        let mut upload = Box::pin(change(self.storage(), A, operation));
        while self.world().needles.is_empty() {
            assert!(upload.as_mut().now_or_never().is_none());
        }
        self.change(A, put("first")).unwrap();
        upload
    }

    /// Stores a one-byte needle that no row references. Depending on `object.size`, it is the whole
    /// object or only its first byte.
    fn add_orphan(&self, number: u32, object: Object) -> Fid {
        let fid = format!("{},0100000000", 1_000 + number).parse().unwrap();
        let record = Record::new(ObjectPath { key: &number.to_string(), ..A }, object);
        self.world().needles.insert(fid, (record, "x".to_owned()));
        fid
    }
}

#[test]
fn repeated_rebuilds_restore_no_upload_with_a_wrong_digest() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, put("accepted")).unwrap();
    cluster.mark_outdated();
    for path in [A, B] {
        cluster.change(path, Operation::PutWithWrongMd5("in two needles".to_owned())).unwrap_err();
    }
    for _ in 0..2 {
        assert_eq!(cluster.rebuild(OnConflict::Replace).adopted, 0);
    }
    assert_eq!(cluster.get(A).unwrap(), "accepted");
    cluster.assert_absent(B);
}

#[test]
fn repeated_rebuilds_restore_no_deleted_object() {
    for kind in [UNVERSIONED, VERSIONED] {
        let cluster = Simulation::new(kind);
        cluster.change(A, put("deleted")).unwrap();
        cluster.change(B, cluster.upload_parts(B, &["de", "leted"])).unwrap();
        for path in [A, B] {
            let id = cluster.object(path).version();
            cluster.change(path, Operation::DeleteVersion { id, bypass: false }).unwrap();
        }
        for _ in 0..3 {
            let report = cluster.rebuild_outdated();
            assert_eq!((report.adopted, report.is_outdated), (0, false));
        }
        cluster.purge_and_settle();
        assert_eq!(cluster.network.list_needles(), []);
    }
}

#[test]
fn an_upload_with_a_wrong_digest_is_not_restored_even_if_the_catalog_is_lost() {
    for body in ["", "one", "more than one needle"] {
        let mut cluster = Simulation::new(UNVERSIONED);
        cluster.change(A, Operation::PutWithWrongMd5(body.to_owned())).unwrap_err();
        cluster.roll_back(BTreeMap::new());
        assert_eq!(cluster.rebuild_outdated().adopted, 0, "{body:?}");
    }
}

#[test]
fn an_upload_that_its_commit_rejected_is_not_restored_even_if_the_catalog_is_lost() {
    let mut cluster = Simulation::new(VERSIONED);
    let rejected = finish(cluster.start_overtaken_upload());
    assert_eq!(rejected, Err(Error::PreconditionFailed("If-None-Match")));
    cluster.roll_back(BTreeMap::new());
    assert_eq!(cluster.rebuild_outdated().adopted, 1);
    assert_eq!(cluster.get(A).unwrap(), "first");
}

#[test]
fn a_version_that_a_rebuild_found_overwritten_stays_so_after_its_successor_is_deleted() {
    for loses_catalog in [false, true] {
        let mut cluster = Simulation::new(UNVERSIONED);
        cluster.change(A, put("old")).unwrap();
        let earlier = if loses_catalog { BTreeMap::new() } else { cluster.rows() };
        cluster.change(A, put("new")).unwrap();
        cluster.roll_back(earlier);
        assert_eq!(cluster.rebuild_outdated().adopted, 1);
        cluster.change(A, Operation::Delete).unwrap();
        cluster.rebuild(OnConflict::Keep);
        cluster.assert_absent(A);
    }
}

#[test]
fn the_second_copy_of_a_restored_upload_does_not_outlive_its_deletion() {
    let mut cluster = Simulation::new(VERSIONED);
    cluster.change(A, put("twice")).unwrap();
    let copy = cluster.world().needles.values().next().cloned().unwrap();
    cluster.world().needles.insert("999,0100000000".parse().unwrap(), copy);
    cluster.roll_back(BTreeMap::new());
    assert_eq!(cluster.rebuild_outdated().adopted, 1);
    let id = cluster.object(A).version();
    cluster.change(A, Operation::DeleteVersion { id, bypass: false }).unwrap();
    cluster.rebuild(OnConflict::Keep);
    cluster.assert_absent(A);
}

#[test]
fn an_incomplete_upload_neither_creates_nor_changes_a_bucket() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.add_orphan(0, Object { size: 2, is_versioned: true, ..Object::default() });
    cluster.rebuild(OnConflict::Keep);
    assert_eq!(cluster.bucket().versioning, None);
    finish(buckets::delete(&cluster.storage().store, BUCKET)).unwrap();
    assert_eq!(cluster.rebuild(OnConflict::Keep).created_buckets.len(), 0);
}

#[test]
fn the_deleted_objects_of_a_recreated_bucket_do_not_prolong_the_pause() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, put("deleted")).unwrap();
    cluster.change(A, Operation::Delete).unwrap();
    cluster.recreate_bucket(7);
    cluster.change(B, put("live")).unwrap();
    for _ in 0..2 {
        assert!(!cluster.rebuild_outdated().is_outdated);
    }
    cluster.assert_absent(A);
    assert_eq!(cluster.get(B).unwrap(), "live");
}

#[test]
fn restoring_nothing_ends_a_pause_and_neither_deletes_nor_revives_an_object() {
    for is_another_bucket in [false, true] {
        let mut cluster = Simulation::new(UNVERSIONED);
        cluster.change(A, put("known")).unwrap();
        let earlier = cluster.rows();
        cluster.change(A, put("conflicts")).unwrap();
        cluster.change(B, cluster.upload_parts(B, &["lo", "st"])).unwrap();
        cluster.roll_back(earlier);
        cluster.mark_outdated();
        if is_another_bucket {
            cluster.change(A, Operation::Delete).unwrap();
            cluster.recreate_bucket(7);
            cluster.change(A, put("known")).unwrap();
            assert!(cluster.rebuild(OnConflict::Replace).is_outdated);
        }
        let needles = cluster.network.list_needles();
        let report = cluster.restore_nothing();
        assert_eq!((report.adopted, report.declined, report.is_outdated), (0, 2, false));
        cluster.settle(2, 3 * DAY);
        assert!(!cluster.rebuild_outdated().is_outdated, "the decision lasts");
        assert_eq!(cluster.get(A).unwrap(), "known");
        cluster.assert_absent(B);
        assert_eq!(cluster.network.list_needles(), needles);
    }
}

#[test]
fn what_an_outdated_catalog_released_is_counted_and_can_be_undeleted_by_name() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, put("unwanted")).unwrap();
    cluster.change(B, cluster.upload_parts(B, &["wan", "ted"])).unwrap();
    cluster.mark_outdated();
    [A, B].into_iter().for_each(|path| cluster.change(path, Operation::Delete).unwrap());
    assert_eq!(cluster.rebuild(OnConflict::Replace).quarantined_garbage, 2);
    cluster.settle(2, 3 * DAY);

    let storage = cluster.storage();
    let mut listed = 0;
    finish(retained::list(storage, |_| listed += 1)).unwrap();
    finish(status::publish(&storage.store)).unwrap();
    let status = finish(status::read(&storage.store)).unwrap().status;
    let bytes = cluster.network.list_needles().iter().map(|needle| needle.size).sum();
    assert_eq!((listed, status.quarantined_needles, status.quarantined_bytes), (4, 4, bytes));
    assert_eq!((status.gc_backlog, status.findings), (0, Vec::new()));

    assert_eq!(cluster.undelete(OnConflict::Keep, "tmp/").adopted, 1);
    cluster.purge_and_settle();
    cluster.assert_absent(A);
    assert_eq!(cluster.get(B).unwrap(), "wanted");
}

#[test]
fn the_only_surviving_version_is_kept_even_if_its_deletion_has_failed_before() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, put("old")).unwrap();
    let snapshot = cluster.world().needles.clone();
    cluster.change(A, put("new")).unwrap();
    cluster.world().undeletable = snapshot.keys().copied().collect();
    cluster.advance(2 * GRACE);
    finish(cluster.gateways[1].collector.collect(cluster.storage())).unwrap_err();
    cluster.world().undeletable.clear();
    cluster.world().needles = snapshot;

    assert!(!cluster.rebuild_outdated().is_outdated);
    cluster.settle(2, 3 * DAY);
    cluster.undelete(OnConflict::Replace, "");
    cluster.purge_and_settle();
    assert_eq!(cluster.get(A).unwrap(), "old");
}

#[test]
fn a_purge_keeps_the_parts_of_a_locked_upload_that_was_not_restored() {
    let mut cluster = Simulation::new(LOCKED);
    cluster.complete_upload(B, "held", true);
    cluster.roll_back(BTreeMap::new());

    cluster.restore_nothing();
    let report = finish(quarantine::purge(cluster.storage())).unwrap();
    assert_eq!((report.released, report.locked), (0, 2));
    cluster.settle(2, 3 * DAY);
    cluster.undelete(OnConflict::Keep, "");
    assert_eq!(cluster.get(B).unwrap(), "held");
}

#[test]
fn no_client_destroys_the_parts_that_an_interrupted_rebuild_was_restoring() {
    let abort = |cluster: &Simulation, upload: &str| {
        let _ = cluster.change(B, Operation::Abort(upload.to_owned()));
    };
    let complete_wrongly_and_abort = |cluster: &Simulation, upload: &str| {
        let parts = [(3, "absent".to_owned())].into();
        let _ = cluster.change(B, Operation::Complete { upload: upload.to_owned(), parts });
        abort(cluster, upload);
    };
    let delete_bucket = |cluster: &Simulation, _: &str| {
        let _ = finish(buckets::delete(&cluster.storage().store, BUCKET));
    };
    for clean_up in
        [&abort as &dyn Fn(&Simulation, &str), &complete_wrongly_and_abort, &delete_bucket]
    {
        for (steps, is_declined) in (0..).flat_map(|steps| [(steps, false), (steps, true)]) {
            let mut cluster = Simulation::new(UNVERSIONED);
            let earlier = cluster.rows();
            cluster.change(B, cluster.upload_parts(B, &["lo", "st"])).unwrap();
            let upload = cluster.object(B).upload.unwrap().id;
            cluster.roll_back(earlier);
            let mut rebuild = Box::pin(cluster.gateways[0].rebuild(OnConflict::Keep));
            if (0..steps).any(|_| rebuild.as_mut().now_or_never().is_some()) {
                break;
            }
            drop(rebuild);
            if is_declined {
                cluster.restore_nothing();
            }
            clean_up(&cluster, &upload);
            cluster.settle(2, 3 * DAY);
            if is_declined {
                cluster.undelete(OnConflict::Keep, "");
            } else {
                cluster.rebuild(OnConflict::Keep);
            };
            cluster.purge_and_settle();
            assert_eq!(cluster.get(B).as_deref(), Ok("lost"), "after {steps} steps");
        }
    }
}

#[test]
fn a_purge_frees_the_parts_of_an_aborted_rebuild_unless_they_are_locked() {
    for has_legal_hold in [false, true] {
        for steps in 0.. {
            let mut cluster = Simulation::new(LOCKED);
            let earlier = cluster.rows();
            let upload = cluster.complete_upload(B, "part", has_legal_hold);
            cluster.roll_back(earlier);
            let mut rebuild = Box::pin(cluster.gateways[0].rebuild(OnConflict::Keep));
            let has_ended = (0..steps).any(|_| rebuild.as_mut().now_or_never().is_some());
            drop(rebuild);
            if has_ended || cluster.get(B).is_ok() {
                break;
            }
            cluster.restore_nothing();
            let _ = cluster.change(B, Operation::Abort(upload));
            cluster.purge_and_settle();
            let left = cluster.network.list_needles().len();
            assert_eq!(left, if has_legal_hold { 2 } else { 0 }, "after {steps} steps");
        }
    }
}

#[test]
fn a_stalled_rebuild_takes_no_part_from_an_object_that_another_has_undeleted() {
    for steps in 0.. {
        let cluster = Simulation::new(UNVERSIONED);
        cluster.change(B, cluster.upload_parts(B, &["wan", "ted"])).unwrap();
        cluster.mark_outdated();
        cluster.change(B, Operation::Delete).unwrap();
        cluster.rebuild(OnConflict::Keep);
        let name = |run: &mut RebuildRun| run.undelete.push((BUCKET.to_owned(), String::new()));
        let mut stalled = Box::pin(cluster.gateways[1].rebuild_with(OnConflict::Keep, name));
        if (0..steps).any(|_| stalled.as_mut().now_or_never().is_some()) {
            break;
        }
        cluster.undelete(OnConflict::Keep, "");
        let _ = finish(stalled);
        cluster.rebuild(OnConflict::Keep);
        cluster.purge_and_settle();
        assert_eq!(cluster.get(B).as_deref(), Ok("wanted"), "after {steps} steps");
        let upload = cluster.object(B).upload.unwrap().id;
        let parts = finish(uploads::parts(&cluster.storage().store, &upload)).unwrap();
        assert_eq!(parts.len(), 2, "after {steps} steps");
    }
}

#[test]
fn an_upload_that_a_rebuild_may_have_restored_is_not_reported_as_rejected() {
    for steps in 0.. {
        let cluster = Simulation::new(VERSIONED);
        let mut upload = Box::pin(cluster.start_overtaken_upload());
        if (0..steps).any(|_| upload.as_mut().now_or_never().is_some()) {
            break;
        }
        let adopted = cluster.rebuild(OnConflict::Replace).adopted;
        let is_rejected = matches!(finish(upload), Err(Error::PreconditionFailed(_)));
        assert_eq!(is_rejected, adopted == 0, "after {steps} steps");
    }
}

#[test]
fn a_stray_part_of_an_object_whose_manifest_is_gone_does_not_prolong_the_pause() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, cluster.upload_parts(A, &["part"])).unwrap();
    cluster.world().needles.retain(|_, (record, _)| !record.is_manifest());
    let copy = cluster.world().needles.values().next().cloned().unwrap();
    cluster.world().needles.insert("999,0100000000".parse().unwrap(), copy);
    assert!(!cluster.rebuild_outdated().is_outdated);
}

#[test]
fn a_rebuild_and_a_purge_read_the_garbage_queue_a_fixed_number_of_times() {
    const ENTRIES: u32 = 1_000;
    const ORPHANS: u32 = 6_000;
    let cluster = Simulation::new(UNVERSIONED);
    let incomplete = || Object { size: 2, ..Object::default() };
    let mut txn = cluster.storage().store.begin();
    for number in 0..ENTRIES + ORPHANS {
        let fid = cluster.add_orphan(number, incomplete());
        if number % 7 == 0 {
            Garbage::of_needles(vec![fid]).enqueue(&mut txn.writes, 1).unwrap();
        }
    }
    assert_eq!(finish(txn.commit()), Ok(true));
    let scans = || std::mem::take(&mut cluster.world().garbage_rows_read) / u64::from(ENTRIES);

    assert_eq!(cluster.rebuild(OnConflict::Keep).skipped, u64::from(ORPHANS));
    let of_rebuild = scans();
    assert_eq!(finish(quarantine::purge(cluster.storage())).unwrap().released, u64::from(ORPHANS));
    assert_eq!((of_rebuild, scans()), (2, 1));
}
