//! What a lost or outdated catalog, and its rebuild, must not destroy.

mod amendments;
mod repetition;

use dulse_s3_store::metadata::{
    keys::Table,
    object::object_lock,
    rows::{Metering, ObjectMetadata},
};
use dulse_shared::wire::OUTDATED_KEY;

use super::*;
use crate::{
    rebuild::{RebuildReport, RebuildRun},
    workers::{backup, check, recount},
};

const EXPIRE_ALL: Operation =
    Operation::SetRule(Some(Rule { prefix: "", tag: None, kept_versions: 0 }));

impl Simulation {
    fn rows(&self) -> BTreeMap<Arc<str>, Row> {
        self.world().catalog.snapshot()
    }

    /// Marks the catalog as outdated, as the masters do when they detect a rollback.
    fn mark_outdated(&self) {
        self.write_rows(vec![(OUTDATED_KEY.to_owned(), Some("{}".into()))]);
    }

    fn rebuild(&self, on_conflict: OnConflict) -> RebuildReport {
        finish(self.gateways[0].rebuild(on_conflict)).unwrap()
    }

    fn bucket(&self) -> Bucket {
        finish(buckets::find(&self.storage().store, BUCKET)).unwrap()
    }

    fn put_retained(&self, path: ObjectPath<'_>) {
        let retention = Some((self.world().now_ms() + 30 * DAY_MS, true));
        let attributes = Attributes { retention, ..Attributes::default() };
        self.change(path, Operation::Put { body: "kept".to_owned(), attributes, if_absent: false })
            .unwrap();
    }

    /// Stores an object of one part, and returns its upload's id.
    fn complete_upload(&self, path: ObjectPath<'_>, body: &str, has_legal_hold: bool) -> String {
        let metadata = ObjectMetadata { has_legal_hold, ..ObjectMetadata::default() };
        let row = Upload { metadata, ..Upload::default() };
        let id = finish(uploads::create(&self.storage().store, path, row, None)).unwrap().0;
        let part = Operation::PutPart { upload: id.clone(), number: 1, body: body.to_owned() };
        self.change(path, part).unwrap();
        let parts = [(1, body.to_owned())].into();
        self.change(path, Operation::Complete { upload: id.clone(), parts }).unwrap();
        id
    }

    /// Runs an upload until its first needle is stored.
    fn start_upload(&self, body: &str) -> impl Future<Output = Result<()>> {
        let mut upload = Box::pin(change(self.storage(), A, put(body)));
        while self.world().needles.is_empty() {
            assert!(upload.as_mut().now_or_never().is_none());
        }
        upload
    }
}

#[test]
fn a_recount_at_any_step_of_a_rebuild_does_not_fail_it() {
    for steps in 0.. {
        let mut cluster = Simulation::new(UNVERSIONED);
        cluster.change(A, put("known")).unwrap();
        let earlier = cluster.rows();
        cluster.change(B, put("later")).unwrap();
        cluster.roll_back(earlier);
        cluster.mark_outdated();

        let mut rebuild = Box::pin(cluster.gateways[0].rebuild(OnConflict::Keep));
        if (0..steps).any(|_| rebuild.as_mut().now_or_never().is_some()) {
            return assert!(steps > 5, "the rebuild must be interruptible");
        }
        finish(recount::mark(&cluster.storage().store, |_| true)).unwrap();
        let report = finish(rebuild).unwrap();
        assert_eq!((report.adopted, report.failures), (1, Vec::new()), "after {steps} steps");
    }
}

#[test]
fn an_outdated_lifecycle_rule_expires_nothing_before_or_after_the_rebuild() {
    let mut cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, put("known")).unwrap();
    cluster.change(A, EXPIRE_ALL).unwrap();
    let earlier = cluster.rows();
    cluster.change(A, Operation::SetRule(None)).unwrap();
    cluster.change(B, put("later")).unwrap();
    cluster.roll_back(earlier);
    cluster.mark_outdated();

    let store = &cluster.storage().store;
    finish(lifecycle::expire(store)).unwrap();
    assert_eq!(cluster.get(A).unwrap(), "known");
    finish(quarantine::purge(cluster.storage())).unwrap_err();
    finish(status::publish(store)).unwrap();
    assert_eq!(finish(status::read(store)).unwrap().status.findings[0].0, "S3_CATALOG_OUTDATED");
    assert_eq!(cluster.rebuild(OnConflict::Keep).disabled_lifecycles, [BUCKET]);
    finish(lifecycle::expire(store)).unwrap();
    cluster.purge_and_settle();
    assert_eq!([cluster.get(A).unwrap(), cluster.get(B).unwrap()], ["known", "later"]);

    cluster.change(A, EXPIRE_ALL).unwrap();
    finish(lifecycle::expire(store)).unwrap();
    cluster.settle(2, 3 * DAY);
    assert_eq!(cluster.network.list_needles(), []);
}

#[test]
fn aborting_a_stale_upload_at_any_point_of_a_rebuild_keeps_the_completed_object() {
    for steps in (0..).step_by(2) {
        let mut cluster = Simulation::new(UNVERSIONED);
        cluster.change(A, put("old")).unwrap();
        let completion = cluster.upload_parts(A, &["one ", "two"]);
        let Operation::Complete { upload, .. } = completion.clone() else { unreachable!() };
        let earlier = cluster.rows();
        cluster.change(A, completion).unwrap();
        cluster.roll_back(earlier);
        cluster.mark_outdated();

        let mut first = Box::pin(cluster.gateways[0].rebuild(OnConflict::Keep));
        let has_finished = (0..steps).any(|_| first.as_mut().now_or_never().is_some());
        drop(first);
        let aborted = cluster.change(A, Operation::Abort(upload));
        assert!(matches!(aborted, Ok(()) | Err(Error::NoSuchUpload)), "{aborted:?}");
        cluster.settle(2, 3 * DAY);
        cluster.rebuild(OnConflict::Replace);
        cluster.purge_and_settle();
        assert_eq!(cluster.get(A).unwrap(), "one two", "after {steps} steps");
        if has_finished {
            break;
        }
    }
}

#[test]
fn a_rebuild_that_missed_a_volume_leaves_the_catalog_paused() {
    let cluster = Simulation::new(UNVERSIONED);
    let begin = || finish(RebuildRun::begin(&cluster.storage().store, OnConflict::Keep)).unwrap();
    let stays_paused = |run: RebuildRun| finish(run.finish(cluster.storage())).unwrap().is_outdated;
    cluster.mark_outdated();
    let mut partial = begin();
    partial.is_partial = true;
    assert!(stays_paused(partial));
    let before_another_server_reported = begin();
    cluster.mark_outdated();
    assert!(stays_paused(before_another_server_reported));
    assert!(!stays_paused(begin()));
}

#[test]
fn a_newer_bucket_gets_the_objects_of_its_namesake_only_on_request() {
    let mut cluster = Simulation::new(LOCKED);
    cluster.put_retained(A);
    // Records from earlier releases lack the bucket's creation time.
    cluster.world().needles.values_mut().for_each(|(record, _)| record.bucket_created_ms = None);
    cluster.roll_back(BTreeMap::new());
    let store = &cluster.storage().store;
    let created_ms = cluster.world().now_ms();
    let newer = Bucket { owner: "other".to_owned(), created_ms, ..Bucket::default() };
    finish(buckets::create(store, BUCKET, &newer)).unwrap();
    cluster.mark_outdated();

    let report = cluster.rebuild(OnConflict::Replace);
    assert!(report.is_outdated, "a purge would delete the objects");
    assert_eq!((report.adopted, report.bucket_conflicts), (0, [(BUCKET.to_owned(), 1)].into()));
    assert_eq!(cluster.bucket(), Bucket { metering: Metering::Counting, ..newer });
    let mut run = finish(RebuildRun::begin(store, OnConflict::Keep)).unwrap();
    run.into_buckets.push(BUCKET.to_owned());
    assert!(!finish(run.finish(cluster.storage())).unwrap().is_outdated);
    assert_eq!(cluster.get(A).unwrap(), "kept");
}

#[test]
fn an_outdated_bucket_does_not_get_the_objects_of_its_successor() {
    let mut cluster = Simulation::new(UNVERSIONED);
    let recreate = |owner: &str, created_ms| {
        let store = &cluster.storage().store;
        let owner = owner.to_owned();
        finish(buckets::delete(store, BUCKET)).unwrap();
        finish(buckets::create(store, BUCKET, &Bucket { owner, created_ms, ..Bucket::default() }))
            .unwrap();
    };
    recreate("first", 1);
    let earlier = cluster.rows();
    recreate("second", 2);
    cluster.change(A, put("secret")).unwrap();
    cluster.change(B, cluster.upload_parts(B, &["secret"])).unwrap();
    cluster.roll_back(earlier);
    assert_eq!(
        cluster.rebuild(OnConflict::Replace).bucket_conflicts,
        [(BUCKET.to_owned(), 2)].into()
    );
}

#[test]
fn a_slow_upload_replaces_the_row_of_the_version_that_it_overwrote() {
    let mut cluster = Simulation::new(UNVERSIONED);
    let slow = cluster.start_upload("slow");
    cluster.change(A, put("fast")).unwrap();
    let earlier = cluster.rows();
    finish(slow).unwrap();
    cluster.settle(2, 3 * DAY);
    cluster.roll_back(earlier);
    assert_eq!(cluster.rebuild(OnConflict::Keep).conflicts, ["bucket/a"]);
    cluster.rebuild(OnConflict::Replace);
    cluster.purge_and_settle();
    assert_eq!(cluster.get(A).unwrap(), "slow");
}

#[test]
fn a_recreated_bucket_has_object_lock_if_its_objects_do() {
    for keeps_objects in [false, true] {
        let mut cluster = Simulation::new(LOCKED);
        cluster.put_retained(A);
        let mut rows = cluster.rows();
        rows.retain(|key, _| keeps_objects && !Table::Buckets.contains(key));
        cluster.roll_back(rows);
        assert!(cluster.rebuild(OnConflict::Keep).created_buckets.contains(BUCKET));
        assert!(object_lock::is_enabled(&cluster.bucket()));
    }
}

#[test]
fn a_purge_keeps_the_needles_and_parts_of_locked_uploads() {
    let mut cluster = Simulation::new(LOCKED);
    cluster.put_retained(A);
    cluster.complete_upload(B, "held", true);
    cluster.change(B, put("unlocked")).unwrap();
    cluster.roll_back(BTreeMap::new());

    finish(quarantine::add(&cluster.storage().store, cluster.network.list_needles())).unwrap();
    let report = finish(quarantine::purge(cluster.storage())).unwrap();
    assert_eq!((report.released, report.locked), (1, 3));
    cluster.settle(2, 3 * DAY);
    cluster.rebuild(OnConflict::Keep);
    assert_eq!([cluster.get(A).unwrap(), cluster.get(B).unwrap()], ["kept", "held"]);
}

#[test]
fn a_lock_holds_in_a_bucket_that_lost_its_versioning() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, put("held")).unwrap();
    let mut object = cluster.object(A);
    object.metadata.has_legal_hold = true;
    cluster.write_rows(vec![(keys::object(A), Some(codec::encode(&object).unwrap()))]);
    let results = [put("other"), Operation::Delete].map(|operation| cluster.change(A, operation));
    assert_eq!(results, [Err(Error::Locked), Err(Error::Locked)]);
}

#[test]
fn an_invalid_row_does_not_end_a_lifecycle_pass() {
    let cluster = Simulation::new(VERSIONED);
    cluster.change(B, put("expires")).unwrap();
    cluster.upload_parts(B, &["aborted"]);
    cluster.change(B, EXPIRE_ALL).unwrap();
    let invalid = [keys::object(A), keys::version(A, 1), keys::upload(A, "1")];
    cluster.write_rows(invalid.map(|key| (key, Some("invalid".into()))).into());
    for _ in 0..3 {
        finish(lifecycle::expire(&cluster.storage().store)).unwrap_err();
        cluster.settle(1, 5 * DAY);
    }
    assert_eq!(cluster.network.list_needles(), []);
}

#[test]
fn trusted_time_starts_no_later_than_the_clock_of_the_masters() {
    let mut cluster = Simulation::new(LOCKED);
    cluster.put_retained(A);
    cluster.write_rows(vec![(Table::Clock.prefix(), None)]);
    cluster.set_clock(1, 365);
    cluster.crash(1);
    let delete = Operation::DeleteVersion { id: cluster.object(A).version(), bypass: true };
    assert_eq!(cluster.change(A, delete), Err(Error::Locked));
}

#[test]
fn a_restore_on_a_clock_that_is_far_ahead_ends_no_retention() {
    let cluster = Simulation::new(LOCKED);
    cluster.put_retained(A);
    let store = &cluster.storage().store;
    let key = Table::Clock.prefix();
    let exported = cluster.rows()[&*key].value.clone();
    let now_ms = cluster.world().now_ms();
    let restored =
        |days| backup::restored_value(&key, exported.clone(), now_ms + days * DAY_MS).unwrap();
    assert_eq!(restored(3), None);
    cluster.set_clock(1, 365);
    finish(store.confirm_clock()).unwrap();
    finish(store.synchronize()).unwrap();
    cluster.write_rows(vec![(key.clone(), restored(365))]);
    finish(store.synchronize()).unwrap();
    let delete = Operation::DeleteVersion { id: cluster.object(A).version(), bypass: true };
    assert_eq!(cluster.change(A, delete), Err(Error::Locked));
}

#[test]
fn a_series_of_backups_goes_on_after_a_rebuild_only_from_a_run_that_the_catalog_descends_from() {
    let mut cluster = Simulation::new(UNVERSIONED);
    let catalog = cluster.network.clone();
    let after = |run| finish(backup::continue_series(&*catalog, 7, run)).unwrap();
    assert_eq!(after(0), Some(1));
    let earlier = cluster.rows();
    assert_eq!([after(1), after(1)], [Some(2), Some(3)], "a run may fail");
    cluster.roll_back(earlier);
    assert_eq!([after(2), after(2)], [None, None]);
    cluster.mark_outdated();
    cluster.rebuild(OnConflict::Keep);
    let continued = after(1).unwrap();
    assert_eq!(after(continued), Some(continued + 1));
    assert_eq!(after(2), None, "a copy of the directory has gone on, but this one is still ahead");
}

#[test]
fn a_check_names_the_object_of_a_missing_part() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, cluster.upload_parts(A, &["done"])).unwrap();
    cluster.upload_parts(B, &["open"]);
    cluster.world().needles.retain(|_, (record, _)| record.part.is_none());
    let mut faults = Vec::new();
    finish(check::check_rows(cluster.storage(), |fault| faults.push(fault))).unwrap();
    let names: Vec<_> = faults.iter().filter_map(|fault| fault.split(" of ").next()).collect();
    assert_eq!(names, ["bucket/tmp/b: part 1", "bucket/a: part 1"]);
}

#[test]
fn many_slow_downloads_of_one_object_hold_only_that_object() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, put("popular")).unwrap();
    cluster.change(B, put("deleted")).unwrap();
    let Storage { downloads, store, .. } = cluster.storage();
    let fid = cluster.object(A).data[0].fid;
    let _running: Vec<_> = (0..3_000).map(|_| downloads.begin(fid, store.clock.boot())).collect();
    cluster.change(B, Operation::Delete).unwrap();
    cluster.settle(3, GRACE);
    assert_eq!(cluster.world().needles.len(), 1);
}

#[test]
fn a_part_that_is_sent_again_to_a_stale_upload_keeps_the_completed_object() {
    let mut cluster = Simulation::new(UNVERSIONED);
    let completion = cluster.upload_parts(A, &["one ", "two"]);
    let Operation::Complete { upload, .. } = completion.clone() else { unreachable!() };
    let earlier = cluster.rows();
    cluster.change(A, completion).unwrap();
    cluster.roll_back(earlier);
    cluster.mark_outdated();
    cluster.change(A, Operation::PutPart { upload, number: 1, body: "six ".to_owned() }).unwrap();
    cluster.rebuild(OnConflict::Replace);
    cluster.purge_and_settle();
    assert_eq!(cluster.get(A).unwrap(), "one two");
}

#[test]
fn a_conflict_with_an_outdated_catalog_cannot_be_purged() {
    let mut cluster = Simulation::new(LOCKED);
    cluster.change(A, put("old")).unwrap();
    let earlier = cluster.rows();
    cluster.change(A, put("new")).unwrap();
    cluster.roll_back(earlier);
    cluster.mark_outdated();
    cluster.rebuild(OnConflict::Keep);
    finish(quarantine::purge(cluster.storage())).unwrap_err();
    cluster.rebuild(OnConflict::Replace);
    cluster.purge_and_settle();
    assert_eq!(cluster.get(A).unwrap(), "new");
}
