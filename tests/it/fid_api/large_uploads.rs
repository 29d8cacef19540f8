//! Small uploads do not share a volume with large ones, if the server has space for two.

use std::collections::BTreeSet;

use crate::{
    copies::LIMIT,
    harness::{Server, eventually},
    needles::try_assign,
};

const LARGE_BYTES: u64 = (8 << 20) + 1;

/// The volumes that assignments of this size get.
fn volumes(server: &Server, size_bytes: u64) -> BTreeSet<String> {
    let assign = |_| try_assign(server, &format!("dataSize={size_bytes}")).ok().unwrap().fid;
    (0..10).map(assign).map(|fid| fid.split_once(',').unwrap().0.to_owned()).collect()
}

#[test]
fn a_large_upload_gets_another_volume_which_small_ones_then_avoid() {
    let server = Server::builder().flag("--max-volumes=8").start();
    assert_eq!(volumes(&server, LARGE_BYTES - 1), ["1".to_owned()].into());
    // The first large assignment waits only briefly for its volume.
    let large = eventually("a second volume", LIMIT, || {
        let large = volumes(&server, LARGE_BYTES);
        (large.len() == 1 && large.is_disjoint(&volumes(&server, 1_000))).then_some(large)
    });
    assert_eq!(volumes(&server, LARGE_BYTES), large);
    assert_eq!(large.union(&volumes(&server, 0)).count(), 2);
    assert!(!server.dir().join("3.dat").exists());
}

#[test]
fn a_large_upload_does_not_use_the_last_volume_slots() {
    let server = Server::builder().flag("--max-volumes=3").start();
    assert_eq!(volumes(&server, LARGE_BYTES), volumes(&server, 1_000));
    assert!(!server.dir().join("2.dat").exists());
}

#[test]
fn every_slot_of_a_small_server_is_left_for_a_collection_of_its_own() {
    let server = Server::builder().flag("--max-volumes=8").start();
    for collection in 0..8 {
        let query = format!("collection=c{collection}&dataSize={LARGE_BYTES}");
        assert!(try_assign(&server, &query).is_ok(), "{query}");
    }
}
