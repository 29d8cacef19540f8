//! The catalog's contract on every back end, and commits whose outcome is unknown.

use std::time::Duration;

use dulse_catalog::{Catalog, CommitOutcome, FeatureLevel, MemoryCatalog, conformance, protocol};
use dulse_master::{Master, MasterConfig, MasterOptions};
use dulse_shared::{
    clock::Clock,
    net::{address::ServerAddress, listening::Listening, metrics::Metrics, tasks::Tasks},
    wire::{Code, Commit},
};
use futures_util::future::join_all;
use reqwest::Method;

use crate::{
    harness::eventually,
    http::send,
    masters::{
        link::HOST,
        quorum::{LIMIT, Quorum, SHORT_LOG, put},
    },
};

/// Moves a follower into this process, to call it as a gateway beside it does.
fn embed_follower(quorum: &mut Quorum, tasks: &Tasks) -> Master {
    quorum.elect(0);
    quorum.masters[2].terminate();
    let peers: Vec<ServerAddress> = quorum.addresses.iter().map(|a| a.parse().unwrap()).collect();
    let config = MasterConfig {
        dir: quorum.masters[2].dir().to_owned(),
        listening: Listening { advertise: HOST.to_owned(), ..Listening::default() },
        port: peers[2].port,
        cluster_port: peers[2].cluster_port,
        peers,
        beside: None,
        volume_size_limit_bytes: None,
        default_replication: "000".parse().unwrap(),
        repair_delay: Duration::from_secs(10),
        trusted_clients: Default::default(),
        options: MasterOptions::default(),
        max_needle_bytes: 1 << 20,
    };
    quorum.runtime.block_on(async {
        let master = Master::start(config, Clock::System, Metrics::default(), tasks).await.unwrap();
        master.ready().await;
        master
    })
}

#[tokio::test]
async fn the_memory_catalog_conforms() {
    conformance::check(&MemoryCatalog::default()).await.unwrap();
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_the_embedded_catalog_conforms_for_clients_and_followers() {
    let mut quorum = Quorum::start(3, &[SHORT_LOG]);
    let tasks = Tasks::new();
    let follower = embed_follower(&mut quorum, &tasks);
    for catalog in [&quorum.catalog as &dyn Catalog, follower.catalog()] {
        quorum.runtime.block_on(conformance::check(catalog)).unwrap();
        assert_eq!(quorum.runtime.block_on(catalog.feature_level()), Ok(FeatureLevel::HIGHEST));
    }
    quorum.runtime.block_on(follower.stop());
    tasks.stop();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_commit_whose_response_is_lost_is_not_resent() {
    let mut quorum = Quorum::start(3, &[]);
    let tasks = Tasks::new();
    let follower = embed_follower(&mut quorum, &tasks);
    for (key, catalog) in [("a", &quorum.catalog as &dyn Catalog), ("b", follower.catalog())] {
        quorum.links[0].lock().lose_response = Some("unanswered");
        let outcome = quorum.runtime.block_on(catalog.commit(&put(key, "unanswered")));
        assert!(matches!(outcome, Ok(CommitOutcome::Unknown(_))), "{outcome:?}");
    }
    assert_eq!(quorum.rows().len(), 2);
    quorum.runtime.block_on(follower.stop());
    tasks.stop();
}

#[test]
#[ignore = "scenario"]
fn scenario_calls_that_a_follower_sends_together_each_get_their_own_result() {
    let mut quorum = Quorum::start(3, &[]);
    let tasks = Tasks::new();
    let follower = embed_follower(&mut quorum, &tasks);
    let catalog: &dyn Catalog = follower.catalog();
    let create =
        |key: &str, value: &str| Commit { expect: vec![(key.into(), 0)], ..put(key, value) };
    // Too large as text, and as JSON, in which a control character takes six bytes.
    let oversized =
        [create("text", &"x".repeat(200_000)), create("json", &"\u{1}".repeat(100_000))];
    let rivals = (0..300).map(|n| create(&format!("key{}", n / 2), &n.to_string()));
    let commits: Vec<Commit> = oversized.into_iter().chain(rivals).collect();
    let outcomes = quorum.runtime.block_on(join_all(commits.iter().map(|it| catalog.commit(it))));
    assert!(outcomes[..2].iter().all(Result::is_err), "{:?}", &outcomes[..2]);

    let keys: Vec<_> =
        (0..150).map(|n| ["text".into(), format!("key{n}"), "key0".into()]).collect();
    let reads = quorum.runtime.block_on(join_all(keys.iter().map(|keys| catalog.get(keys))));
    let winner = |n: usize| match &outcomes[2 + 2 * n..][..2] {
        [Ok(CommitOutcome::Committed), Ok(CommitOutcome::Conflict)] => (2 * n).to_string(),
        [Ok(CommitOutcome::Conflict), Ok(CommitOutcome::Committed)] => (2 * n + 1).to_string(),
        other => panic!("key{n}: {other:?}"),
    };
    for (n, rows) in reads.into_iter().enumerate() {
        let values: Vec<_> =
            rows.unwrap().into_iter().map(|row| Some(row?.value.to_string())).collect();
        assert_eq!(values, [None, Some(winner(n)), Some(winner(0))]);
    }
    quorum.runtime.block_on(follower.stop());
    tasks.stop();
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_commit_that_times_out_in_the_log_is_reported_with_a_code_that_nobody_retries() {
    let quorum = Quorum::start(3, &[]);
    quorum.links.iter().for_each(|link| link.lock().lose_request = Some("change_catalog"));
    let error = quorum.runtime.block_on(quorum.catalog.commit(&put("late", "value"))).unwrap_err();
    assert_eq!(error.code(), Some(Code::WriteUnknown), "{error}");
    quorum.links.iter().for_each(|link| link.lock().lose_request = None);
    eventually("the late commit", LIMIT, || (quorum.rows().len() == 1).then_some(()));
}

#[test]
fn callers_that_state_no_feature_level_are_refused() {
    let quorum = Quorum::start(1, &[]);
    for path in [
        protocol::ROWS_CALLS.path,
        protocol::COMMIT_CALLS.path,
        "/raft/vote",
        "/raft/append",
        "/raft/join",
    ] {
        let url = format!("http://{}{path}", quorum.masters[0].master_cluster_address());
        let response = send(Method::POST, &url, &[("dulse-feature-level", "1")], b"[]".to_vec());
        assert_eq!(response.status, 403, "{path}");
        assert!(response.text().contains("feature level"), "{}", response.text());
    }
}
