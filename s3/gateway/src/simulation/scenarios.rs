//! Scripted histories on the simulated cluster, for faults that random runs do not include.

mod bulk_deletes;
mod counting;
mod expiry;
mod part_numbers;
mod recovery;

use std::{
    collections::{BTreeMap, HashSet},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use axum::body::to_bytes;
use dulse_catalog::{Commit, CommitOutcome, Row};
use dulse_s3_store::{
    data::{read::read, storage::Storage},
    error::{Error, Result},
    metadata::{
        bucket::buckets,
        clock::DAY_MS,
        codec,
        keys::{self, ObjectPath},
        object::{objects, uploads},
        rows::{Bucket, Object, Upload},
    },
};
use futures_util::FutureExt;

use self::counting::CountingCatalog;
use super::{
    invariants,
    model::{Attributes, Operation, Rule},
    requests::{BUCKET, change, get},
    scheduler::{DAY, GRACE, Simulation, finish},
    world::Actor,
};
use crate::{
    rebuild::OnConflict,
    workers::{backup::GcHold, lifecycle, quarantine, references, status},
};

const UNVERSIONED: u64 = 0;
const VERSIONED: u64 = 1;
const LOCKED: u64 = 2;
const A: ObjectPath<'static> = ObjectPath { bucket: BUCKET, key: "a" };
const B: ObjectPath<'static> = ObjectPath { bucket: BUCKET, key: "tmp/b" };

fn put(body: &str) -> Operation {
    Operation::Put { body: body.to_owned(), attributes: Attributes::default(), if_absent: false }
}

impl Simulation {
    fn storage(&self) -> &Storage {
        &self.gateways[1].storage
    }

    fn change(&self, path: ObjectPath<'_>, operation: Operation) -> Result<()> {
        self.advance(Duration::from_millis(1));
        finish(change(self.storage(), path, operation))
    }

    fn get(&self, path: ObjectPath<'_>) -> Result<String> {
        finish(get(self.storage(), path, None))
    }

    fn object(&self, path: ObjectPath<'_>) -> Object {
        finish(objects::find(&self.storage().store, path, None)).unwrap().value
    }

    /// Uploads parts, and returns the request that completes them.
    fn upload_parts(&self, path: ObjectPath<'_>, bodies: &[&str]) -> Operation {
        let upload = finish(uploads::create(&self.storage().store, path, Upload::default(), None))
            .unwrap()
            .0;
        let parts: BTreeMap<u32, String> =
            (1..).zip(bodies.iter().map(ToString::to_string)).collect();
        for (number, body) in parts.clone() {
            self.change(path, Operation::PutPart { upload: upload.clone(), number, body }).unwrap();
        }
        Operation::Complete { upload, parts }
    }

    fn write_rows(&self, rows: Vec<(String, Option<Arc<str>>)>) {
        let outcome = self.world().commit(Actor::Scenario, &Commit { rows, ..Commit::default() });
        assert_eq!(outcome, CommitOutcome::Committed);
    }

    /// Puts an earlier catalog back, restarts all gateways, and leaves them running for days.
    fn roll_back(&mut self, earlier: BTreeMap<Arc<str>, Row>) {
        let deleted =
            self.world().catalog.snapshot().into_keys().map(|key| (key.to_string(), None));
        self.write_rows(
            deleted
                .chain(earlier.into_iter().map(|(key, row)| (key.to_string(), Some(row.value))))
                .collect(),
        );
        (0..self.gateways.len()).for_each(|gateway| self.crash(gateway));
        self.settle(3, 3 * DAY);
    }

    fn purge_and_settle(&self) {
        finish(quarantine::purge(self.storage())).unwrap();
        self.settle(2, 3 * DAY);
        self.assert_no_garbage(&HashSet::new());
    }
}

#[test]
fn a_rebuild_that_is_interrupted_anywhere_restores_every_version_when_repeated() {
    for steps in (0..).step_by(3) {
        let mut cluster = Simulation::new(VERSIONED);
        cluster.change(A, put("more than one needle")).unwrap();
        cluster.change(A, cluster.upload_parts(A, &["the first part", "and the second"])).unwrap();
        cluster.change(B, put("")).unwrap();
        let contents = |cluster: &Simulation| {
            let world = cluster.world();
            invariants::contents(&world.catalog, &world.needles).0
        };
        let before = contents(&cluster);
        cluster.roll_back(BTreeMap::new());
        let mut first = Box::pin(cluster.gateways[0].rebuild(OnConflict::Keep));
        let has_finished = (0..steps).any(|_| first.as_mut().now_or_never().is_some());
        drop(first);
        finish(cluster.gateways[0].rebuild(OnConflict::Keep)).unwrap();
        cluster.purge_and_settle();
        assert_eq!(contents(&cluster), before, "after {steps} steps");
        if has_finished {
            break;
        }
    }
}

#[test]
fn an_outdated_catalog_loses_nothing_and_its_rows_are_replaced_only_on_request() {
    let mut cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, cluster.upload_parts(A, &["o", "ld"])).unwrap();
    let completion = cluster.upload_parts(B, &["open ", "then"]);
    let earlier = cluster.world().catalog.snapshot();
    cluster.change(A, put("new")).unwrap();
    cluster.change(B, completion).unwrap();
    let needles = cluster.network.list_needles();
    cluster.roll_back(earlier);

    let report = finish(cluster.gateways[0].rebuild(OnConflict::Keep)).unwrap();
    assert_eq!(report.conflicts, ["bucket/a", "bucket/tmp/b"]);
    assert_eq!(cluster.get(A).unwrap(), "old");
    assert_eq!(finish(cluster.gateways[0].rebuild(OnConflict::Replace)).unwrap().adopted, 2);
    cluster.settle(2, DAY);
    assert_eq!(cluster.network.list_needles(), needles);
    cluster.purge_and_settle();
    assert_eq!([cluster.get(A).unwrap(), cluster.get(B).unwrap()], ["new", "open then"]);
}

#[test]
fn a_rejected_upload_is_released_and_never_adopted() {
    let mut cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, Operation::PutWithWrongMd5("rejected".to_owned())).unwrap_err();
    cluster.crash(1);
    assert_eq!(finish(cluster.gateways[0].rebuild(OnConflict::Replace)).unwrap().adopted, 0);
    cluster.settle(1, Duration::from_secs(1));
    assert_eq!(cluster.network.list_needles(), []);
}

#[test]
fn a_gateway_that_was_frozen_for_days_cannot_acknowledge_its_upload() {
    let mut cluster = Simulation::new(UNVERSIONED);
    let frozen = cluster.gateways.pop().unwrap();
    let mut upload = pin!(change(&frozen.storage, A, put("late")));
    while cluster.world().needles.is_empty() {
        assert!(upload.as_mut().now_or_never().is_none());
    }
    cluster.settle(1, 3 * DAY);
    cluster.purge_and_settle();
    assert_eq!(finish(upload), Err(Error::BatchSealed));
    assert_eq!(finish(change(&frozen.storage, A, put("again"))), Ok(()));
}

#[test]
fn a_download_outlasts_the_grace_period() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, put("more than one needle")).unwrap();
    let object = cluster.object(A);
    let download = finish(read(cluster.storage(), A, &object, 0..object.size)).unwrap();
    cluster.change(A, Operation::Delete).unwrap();
    cluster.settle(20, GRACE / 3);
    assert_eq!(finish(to_bytes(download, usize::MAX)).unwrap(), "more than one needle");
    cluster.settle(1, GRACE / 3);
    assert_eq!(cluster.network.list_needles(), []);
}

#[test]
fn held_garbage_counts_in_the_backlog_and_is_only_a_notice() {
    let cluster = Simulation::new(UNVERSIONED);
    let store = &cluster.storage().store;
    let measure = || {
        finish(status::publish(store)).unwrap();
        let status = finish(status::read(store)).unwrap().status;
        (status.gc_backlog, Vec::from_iter(status.findings.into_iter().map(|(code, _)| code)))
    };
    let hold = finish(GcHold::acquire_as(cluster.network.clone(), 1)).unwrap();
    cluster.change(A, put("held")).unwrap();
    cluster.change(A, Operation::Delete).unwrap();
    cluster.advance(2 * GRACE);
    assert_eq!(measure(), (1, Vec::new()));
    cluster.advance(4 * GRACE);
    assert_eq!(measure(), (1, vec!["S3_GC_PAUSED".to_owned()]));
    finish(hold.release()).unwrap();
    cluster.settle(1, GRACE);
    assert_eq!(measure(), (0, Vec::new()));
}

#[test]
fn undeletable_garbage_backs_off_alone_and_is_reported() {
    let cluster = Simulation::new(UNVERSIONED);
    (0..600).for_each(|_| cluster.change(A, put("stuck")).unwrap());
    let stuck = cluster.world().needles.keys().copied().collect();
    cluster.world().undeletable = stuck;
    cluster.change(A, put("later")).unwrap();
    cluster.change(A, Operation::Delete).unwrap();
    cluster.advance(6 * GRACE);
    let storage = cluster.storage();
    let collector = &cluster.gateways[1].collector;
    finish(collector.collect(storage)).unwrap_err();
    assert_eq!(cluster.world().needles.len(), 600);
    assert_eq!(finish(collector.collect(storage)), Ok(()), "none is retried at once");

    finish(status::publish(&storage.store)).unwrap();
    let status = finish(status::read(&storage.store)).unwrap().status;
    assert_eq!((status.gc_backlog, &*status.findings[0].0), (600, "S3_GC_BACKLOG"));
    cluster.world().undeletable.clear();
    cluster.settle(1, GRACE);
    assert_eq!(cluster.network.list_needles(), []);
}

#[test]
fn a_clock_that_jumps_ahead_ends_no_retention_and_expires_nothing_until_confirmed() {
    let mut cluster = Simulation::new(LOCKED);
    let retention = Some((cluster.world().now_ms() + 30 * DAY_MS, true));
    let attributes = Attributes { retention, ..Attributes::default() };
    cluster
        .change(A, Operation::Put { body: "kept".to_owned(), attributes, if_absent: false })
        .unwrap();
    cluster
        .change(A, Operation::SetRule(Some(Rule { prefix: "", tag: None, kept_versions: 0 })))
        .unwrap();
    let delete = Operation::DeleteVersion { id: cluster.object(A).version(), bypass: true };
    cluster.set_clock(1, 365);
    cluster.crash(1);
    cluster.settle(3, GRACE);

    let store = &cluster.storage().store;
    finish(lifecycle::expire(store)).unwrap();
    assert_eq!(cluster.change(A, delete.clone()), Err(Error::Locked));
    assert_eq!(cluster.get(A).unwrap(), "kept");
    finish(status::publish(store)).unwrap();
    assert_eq!(finish(status::read(store)).unwrap().status.findings[0].0, "S3_CLOCK_UNCONFIRMED");
    finish(store.confirm_clock()).unwrap();
    cluster.settle(1, GRACE);
    assert_eq!(cluster.change(A, delete), Ok(()));
}

#[test]
fn a_row_that_names_the_wrong_needle_or_size_is_an_error() {
    let cluster = Simulation::new(VERSIONED);
    let [other_key, other_version, object] = [B, A, A].map(|path| {
        cluster.change(path, put("body")).unwrap();
        cluster.object(path)
    });
    for wrong in [
        Object { data: other_key.data, id: None, ..object.clone() },
        Object { data: other_version.data, ..object.clone() },
        Object { size: 3, ..object },
    ] {
        cluster.write_rows(vec![(keys::object(A), Some(codec::encode(&wrong).unwrap()))]);
        assert!(matches!(cluster.get(A), Err(Error::Corrupt(_))), "{wrong:?}");
    }
}

#[test]
fn a_row_with_a_newer_format_or_an_unknown_field_is_never_rewritten() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.change(A, put("body")).unwrap();
    let row = codec::encode(&cluster.object(A)).unwrap();
    for newer in [row.replace("\n2{", "\n6{"), row.replace("\"about\":{", "\"about\":{\"new\":1")] {
        cluster.write_rows(vec![(keys::object(A), Some(newer.as_str().into()))]);
        for operation in
            [Operation::Tag("null".to_owned(), Some("x".to_owned())), put("b"), Operation::Delete]
        {
            cluster.change(A, operation).unwrap_err();
        }
        assert_eq!(*cluster.world().catalog.snapshot()[&*keys::object(A)].value, newer);
    }
}

#[test]
fn an_object_survives_the_loss_of_any_one_row_and_a_purge() {
    for index in 0.. {
        let mut cluster = Simulation::new(VERSIONED);
        cluster.change(A, put("noncurrent")).unwrap();
        cluster.change(A, cluster.upload_parts(A, &["one ", "two"])).unwrap();
        let needles = cluster.network.list_needles();
        let mut rows = cluster.world().catalog.snapshot();
        let Some(lost) = rows.keys().nth(index).cloned() else { break };
        rows.remove(&lost);
        cluster.roll_back(rows);
        finish(cluster.gateways[0].rebuild(OnConflict::Replace)).unwrap();
        cluster.purge_and_settle();
        assert_eq!(cluster.get(A).unwrap(), "one two", "without {lost:?}");
        assert_eq!(cluster.network.list_needles(), needles, "without {lost:?}");
    }
}

#[test]
fn a_new_bucket_gets_no_upload_or_object_of_an_earlier_one() {
    let cluster = Simulation::new(UNVERSIONED);
    let store = &cluster.storage().store;
    let other = Bucket { owner: "other".to_owned(), ..Bucket::default() };
    let mut upload = pin!(change(cluster.storage(), A, put("late")));
    while cluster.world().needles.is_empty() {
        assert!(upload.as_mut().now_or_never().is_none());
    }
    finish(buckets::delete(store, BUCKET)).unwrap();
    finish(buckets::create(store, BUCKET, &other)).unwrap();
    assert_eq!(finish(upload), Err(Error::NoSuchBucket));

    cluster.change(A, put("kept")).unwrap();
    cluster.write_rows(vec![(keys::bucket(BUCKET), None)]);
    assert!(
        finish(buckets::create(store, BUCKET, &Bucket::default())).unwrap_err().is_corruption()
    );
}

#[test]
fn the_needles_of_deleted_versions_share_one_scan_of_their_key() {
    const VERSIONS: usize = 200;
    let cluster = Simulation::new(VERSIONED);
    let mut needles = Vec::new();
    for number in 0..VERSIONS {
        cluster.change(A, put("x")).unwrap();
        let object = cluster.object(A);
        needles.extend(finish(cluster.storage().needles.describe(object.data[0].fid)).unwrap());
        if number % 2 == 0 {
            let deletion =
                Operation::DeleteVersion { id: object.version_id().unwrap(), bypass: false };
            cluster.change(A, deletion).unwrap();
        }
    }
    let (catalog, store) = CountingCatalog::start(&cluster);
    let Storage { needles: stored, fids, sizes, .. } = cluster.storage();
    let counted = Storage {
        store,
        needles: stored.clone(),
        fids: fids.clone(),
        downloads: Default::default(),
        sizes: *sizes,
    };

    let suspects = finish(references::without_row(&counted, needles)).unwrap();
    assert_eq!(suspects.len(), VERSIONS / 2);
    let rows_read = catalog.take_costs().rows_read;
    assert!(rows_read < 5 * VERSIONS, "{rows_read}");
}
