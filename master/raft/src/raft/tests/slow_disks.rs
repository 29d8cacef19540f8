//! Masters whose disks are slow, simulated by delaying the requests that need a sync.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use axum::{
    body::{Body, to_bytes},
    extract::Request,
    middleware::{Next, from_fn},
    response::Response,
};
use dulse_shared::net::tasks::Tasks;
use openraft::raft::VoteRequest;
use serde_json::Value;
use tokio::{
    net::TcpListener,
    time::{sleep, timeout},
};

use super::{config, eventually, free_port, grant, interception::intercepted};
use crate::raft::{
    Raft, bootstrap,
    election::timing::LEASE,
    proposals,
    transport::rpc,
    type_config::{LogId, Vote},
};

/// The time that a slow disk takes to store a vote.
const VOTE_SYNC: Duration = Duration::from_millis(800);

/// The disks of all masters.
#[derive(Default)]
struct Disks {
    has_slow_votes: AtomicBool,
    holds_entries: AtomicBool,
    holds_heartbeats: AtomicBool,
}

impl Disks {
    async fn delay(self: Arc<Self>, raft: Raft, request: Request, next: Next) -> Response {
        let (head, body) = request.into_parts();
        let body = to_bytes(body, 64 << 20).await.unwrap();
        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        let is_vote = head.uri.path() == rpc::VOTE.target();
        let has_entries = json["request"]["entries"].as_array().is_some_and(|it| !it.is_empty());
        let is_held = if has_entries { &self.holds_entries } else { &self.holds_heartbeats };
        while is_held.load(Ordering::SeqCst) {
            sleep(Duration::from_millis(10)).await;
        }
        let response = next.run(Request::from_parts(head, Body::from(body))).await;
        if is_vote && self.has_slow_votes.load(Ordering::SeqCst) {
            let vote: Vote = serde_json::from_value(json["request"]["vote"].clone()).unwrap();
            let pending = raft.log.vote_hold.begin(vote.leader_id);
            sleep(VOTE_SYNC).await;
            pending.finish();
        }
        response
    }
}

struct Masters {
    rafts: Vec<Raft>,
    tasks: Tasks,
    _dir: tempfile::TempDir,
}

impl Masters {
    /// Starts two masters, so that every quorum needs the other master's disk.
    async fn start(disks: &Arc<Disks>, election_timeout: Duration) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let tasks = Tasks::new();
        let mut rafts = Vec::new();
        for name in ["a", "b"] {
            let port = free_port();
            let mut config = config(&dir.path().join(name));
            config.address.cluster_port = port;
            config.options.election_timeout = Some(election_timeout);
            let raft = bootstrap::open(config).await.unwrap();
            raft.spawn_watch(&tasks);
            let disks = disks.clone();
            let own = raft.clone();
            let delay =
                move |request: Request, next: Next| disks.clone().delay(own.clone(), request, next);
            let router = intercepted(&raft, &tasks, |routes| routes.layer(from_fn(delay)));
            let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
            let stop = tasks.clone();
            tasks.spawn_contained(async move {
                tokio::select! {
                    _ = axum::serve(listener, router) => {}
                    () = stop.stopped() => {}
                }
            });
            rafts.push(raft);
        }
        let voters = rafts.iter().map(|raft| (raft.status.id, raft.status.address.clone()));
        bootstrap::initialize(&rafts[0], voters).await.unwrap();
        Self { rafts, tasks, _dir: dir }
    }

    async fn leader(&self) -> &Raft {
        let leader = || self.rafts.iter().find(|raft| raft.status.leadership().is_leader);
        eventually("a leader", leader).await
    }

    async fn stop(self) {
        assert_eq!(self.tasks.failure(), None);
        self.tasks.stop();
        for raft in &self.rafts {
            raft.core.shutdown().await.unwrap();
            raft.stop().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_although_each_vote_takes_most_of_the_election_timeout() {
    let disks = Arc::new(Disks { has_slow_votes: true.into(), ..Disks::default() });
    let masters = Masters::start(&disks, Duration::from_secs(1)).await;
    masters.leader().await.proposals.propose(grant(1)).await.unwrap();
    masters.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_although_each_vote_takes_longer_than_the_election_timeout() {
    let disks = Arc::new(Disks { has_slow_votes: true.into(), ..Disks::default() });
    let masters = Masters::start(&disks, Duration::from_millis(500)).await;
    masters.leader().await.proposals.propose(grant(1)).await.unwrap();
    masters.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_steps_down_when_a_voter_has_its_vote_for_a_later_term() {
    let masters = Masters::start(&Arc::default(), Duration::from_millis(500)).await;
    let leader = masters.leader().await;
    let voter = masters.rafts.iter().find(|raft| raft.status.id != leader.status.id).unwrap();
    let term = leader.status.leadership().term;
    // A voter can have this vote if the leader was restored from an older copy of its directory.
    let later = VoteRequest {
        vote: Vote::new(term + 1, leader.status.id),
        last_log_id: Some(LogId::new_term_index(term, u64::MAX)),
        leadership_transfer_from: None,
    };
    assert!(voter.core.vote(later).await.unwrap().vote_granted);
    let leads_later = |raft: &&Raft| {
        let leadership = raft.status.leadership();
        leadership.is_leader && leadership.term > term
    };
    eventually("a leader of a later term", || masters.rafts.iter().find(leads_later)).await;
    masters.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_waits_for_the_disk_of_a_follower_that_confirms_the_leader() {
    let disks = Arc::new(Disks::default());
    let masters = Masters::start(&disks, Duration::from_secs(3)).await;
    let leader = masters.leader().await;
    disks.holds_entries.store(true, Ordering::SeqCst);
    let resume = async {
        sleep(proposals::LIMIT + Duration::from_millis(500)).await;
        disks.holds_entries.store(false, Ordering::SeqCst);
    };
    let (outcome, ()) = tokio::join!(leader.proposals.propose(grant(1)), resume);
    outcome.unwrap();
    masters.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_was_suspended_serves_no_read_until_a_quorum_confirms_it() {
    let disks = Arc::new(Disks::default());
    let masters = Masters::start(&disks, Duration::from_secs(3)).await;
    let leader = masters.leader().await;
    leader.confirm_leadership().await.unwrap();
    disks.holds_entries.store(true, Ordering::SeqCst);
    disks.holds_heartbeats.store(true, Ordering::SeqCst);
    // A request that has passed the hold is answered meanwhile.
    sleep(LEASE / 5).await;
    leader.status.suspends.simulate_suspend(Duration::from_secs(1));
    assert!(!matches!(timeout(LEASE, leader.confirm_leadership()).await, Ok(Ok(()))));
    assert!(!leader.status.is_elected() && !leader.status.may_grant_leases());

    disks.holds_entries.store(false, Ordering::SeqCst);
    disks.holds_heartbeats.store(false, Ordering::SeqCst);
    masters.leader().await.confirm_leadership().await.unwrap();
    masters.stop().await;
}
