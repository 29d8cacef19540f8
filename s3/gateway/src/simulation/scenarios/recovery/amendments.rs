//! Tests amendments (metadata replaced in place) against other writers, the collector, rollbacks
//! and rebuilds.

use super::*;

const BODY: &str = "more than one needle";

fn amend(tag: &str) -> Operation {
    Operation::Amend(Some(tag.to_owned()))
}

impl Simulation {
    fn with_amended_object() -> Self {
        let cluster = Self::new(UNVERSIONED);
        cluster.change(A, put(BODY)).unwrap();
        cluster.change(A, amend("first")).unwrap();
        cluster
    }

    fn row_faults(&self) -> Vec<String> {
        let mut faults = Vec::new();
        finish(check::check_rows(self.storage(), |fault| faults.push(fault))).unwrap();
        faults
    }
}

#[test]
fn a_rebuild_that_is_interrupted_anywhere_restores_the_newest_amendment() {
    for steps in (0..).step_by(3) {
        let mut cluster = Simulation::with_amended_object();
        cluster.change(B, cluster.upload_parts(B, &["one ", "two"])).unwrap();
        [B, A, B].into_iter().for_each(|path| cluster.change(path, amend("later")).unwrap());
        let before = [A, B].map(|path| cluster.object(path));
        cluster.roll_back(BTreeMap::new());
        let mut first = Box::pin(cluster.gateways[0].rebuild(OnConflict::Keep));
        let has_finished = (0..steps).any(|_| first.as_mut().now_or_never().is_some());
        drop(first);
        cluster.rebuild(OnConflict::Keep);
        cluster.purge_and_settle();
        assert_eq!([A, B].map(|path| cluster.object(path)), before, "after {steps} steps");
        if has_finished {
            break;
        }
    }
}

#[test]
fn an_amendment_that_a_rollback_lost_is_restored_on_request() {
    for is_first_collected in [false, true] {
        let mut cluster = Simulation::with_amended_object();
        let earlier = cluster.rows();
        let first = cluster.object(A);
        cluster.change(A, amend("second")).unwrap();
        let second = cluster.object(A);
        if is_first_collected {
            cluster.settle(2, 2 * GRACE);
        }
        cluster.roll_back(earlier);
        cluster.mark_outdated();
        assert_eq!(cluster.rebuild(OnConflict::Keep).conflicts, ["bucket/a"]);
        assert_eq!(cluster.object(A), first);
        assert!(!cluster.rebuild(OnConflict::Replace).is_outdated);
        cluster.purge_and_settle();
        assert_eq!((cluster.object(A), cluster.row_faults()), (second, Vec::new()));
        assert_eq!(cluster.get(A).unwrap(), BODY);
    }
}

#[test]
fn an_amendment_that_is_overtaken_at_any_step_leaves_no_trace() {
    for (other, body) in [(put("new"), Some("new")), (Operation::Delete, None)] {
        for steps in 0.. {
            let cluster = Simulation::with_amended_object();
            let mut slow = Box::pin(change(&cluster.gateways[0].storage, A, amend("slow")));
            if (0..steps).any(|_| slow.as_mut().now_or_never().is_some()) {
                break;
            }
            cluster.change(A, other.clone()).unwrap();
            let _ = finish(slow);
            cluster.settle(2, 3 * DAY);
            assert_eq!(cluster.get(A).ok().as_deref(), body);
            let live = body.map_or(0, |_| cluster.object(A).needles().count());
            assert_eq!(cluster.network.list_needles().len(), live, "after {steps} steps");
        }
    }
}

#[test]
fn a_download_outlasts_an_amendment_and_a_deletion() {
    let cluster = Simulation::with_amended_object();
    let object = cluster.object(A);
    let download = finish(read(cluster.storage(), A, &object, 0..object.size)).unwrap();
    cluster.change(A, amend("second")).unwrap();
    cluster.change(A, Operation::Delete).unwrap();
    cluster.settle(20, GRACE / 3);
    assert_eq!(finish(to_bytes(download, usize::MAX)).unwrap(), BODY);
    cluster.settle(1, GRACE / 3);
    assert_eq!(cluster.network.list_needles(), []);
}

#[test]
fn an_amendment_restarts_the_days_of_a_lifecycle_rule() {
    let cluster = Simulation::with_amended_object();
    cluster.change(B, put("expires")).unwrap();
    cluster.change(A, EXPIRE_ALL).unwrap();
    cluster.settle(1, 2 * DAY);
    cluster.change(A, amend("second")).unwrap();
    finish(lifecycle::expire(&cluster.storage().store)).unwrap();
    assert_eq!([A, B].map(|path| cluster.get(path).is_ok()), [true, false]);
}

#[test]
fn backups_and_checks_need_an_amendment_and_reads_do_not() {
    let cluster = Simulation::with_amended_object();
    let key = keys::object(A);
    let fid = cluster.object(A).amendment.unwrap();
    let needed = backup::References::default().add(&key, &cluster.rows()[&*key].value);
    assert!(needed.unwrap().contains(&fid));
    cluster.world().needles.remove(&fid);
    assert_eq!(cluster.get(A).unwrap(), BODY);
    assert!(cluster.row_faults()[0].contains("replace the metadata"));
    cluster.change(A, amend("second")).unwrap();
    assert!(cluster.row_faults().is_empty());
}

#[test]
fn nothing_is_amended_without_all_part_rows() {
    let cluster = Simulation::new(UNVERSIONED);
    cluster.change(B, cluster.upload_parts(B, &["one ", "two"])).unwrap();
    cluster.write_rows(vec![(keys::part(&cluster.object(B).upload.unwrap().id, 1), None)]);
    assert_eq!(cluster.change(B, amend("first")), Err(Error::Contention));
}
