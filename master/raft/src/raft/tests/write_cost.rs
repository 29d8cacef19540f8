//! What a commit writes does not depend on the size of the snapshot.

use dulse_shared::wire::Incarnation;

use super::power_cuts::open;
use crate::{
    cluster_state::{ClusterState, Command},
    raft::{
        persistence::{database::Change, format::SnapshotJson},
        type_config::{LeaderId, LogId, NodeId, SnapshotMeta, Vote},
    },
    storage::simulated_file::SimulatedFile,
    testing::server,
};

#[test]
fn a_change_of_a_position_or_of_the_vote_leaves_the_snapshot_in_place() {
    let mut state = ClusterState::default();
    state.apply(&Command::CreateVolumes {
        collection: Default::default(),
        placement: Default::default(),
        ttl: Default::default(),
        disk: Default::default(),
        members: vec![vec![(server(1), Incarnation(1))]; 2_000],
    });
    let snapshot = || Box::new(SnapshotJson::new(&SnapshotMeta::default(), state.clone()));
    let small_changes = |number| {
        let leader_id = LeaderId { term: number, voted_for: NodeId::from(1) };
        let log_id = LogId::new_term_index(number, number);
        let vote = Vote { leader_id, committed: true };
        [Change::Committed(Some(log_id)), Change::Purge(log_id), Change::Vote(vote)]
    };
    let file = SimulatedFile::new(1);
    let mut database = open(&file).unwrap();
    let mut cost_of = |changes: &[Change]| {
        let before = file.written_bytes();
        database.commit(changes).unwrap();
        file.written_bytes() - before
    };
    cost_of(&small_changes(1));
    for number in 2..5 {
        let snapshot_bytes = cost_of(&[Change::Snapshot(snapshot())]);
        let small_bytes = cost_of(&small_changes(number));
        assert!(small_bytes < snapshot_bytes / 4, "{small_bytes} after {snapshot_bytes} bytes");
    }
}
