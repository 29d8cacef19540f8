//! The stored format of the leases.

use std::collections::BTreeMap;

use dulse_catalog::{Catalog, Commit, CommitOutcome};
use dulse_s3_store::metadata::{
    background::range_leases::{self, Work},
    codec,
    events::target_leases::{SendAbilities, SendAbility, TargetLease, TargetLeases},
};

use super::cluster::Cluster;
use crate::{simulation::scheduler::finish, workers::backup::restore_phase};

#[test]
fn leases_keep_their_format_and_are_not_restored() {
    let text = include_str!("../../../../../tests/fixtures/s3-leases-1.json");
    let fixture: BTreeMap<String, String> = serde_json::from_str(text).unwrap();
    assert!(fixture.keys().all(|key| restore_phase(key).is_none()));
    let cluster = Cluster::new();
    let rows = fixture.iter().map(|(key, value)| (key.clone(), Some(value.as_str().into())));
    let commit = Commit { rows: rows.collect(), ..Commit::default() };
    assert_eq!(finish(cluster.commit(&commit)), Ok(CommitOutcome::Committed));

    let gateway = cluster.start(0);
    for work in [Work::Lifecycle, Work::Garbage] {
        let row = finish(range_leases::all(&gateway.store, work)).unwrap().remove(0);
        assert_eq!(*codec::encode(&row.value).unwrap(), fixture[&row.key]);
    }
    for key in ["dtarget\0hook", "dtarget\0offsite"] {
        let lease: TargetLease = codec::decode(key, &fixture[key]).unwrap();
        assert_eq!(*codec::encode(&lease).unwrap(), fixture[key]);
    }
    let mut leases = TargetLeases::new("10.0.0.1:8333".to_owned());
    let targets = SendAbilities::from([("hook".to_owned(), SendAbility::Able)]);
    finish(leases.refresh(&gateway.store, &targets, false)).unwrap();
    assert!(leases.holds("hook", cluster.clock.boot()));
}
