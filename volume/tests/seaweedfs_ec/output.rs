//! Interruptions, and what an import must not touch.

use dulse_volume::{
    disk::simulated::{ENOSPC, Fault, Operation},
    offline::seaweedfs_ec::Outcome,
};

use crate::fixture::{Fixture, OUT, PLAIN, Spec, output, path};

#[test]
fn a_power_cut_leaves_a_complete_volume_or_none_and_a_second_run_finishes() {
    for needles in 10..30 {
        for operations in 0.. {
            let fixture = Fixture::new(Spec { needles, ..PLAIN });
            fixture.disk.stop_after(operations);
            let is_finished = fixture.run(OUT, false).is_ok();
            fixture.disk.crash();
            let exists = fixture.disk.contents(&output("dat")).is_some();
            assert!(exists || !is_finished);
            if exists {
                fixture.assert_output();
            }
            let expected = if exists { Outcome::AlreadyImported } else { Outcome::Imported };
            assert_eq!(fixture.run(OUT, false).unwrap().outcome, expected);
            fixture.assert_output();
            if is_finished {
                assert!(operations > 5);
                break;
            }
        }
    }
}

#[test]
fn a_full_disk_leaves_no_files() {
    let fixture = Fixture::new(PLAIN);
    fixture.disk.plan(Operation::Write, Some("idx"), 0, Fault::Fails(ENOSPC));
    fixture.assert_fails("cannot write /out/pics_7.dat");
    fixture.assert_imports();
}

#[test]
fn the_input_is_never_changed() {
    let mut fixture = Fixture::new(PLAIN);
    fixture.delete_in_journal(1, 9);
    let inputs = || {
        let paths = fixture.disk.paths().into_iter().filter(|path| !path.starts_with(OUT));
        paths.map(|path| (fixture.disk.contents(&path), path)).collect::<Vec<_>>()
    };
    let before = inputs();
    assert!(fixture.run("/server1", false).unwrap_err().contains("is an input directory"));
    fixture.assert_imports();
    assert!(inputs() == before);
}

#[test]
fn an_existing_volume_with_other_needles_is_kept() {
    let mut fixture = Fixture::new(PLAIN);
    fixture.assert_imports();
    let before = fixture.disk.contents(&output("dat"));
    fixture.delete_in_journal(2, 9);
    assert!(fixture.run(OUT, false).unwrap_err().contains("is not a complete import"));
    assert!(fixture.disk.contents(&output("dat")) == before);
}

#[test]
fn a_volume_that_also_exists_as_an_ordinary_one_is_rejected() {
    let fixture = Fixture::new(PLAIN);
    fixture.disk.put(&path(1, "dat"), vec![3, 0, 0, 0, 0, 0, 0, 0]);
    fixture.assert_fails("also exists as /server1/pics_7.dat");
}
