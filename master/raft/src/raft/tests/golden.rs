//! The formats byte by byte. A change here is a change of format: it needs a new version and a
//! reader for the old one.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::{
    id::{ClusterId, ServerId, VolumeId},
    wire::{Commit, Epoch, FeatureLevel, Incarnation, Member, VolumeConfig},
};
use openraft::{
    EntryPayload,
    entry::RaftEntry,
    raft::{
        AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};

use super::address;
use crate::{
    cluster_state::{ClusterState, Command, Deletion, NextEpoch, Recovery, VolumeChange},
    raft::{
        persistence::format::{
            EntryJson, HeaderJson, PositionJson, SnapshotJson, Version, VoteJson, decode, encode,
        },
        transport::rpc::{Addressed, AppendResponseJson, VoteRequestJson},
        type_config::{
            Entry, LeaderId, LogId, Membership, NodeId, Payload, Peer, SnapshotMeta,
            StoredMembership, TypeConfig, Vote,
        },
    },
};

/// `value` is written as `text`, and read back from it.
fn golden<T>(value: &T, text: &str)
where
    T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug,
{
    let written = String::from_utf8(encode(value).unwrap()).unwrap();
    assert_eq!(written, text);
    assert_eq!(&decode::<T>("the text", text.as_bytes()).unwrap(), value);
}

fn log_id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

fn vote() -> Vote {
    Vote { leader_id: LeaderId { term: 7, voted_for: NodeId::from(10) }, committed: true }
}

const VOTE: &str = r#"{"version":1,"term":7,"node":"000000000000000a","leads":true}"#;

fn membership() -> Membership {
    let voters = vec![
        BTreeSet::from([NodeId::from(10)]),
        BTreeSet::from([NodeId::from(10), NodeId::from(11)]),
    ];
    let mut other = address(9334);
    other.cluster_port = 7;
    let nodes = BTreeMap::from([
        (NodeId::from(10), Peer { address: address(9333) }),
        (NodeId::from(11), Peer { address: other }),
    ]);
    Membership::new(voters, nodes).unwrap()
}

const MEMBERSHIP: &str = concat!(
    r#"{"voters":[["000000000000000a"],["000000000000000a","000000000000000b"]],"#,
    r#""nodes":{"000000000000000a":"127.0.0.1:9333","000000000000000b":"127.0.0.1:9334.7"}}"#,
);

fn golden_entry(payload: Payload, text: &str) {
    let entry = Entry::new(log_id(3, 4), payload);
    let json = EntryJson::from(&entry);
    let text = format!(r#"{{"version":1,"term":3,"index":4,"payload":{text}}}"#);
    golden(&json, &text);
    assert_eq!(json.into_entry().unwrap(), entry);
}

#[test]
fn log_entries_keep_their_released_encoding() {
    golden_entry(Payload::Blank, r#""blank""#);
    let text = format!(r#"{{"membership":{MEMBERSHIP}}}"#);
    golden_entry(EntryPayload::Membership(membership()), &text);
}

#[test]
fn commands_keep_their_released_encoding() {
    let golden_command = |command: Command, text: &str| {
        let text = format!(r#"{{"command":{text}}}"#);
        golden_entry(EntryPayload::Normal(command.into()), &text);
    };
    golden_command(
        Command::FoundCluster { cluster: ClusterId::from(255) },
        r#"{"do":"found_cluster","cluster":"000000000000000000000000000000ff"}"#,
    );
    golden_command(
        Command::RecoverCluster(Recovery {
            cluster: ClusterId::from(255),
            next_key: 5,
            next_volume_id: 7,
        }),
        concat!(
            r#"{"do":"recover_cluster","cluster":"000000000000000000000000000000ff","#,
            r#""next_key":5,"next_volume_id":7}"#,
        ),
    );
    golden_command(
        Command::RecoverVolumes { cluster: ClusterId::from(255), volumes: Vec::new() },
        concat!(
            r#"{"do":"recover_volumes","cluster":"000000000000000000000000000000ff","#,
            r#""volumes":[]}"#,
        ),
    );
    golden_command(
        Command::GrantKeys { count: 10_000, at_least: 5 },
        r#"{"do":"grant_keys","count":10000,"at_least":5}"#,
    );
    golden_command(
        Command::CreateVolumes {
            collection: "pictures".parse().unwrap(),
            placement: "001".parse().unwrap(),
            ttl: "3d".parse().unwrap(),
            disk: Default::default(),
            members: vec![vec![(ServerId::from(1), Incarnation(9))]],
        },
        concat!(
            r#"{"do":"create_volumes","collection":"pictures","placement":"001","ttl":"3d","#,
            r#""disk":"hdd","members":[[["00000000000000000000000000000001",9]]]}"#,
        ),
    );
    golden_command(
        Command::AdmitVolume {
            id: VolumeId::new(12).unwrap(),
            collection: Default::default(),
            placement: Default::default(),
            ttl: Default::default(),
            disk: Default::default(),
            server: ServerId::from(1),
            incarnation: Incarnation(9),
        },
        concat!(
            r#"{"do":"admit_volume","id":12,"collection":"","placement":"000","ttl":"","#,
            r#""disk":"hdd","server":"00000000000000000000000000000001","incarnation":9}"#,
        ),
    );
}

#[test]
fn catalog_changes_keep_their_released_encoding() {
    let commit = Commit {
        expect: vec![("a".to_owned(), 7)],
        expect_none: vec![("b".to_owned(), "c".to_owned())],
        rows: vec![("a".to_owned(), Some("{}".into())), ("d".to_owned(), None)],
    };
    golden_entry(
        EntryPayload::Normal(Command::ChangeCatalog { commits: vec![commit] }.into()),
        concat!(
            r#"{"command":{"do":"change_catalog","commits":[{"expect":[["a",7]],"#,
            r#""expect_none":[["b","c"]],"rows":[["a","{}"],["d",null]]}]}}"#,
        ),
    );
}

fn id() -> VolumeId {
    VolumeId::new(12).unwrap()
}

/// The next epoch of the volume, with server 1 alone.
fn change(epoch: u64, to: NextEpoch) -> Command {
    let members = vec![Member { server: ServerId::from(1), run: Incarnation(9) }];
    let change = VolumeChange { id: id(), epoch: Epoch(epoch), members, to };
    Command::ChangeVolumes { volumes: vec![change] }
}

#[test]
fn volume_changes_keep_their_released_encoding() {
    let golden_command = |command: Command, text: &str| {
        let text = format!(r#"{{"command":{text}}}"#);
        golden_entry(EntryPayload::Normal(command.into()), &text);
    };
    let repair = NextEpoch::Repair { target: ServerId::from(2) };
    for (to, text) in [
        (NextEpoch::Seal, r#""to":"seal""#),
        (repair, r#""to":"repair","target":"00000000000000000000000000000002""#),
        (NextEpoch::Open, r#""to":"open""#),
    ] {
        let members = r#"[{"server":"00000000000000000000000000000001","run":9}]"#;
        let volume = format!(r#"{{"id":12,"epoch":1,"members":{members},{text}}}"#);
        golden_command(
            change(1, to),
            &format!(r#"{{"do":"change_volumes","volumes":[{volume}]}}"#),
        );
    }
    golden_command(
        Command::DeleteVolumes { volumes: vec![Deletion { id: id(), epoch: Epoch(5) }] },
        r#"{"do":"delete_volumes","volumes":[{"id":12,"epoch":5}]}"#,
    );
}

#[test]
fn a_volume_under_repair_keeps_its_released_encoding() {
    let mut state = ClusterState { next_volume_id: 12, ..ClusterState::default() };
    state.apply(&Command::CreateVolumes {
        collection: Default::default(),
        placement: "001".parse().unwrap(),
        ttl: Default::default(),
        disk: Default::default(),
        members: vec![vec![
            (ServerId::from(1), Incarnation(9)),
            (ServerId::from(3), Incarnation(4)),
        ]],
    });
    state.apply(&change(1, NextEpoch::Seal));
    state.apply(&change(2, NextEpoch::Repair { target: ServerId::from(2) }));
    golden(
        &state.volumes[&id()],
        concat!(
            r#"{"id":12,"collection":"","placement":"001","ttl":"","disk":"hdd","closed":false,"#,
            r#""epoch":3,"members":[{"server":"00000000000000000000000000000001","run":9}],"#,
            r#""state":{"is":"repairing","target":"00000000000000000000000000000002"},"#,
            r#""last_writable":{"epoch":1,"#,
            r#""members":[{"server":"00000000000000000000000000000001","run":9},"#,
            r#"{"server":"00000000000000000000000000000003","run":4}]}}"#,
        ),
    );
}

/// Earlier builds numbered members and kept their runs elsewhere.
#[test]
fn a_volume_of_an_earlier_build_is_read_and_its_epoch_renewed() {
    let text = concat!(
        r#"{"id":13,"collection":"pictures","placement":"000","#,
        r#""ttl":"","disk":"hdd","closed":false,"epoch":1,"#,
        r#""members":[{"server":"00000000000000000000000000000001","slot":0}],"#,
        r#""state":{"is":"writable"},"last_writable":{"epoch":1,"#,
        r#""members":[["00000000000000000000000000000001",9]]}}"#,
    );
    let config: VolumeConfig = decode("the text", text.as_bytes()).unwrap();
    let server = ServerId::from(1);
    let run = Incarnation(9);
    assert_eq!(config.last_writable.as_ref().unwrap().members, [Member { server, run }]);
    assert!(config.is_to_be_renewed(server, run));
}

#[test]
fn header_vote_and_position_keep_their_released_encoding() {
    let header = HeaderJson { version: Version, node: NodeId::from(10) };
    golden(&header, r#"{"version":1,"node":"000000000000000a"}"#);
    golden(&VoteJson::from(&vote()), VOTE);
    assert_eq!(Vote::from(VoteJson::from(&vote())), vote());
    golden(&PositionJson::from(Some(&log_id(3, 4))), r#"{"version":1,"at":{"term":3,"index":4}}"#);
    golden(&PositionJson::from(None), r#"{"version":1,"at":null}"#);
}

fn snapshot() -> (SnapshotMeta, ClusterState) {
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(3, 4)),
        last_membership: StoredMembership::new(Some(log_id(1, 1)), membership()),
    };
    let mut state = ClusterState::default();
    state.apply(&Command::FoundCluster { cluster: ClusterId::from(255) });
    state.apply(&Command::AdmitVolume {
        id: VolumeId::new(12).unwrap(),
        collection: Default::default(),
        placement: "001".parse().unwrap(),
        ttl: Default::default(),
        disk: Default::default(),
        server: ServerId::from(1),
        incarnation: Incarnation(9),
    });
    state.apply(&Command::CreateVolumes {
        collection: "pictures".parse().unwrap(),
        placement: Default::default(),
        ttl: Default::default(),
        disk: Default::default(),
        members: vec![vec![(ServerId::from(1), Incarnation(9))]],
    });
    (meta, state)
}

fn snapshot_text() -> String {
    [
        r#"{"version":1,"last_applied":{"term":3,"index":4},"membership_at":{"term":1,"index":1},"#,
        r#""membership":"#,
        MEMBERSHIP,
        r#","state":{"cluster":"000000000000000000000000000000ff","next_key":1,"#,
        r#""next_volume_id":14,"volumes":{"12":{"id":12,"collection":"","placement":"001","#,
        r#""ttl":"","disk":"hdd","closed":true,"epoch":1,"#,
        r#""members":[{"server":"00000000000000000000000000000001","run":9}],"#,
        r#""state":{"is":"read_only","reason":"missing_copies"},"last_writable":null},"#,
        r#""13":{"id":13,"collection":"pictures","placement":"000","#,
        r#""ttl":"","disk":"hdd","closed":false,"epoch":1,"#,
        r#""members":[{"server":"00000000000000000000000000000001","run":9}],"#,
        r#""state":{"is":"writable"},"last_writable":{"epoch":1,"#,
        r#""members":[{"server":"00000000000000000000000000000001","run":9}]}}},"#,
        r#""unmade":[13]}}"#,
    ]
    .concat()
}

#[test]
fn a_snapshot_keeps_its_released_encoding() {
    let (meta, state) = snapshot();
    let json = SnapshotJson::new(&meta, state.clone());
    golden(&json, &snapshot_text());
    assert_eq!(json.into_parts().unwrap(), (meta, state.into()));
}

#[test]
fn a_snapshot_has_its_feature_level_as_version() {
    let (meta, mut state) = snapshot();
    state.apply(&Command::RaiseFeatureLevel { level: dulse_shared::wire::FeatureLevel(2) });
    let text = snapshot_text().replacen(r#""version":1"#, r#""version":2"#, 1);
    let text = text.replace("[13]}}", r#"[13],"feature_level":2}}"#);
    golden(&SnapshotJson::new(&meta, state), &text);
    let newer = text.replacen(r#""version":2"#, r#""version":999"#, 1);
    let error = decode::<SnapshotJson>("a snapshot", newer.as_bytes()).unwrap_err();
    assert!(error.to_string().contains("level 999"), "{error}");
}

#[test]
fn a_salvage_entry_keeps_its_format() {
    let payload = EntryPayload::Normal(Command::SalvageCatalog.into());
    golden_entry(payload, r#"{"command":{"do":"salvage_catalog"}}"#);
}

#[test]
fn the_entries_of_erasure_coding_keep_their_format() {
    golden_entry(
        EntryPayload::Normal(Command::CodeByDefault.into()),
        r#"{"command":{"do":"code_by_default"}}"#,
    );
    let server = format!(r#""{:032x}""#, 5);
    let command = [
        r#"{"do":"recode_volume","id":3,"epoch":8,"coding":{"stage":"switching","generations":["#,
        &format!(
            r#"{{"id":"00000000000000ab","code":"2+1","encoder":{{"server":{server},"run":4}},"#
        ),
        &format!(r#""holders":[{server},{server},{server}]}}]}},"dismissed":[{server}],"#),
        r#""stays_replicated":false}"#,
    ]
    .concat();
    let payload = EntryPayload::Normal(serde_json::from_str::<Command>(&command).unwrap().into());
    golden_entry(payload, &format!(r#"{{"command":{command}}}"#));
}

/// The one above, from before anything could be deleted, stays readable.
#[test]
fn a_snapshot_with_deleted_volumes_keeps_its_released_encoding() {
    let (meta, mut state) = snapshot();
    let volumes = vec![Deletion { id: VolumeId::new(13).unwrap(), epoch: Epoch(1) }];
    state.apply(&Command::DeleteVolumes { volumes });
    let json = SnapshotJson::new(&meta, state.clone());
    let text = snapshot_text();
    let (before, _) = text.split_once(r#","13":"#).unwrap();
    golden(&json, &format!(r#"{before}}},"deleted":[[13,13]]}}}}"#));
    assert_eq!(json.into_parts().unwrap(), (meta, state.into()));
}

/// The message format is the consensus library's. An update that changes it cannot be rolled out
/// one master at a time.
#[test]
fn raft_requests_keep_their_released_encoding() {
    let addressed = Addressed {
        version: Version,
        from: NodeId::from(10),
        to: NodeId::from(11),
        request: AppendEntriesRequest::<TypeConfig> {
            vote: vote(),
            prev_log_id: Some(log_id(3, 3)),
            entries: vec![Entry::new(log_id(3, 4), Payload::Blank)],
            leader_commit: None,
        },
    };
    let text = concat!(
        r#"{"version":1,"from":"000000000000000a","to":"000000000000000b","request":{"#,
        r#""vote":{"leader_id":{"term":7,"voted_for":"000000000000000a"},"committed":true},"#,
        r#""prev_log_id":{"leader_id":3,"index":3},"#,
        r#""entries":[{"log_id":{"leader_id":3,"index":4},"payload":"Blank"}],"leader_commit":null}}"#,
    );
    assert_eq!(String::from_utf8(encode(&addressed).unwrap()).unwrap(), text);
    golden(
        &VoteRequestJson::from(VoteRequest::new(vote(), Some(log_id(3, 4)))),
        concat!(
            r#"{"vote":{"leader_id":{"term":7,"voted_for":"000000000000000a"},"committed":true},"#,
            r#""last_log_id":{"leader_id":3,"index":4},"leadership_transfer":false}"#,
        ),
    );
    golden(
        &TransferLeaderRequest::<TypeConfig>::new(vote(), NodeId::from(11), None),
        &format!(
            r#"{{"from_leader":{SENT_VOTE},"to_node_id":"000000000000000b","last_log_id":null}}"#
        ),
    );
    let nodes = BTreeMap::from([(NodeId::from(10), Peer { address: "a:9333".parse().unwrap() })]);
    let membership = Membership::new(vec![BTreeSet::from([NodeId::from(10)])], nodes).unwrap();
    golden(
        &Payload::Membership(membership),
        r#"{"Membership":{"configs":[["000000000000000a"]],"nodes":{"000000000000000a":"a:9333"}}}"#,
    );
}

const SENT_VOTE: &str =
    r#"{"leader_id":{"term":7,"voted_for":"000000000000000a"},"committed":true}"#;

#[test]
fn raft_responses_keep_their_released_encoding() {
    golden(&AppendResponseJson::Success, r#""Success""#);
    golden(&AppendResponseJson::Conflict, r#""Conflict""#);
    golden(&AppendResponseJson::HigherVote(vote()), &format!(r#"{{"HigherVote":{SENT_VOTE}}}"#));
    golden(
        &VoteResponse::<TypeConfig>::new(vote(), None, true),
        &format!(r#"{{"vote":{SENT_VOTE},"vote_granted":true,"last_log_id":null}}"#),
    );
    golden(&SnapshotResponse::<TypeConfig>::new(vote()), &format!(r#"{{"vote":{SENT_VOTE}}}"#));
    golden::<TransferLeaderResponse<TypeConfig>>(&Ok(()), r#"{"Ok":null}"#);
    golden::<TransferLeaderResponse<TypeConfig>>(
        &Err(TransferLeaderError::LogNotFlushed { expected: None, actual: None }),
        r#"{"Err":{"LogNotFlushed":{"expected":null,"actual":null}}}"#,
    );
}

#[test]
fn a_transfer_overrides_only_the_lease_of_the_previous_terms_leader() {
    let authorized_by = |term, is_transfer: bool, current: Vote| {
        let request = VoteRequestJson::from(VoteRequest {
            vote: Vote::new(term, NodeId::from(11)),
            last_log_id: None,
            leadership_transfer_from: is_transfer.then(vote),
        });
        request.into_request(current).leadership_transfer_from
    };
    assert_eq!(authorized_by(8, true, vote()), Some(vote()));
    assert_eq!(authorized_by(8, false, vote()), None);
    assert_eq!(authorized_by(9, true, vote()), None);
    assert_eq!(authorized_by(8, true, Vote::new(7, NodeId::from(12))), None);
}

#[test]
fn another_version_is_refused_and_an_unknown_field_is_not() {
    let newer = VOTE.replace(r#""version":1"#, r#""version":2"#);
    let error = decode::<VoteJson>("the vote", newer.as_bytes()).unwrap_err();
    assert!(error.to_string().contains("version 2"), "{error}");
    let more = VOTE.replace(r#""leads""#, r#""mood":"calm","leads""#);
    let read: VoteJson = decode("the vote", more.as_bytes()).unwrap();
    assert_eq!(read, VoteJson::from(&vote()));
}

#[test]
fn the_desired_state_keeps_its_format() {
    let (meta, state) = snapshot();
    let mut state = crate::cluster_state::desired::ReplicatedState::from(state);
    for change in [
        r#"{"do":"record_replication","default":{"placement":"000","is_implicit":true}}"#,
        r#"{"do":"record_replication","default":{"placement":"002","is_implicit":false}}"#,
        r#"{"do":"raise_replication","volume":99}"#,
        r#"{"do":"want_code","volume":13,"code":"4+2"}"#,
        r#"{"do":"remove_master","address":"c:9333"}"#,
        r#"{"do":"admit_master","address":"d:9333"}"#,
    ] {
        let proposal = serde_json::from_str(change).unwrap();
        state.apply(&proposal);
        golden_entry(EntryPayload::Normal(proposal), &format!(r#"{{"desired":{change}}}"#));
    }
    let desired = [
        r#"[13]},"desired":{"default_replication":{"placement":"002","is_implicit":false},"#,
        r#""outgrown":[13],"wanted_codes":{"13":"4+2"},"removed_masters":["c:9333"]}}"#,
    ];
    let json = SnapshotJson::new(&meta, state.clone());
    golden(&json, &snapshot_text().replace("[13]}}", &desired.concat()));
    assert_eq!(json.into_parts().unwrap(), (meta, state));
}

#[test]
fn a_recovery_from_a_survivor_keeps_its_format() {
    let (_, state) = snapshot();
    let cluster = state.cluster.unwrap();
    let volumes = serde_json::to_string(&state.configs().collect::<Vec<_>>()).unwrap();
    let recovery = format!(r#"{{"cluster":"{cluster}","next_key":5,"next_volume_id":6}}"#);
    for change in [
        format!(r#"{{"do":"recover_on_timeline","recovery":{recovery},"timeline":7}}"#),
        format!(r#"{{"do":"adopt_volumes","volumes":{volumes}}}"#),
        r#"{"do":"finish_continuation"}"#.to_owned(),
    ] {
        let proposal = serde_json::from_str(&change).unwrap();
        golden_entry(EntryPayload::Normal(proposal), &format!(r#"{{"desired":{change}}}"#));
    }
    let text = r#"{"timeline":7,"continuation":{"index":9,"is_pending":true}}"#;
    let desired: crate::cluster_state::desired::DesiredState = serde_json::from_str(text).unwrap();
    assert!(desired.is_recovering() && !desired.timeline.is_initial());
    assert_eq!(serde_json::to_string(&desired).unwrap(), text);
}

#[test]
fn the_desired_state_of_level_4_keeps_its_format() {
    use crate::cluster_state::desired::{DesiredState, ReplicatedState};

    let mut state = ReplicatedState::from(snapshot().1);
    state.apply(&Command::RaiseFeatureLevel { level: FeatureLevel::ROSTER }.into());
    let entry = [
        r#"{"url":"a:8080","cluster_url":"a:18080","data_center":"dc","rack":"r","disks":["ssd"],"#,
        r#""run":5,"token":18446744073709551615,"generation":7}"#,
    ]
    .concat();
    let server = crate::testing::server(1);
    let lowering =
        format!(r#"{{"id":99,"epoch":1,"spare":{{"from":"{server}","to":"{server}"}}}}"#);
    let apply = |state: &mut ReplicatedState, change: &str| {
        let proposal = serde_json::from_str(change).unwrap();
        state.apply(&proposal);
        golden_entry(EntryPayload::Normal(proposal), &format!(r#"{{"desired":{change}}}"#));
    };
    for change in [
        format!(r#"{{"do":"enroll_server","server":"{server}","entry":{entry},"replaces":null}}"#),
        format!(
            r#"{{"do":"set_replication","collection":null,"placement":"000","volumes":[{lowering}]}}"#
        ),
        r#"{"do":"record_database","identity":77}"#.to_owned(),
    ] {
        apply(&mut state, &change);
    }
    let stored = include_str!("../../../../../tests/fixtures/desired-state-4.json").trim_end();
    assert_eq!(serde_json::to_string(&state.desired).unwrap(), stored);
    assert_eq!(serde_json::from_str::<DesiredState>(stored).unwrap(), *state.desired);
    let forked = stored.replace(r#""generation":8}"#, r#""generation":8,"rival_generation":3}"#);
    let reread = serde_json::from_str::<DesiredState>(&forked).unwrap();
    assert!(reread != *state.desired && serde_json::to_string(&reread).unwrap() == forked);
    apply(&mut state, r#"{"do":"release_inherited"}"#);
    assert_eq!(state.desired.last_inherited, None);

    let config = state.cluster.configs().next().unwrap().clone();
    let deletion = format!(r#"{{"id":{},"epoch":{}}}"#, config.id, config.epoch.0);
    apply(&mut state, &format!(r#"{{"do":"discard_volumes","volumes":[{deletion}]}}"#));
    let settings = r#"[{"default":"001"},{"collection":["a","010"]},{"volume":[77,"001","4+2"]}]"#;
    apply(&mut state, &format!(r#"{{"do":"restore_settings","settings":{settings}}}"#));
    let text = serde_json::to_string(&state.desired).unwrap();
    let added =
        format!(r#""discarded":[[{0},{0}]],"restoring":{{"77":["001","4+2"]}}}}"#, config.id);
    assert!(text.ends_with(&added), "{text}");
    assert_eq!(serde_json::from_str::<DesiredState>(&text).unwrap(), *state.desired);
}
