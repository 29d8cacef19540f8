//! Three masters in one process, over the loopback network, with connections that can be cut.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::Request,
    http::Method,
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use dulse_shared::{
    clock::Clock,
    net::{peer::PeerClient, route::Post, tasks::Tasks},
    wire::{Code, Problem},
};
use openraft::raft::VoteRequest;
use parking_lot::Mutex;
use tokio::net::TcpListener;

use super::{LIMIT, address, eventually, free_port, grant, granted, interception::intercepted};
use crate::{
    config::RaftOptions,
    key_range::KeyRange,
    raft::{
        ProposeError, Raft, RaftConfig, bootstrap,
        persistence::format::Version,
        transport::rpc::Addressed,
        type_config::{LeaderId, NodeId, TypeConfig, Vote},
    },
};

/// Pairs (from, to) of nodes whose messages are dropped.
type Cuts = Arc<Mutex<BTreeSet<(String, String)>>>;

struct Member {
    dir: PathBuf,
    port: u16,
    id: NodeId,
    raft: Raft,
    keys: KeyRange,
    tasks: Tasks,
}

impl Member {
    async fn open(dir: PathBuf, port: u16, cuts: &Cuts) -> Self {
        Self::open_with(dir, port, cuts, RaftOptions::default()).await
    }

    async fn open_with(dir: PathBuf, port: u16, cuts: &Cuts, options: RaftOptions) -> Self {
        let tasks = Tasks::new();
        let mut here = address(9333);
        here.cluster_port = port;
        let client = PeerClient::new(None);
        let peers = Vec::new();
        let beside = None;
        let config = RaftConfig { dir: dir.clone(), address: here, peers, client, beside, options };
        let raft = bootstrap::open(config).await.unwrap();
        raft.spawn_watch(&tasks);
        let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
        let router =
            intercepted(&raft, &tasks, |routes| cuttable(routes, raft.status.id, cuts.clone()));
        let stop = tasks.clone();
        tasks.spawn_contained(async move {
            tokio::select! {
                _ = axum::serve(listener, router) => {}
                () = stop.stopped() => {}
            }
        });
        let keys = KeyRange::new(Arc::new(raft.clone()));
        Self { dir, port, id: raft.status.id, raft, keys, tasks }
    }

    /// Ends without telling anybody.
    async fn kill(self) -> (PathBuf, u16) {
        self.tasks.stop();
        self.raft.core.shutdown().await.unwrap();
        // Hands nothing over: the core is gone.
        self.raft.stop().await;
        (self.dir, self.port)
    }

    fn next_key(&self) -> u64 {
        self.raft.applied.read(|state| state.next_key)
    }
}

/// `router` as it looks to `to` behind a network with cuts.
fn cuttable(router: Router, to: NodeId, cuts: Cuts) -> Router {
    router.layer(middleware::from_fn(move |request: Request, next: Next| {
        let cuts = cuts.clone();
        async move { pass_unless_cut(request, next, to, cuts).await }
    }))
}

async fn pass_unless_cut(request: Request, next: Next, to: NodeId, cuts: Cuts) -> Response {
    // A GET asks for a report, and does not name its sender.
    if request.method() == Method::GET {
        return next.run(request).await;
    }
    let (head, body) = request.into_parts();
    let body = to_bytes(body, 64 << 20).await.unwrap();
    let json: serde_json::Value = serde_json::from_slice(&body).unwrap();
    let from = json["from"].as_str().unwrap().to_owned();
    if cuts.lock().contains(&(from, to.to_string())) {
        return Problem::new(Code::NotReady, "cut").into_response();
    }
    next.run(Request::from_parts(head, Body::from(body))).await
}

struct Cluster {
    _dir: tempfile::TempDir,
    members: Vec<Member>,
    cuts: Cuts,
}

impl Cluster {
    async fn start() -> Self {
        Self::start_with(RaftOptions::default()).await
    }

    async fn start_with(options: RaftOptions) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let cuts = Cuts::default();
        let mut members = Vec::new();
        for n in 0..3 {
            let dir = dir.path().join(n.to_string());
            members.push(Member::open_with(dir, free_port(), &cuts, options).await);
        }
        let voters = members.iter().map(|m| (m.id, m.raft.status.address.clone()));
        bootstrap::initialize(&members[0].raft, voters).await.unwrap();
        Self { _dir: dir, members, cuts }
    }

    fn leader_position(&self) -> Option<usize> {
        let mut positions = 0..self.members.len();
        positions.find(|n| self.members[*n].raft.status.leadership().is_leader)
    }

    async fn leader(&self) -> usize {
        eventually("a leader", || self.leader_position()).await
    }

    /// Grants keys on whoever leads, and tries again until somebody does.
    async fn grant(&self, count: u64) -> std::ops::Range<u64> {
        loop {
            let leader = self.leader().await;
            match self.members[leader].raft.proposals.propose(grant(count)).await {
                Ok(outcome) => return granted(&outcome),
                Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    }

    async fn all_agree(&self) {
        let states = || {
            let state = |m: &Member| m.raft.applied.read(Clone::clone);
            let states: Vec<_> = self.members.iter().map(state).collect();
            states.windows(2).all(|pair| pair[0] == pair[1]).then_some(())
        };
        eventually("the same state everywhere", states).await;
    }

    /// Cuts `node` off from everybody.
    fn isolate(&self, node: usize) {
        let mut cuts = self.cuts.lock();
        let isolated = self.members[node].id.to_string();
        for other in &self.members {
            cuts.insert((isolated.clone(), other.id.to_string()));
            cuts.insert((other.id.to_string(), isolated.clone()));
        }
    }

    fn heal(&self) {
        self.cuts.lock().clear();
    }

    async fn stop(self) {
        for member in self.members {
            assert_eq!(member.tasks.failure(), None);
            member.kill().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_masters_elect_one_replicate_and_name_the_cluster() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let keys = cluster.grant(10).await;
    assert_eq!(keys.end - keys.start, 10);
    cluster.all_agree().await;
    for member in &cluster.members {
        eventually("a name", || member.raft.applied.read(|state| state.cluster)).await;
        let leadership = member.raft.status.leadership();
        assert_eq!(leadership.is_leader, member.id == cluster.members[leader].id);
        let address = cluster.members[leader].raft.status.address.clone();
        assert_eq!(leadership.leader, Some(address.clone()));
        if !leadership.is_leader {
            let error = member.raft.proposals.propose(grant(1)).await.unwrap_err();
            let leader = Some(address);
            assert_eq!(error, ProposeError::NotLeader { leader });
            assert!(member.keys.take(1).await.is_err());
        }
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_others_go_on_when_the_leader_dies_and_it_catches_up_when_it_comes_back() {
    let mut cluster = Cluster::start().await;
    let mut next = cluster.grant(10).await.end;
    for _ in 0..3 {
        let leader = cluster.leader().await;
        let dead = cluster.members.remove(leader);
        let term = dead.raft.status.leadership().term;
        let (dir, port) = dead.kill().await;
        let clock = Clock::default();
        let begin = clock.boot();
        let keys = cluster.grant(10).await;
        println!("{:?} from a kill to the next grant", clock.since(begin));
        assert!(keys.start >= next, "{keys:?} were granted before");
        next = keys.end;
        let successor = cluster.leader().await;
        assert!(cluster.members[successor].raft.status.leadership().term > term);
        let back = Member::open(dir, port, &cluster.cuts).await;
        cluster.members.push(back);
        cluster.all_agree().await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_leader_commits_nothing_and_the_others_elect_a_new_one() {
    let cluster = Cluster::start().await;
    let (old, before) = leader_and_key(&cluster).await;
    cluster.isolate(old);
    // Proposed in a minority: it is not committed, and is not reported as committed.
    let lonely = cluster.members[old].raft.proposals.propose(grant(1_000_000));
    let (lonely, ()) = tokio::join!(lonely, others_go_on(&cluster, old, before));
    assert!(matches!(lonely, Err(ProposeError::Unknown { .. })), "{lonely:?}");
    cluster.all_agree().await;
    assert!(cluster.members[old].next_key() < 1_000_000);
    cluster.stop().await;
}

async fn others_go_on(cluster: &Cluster, old: usize, before: u64) {
    eventually("doubt", || {
        (!cluster.members[old].raft.status.leadership().is_leader).then_some(())
    })
    .await;
    assert!(cluster.members[old].keys.take(1).await.is_err());
    assert_eq!(cluster.members[old].raft.status.leadership().leader, None);
    let (new, after) = leader_and_key(cluster).await;
    assert_ne!(new, old);
    assert!(after > before);
    cluster.heal();
}

/// Waits for a leader that hands out a key. On a busy machine, a leader can lose its quorum for a
/// moment just after it is found.
async fn leader_and_key(cluster: &Cluster) -> (usize, u64) {
    for _ in 0..20 {
        let leader = cluster.leader().await;
        if let Ok(key) = cluster.members[leader].keys.take(1).await {
            return (leader, key);
        }
    }
    panic!("no leader hands out a key");
}

/// Everybody proposes all the time while leaders are cut off and killed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_key_is_granted_twice_while_leaders_come_and_go() {
    let mut cluster = Cluster::start().await;
    cluster.leader().await;
    let ranges: Mutex<Vec<std::ops::Range<u64>>> = Mutex::default();
    let more_grants = async || {
        let wanted = ranges.lock().len() + 5;
        eventually("more grants", || (ranges.lock().len() >= wanted).then_some(())).await;
    };
    for round in 0..4 {
        let is_over = AtomicBool::new(false);
        let proposers = cluster.members.iter().map(|member| async {
            while !is_over.load(Ordering::Relaxed) {
                if let Ok(first) = member.keys.take(700).await {
                    ranges.lock().push(first..first + 700);
                }
                if let Ok(outcome) = member.raft.proposals.propose(grant(10)).await {
                    ranges.lock().push(granted(&outcome));
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
        let disturbance = async {
            more_grants().await;
            let isolated = cluster.leader().await;
            cluster.isolate(isolated);
            eventually("a successor", || cluster.leader_position().filter(|n| *n != isolated))
                .await;
            more_grants().await;
            cluster.heal();
            more_grants().await;
            is_over.store(true, Ordering::Relaxed);
        };
        let proposers = futures_util::future::join_all(proposers);
        tokio::join!(proposers, disturbance);
        let victim = cluster.members.remove(round % 3);
        let (dir, port) = victim.kill().await;
        let back = Member::open(dir, port, &cluster.cuts).await;
        cluster.members.push(back);
        cluster.leader().await;
    }
    cluster.all_agree().await;
    let mut ranges = ranges.lock().clone();
    assert!(ranges.len() > 20);
    ranges.sort_by_key(|range| range.start);
    for pair in ranges.windows(2) {
        assert!(pair[0].end <= pair[1].start, "{pair:?}");
    }
    let granted = ranges.last().unwrap().end;
    assert!(cluster.members[0].next_key() >= granted);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_stopped_hands_over_first() {
    // A handover gives up after one election timeout, and a busy machine needs more than the default.
    let election_timeout = Some(Duration::from_secs(5));
    let mut cluster =
        Cluster::start_with(RaftOptions { election_timeout, ..RaftOptions::default() }).await;
    let next = cluster.grant(10).await.end;
    let leader = cluster.leader().await;
    let leaving = cluster.members.remove(leader);
    let clock = Clock::default();
    let begin = clock.boot();
    let is_handed_over = leaving.raft.members.hand_over(None).await;
    println!("handed over in {:?}", clock.since(begin));
    assert!(is_handed_over);
    leaving.kill().await;
    assert!(cluster.grant(10).await.start >= next);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_missed_purged_entries_gets_a_snapshot() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let follower = cluster.members.remove((leader + 1) % 3);
    let behind = follower.raft.applied.index();
    let (dir, port) = follower.kill().await;
    for _ in 0..10 {
        cluster.grant(10).await;
    }
    let leader = cluster.leader().await;
    let leading = &cluster.members[leader].raft;
    leading.core.trigger().snapshot().await.unwrap();
    let purge_to = leading.applied.index();
    eventually("a snapshot", || {
        use openraft::async_runtime::watch::WatchReceiver;
        let snapshot = leading.core.metrics().borrow_watched().snapshot;
        snapshot.filter(|log_id| log_id.index >= purge_to)
    })
    .await;
    leading.core.trigger().purge_log(purge_to).await.unwrap();
    eventually("a purge", || {
        use openraft::async_runtime::watch::WatchReceiver;
        let purged = leading.core.metrics().borrow_watched().purged;
        purged.filter(|log_id| log_id.index > behind)
    })
    .await;
    let back = Member::open(dir, port, &cluster.cuts).await;
    cluster.members.push(back);
    cluster.all_agree().await;
    assert!(cluster.members[2].raft.applied.index() >= purge_to);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_for_another_node_or_of_a_term_that_leaps_is_refused() {
    let cluster = Cluster::start().await;
    cluster.leader().await;
    let target = cluster.members[0].raft.status.address.cluster();
    let other = NodeId::random();
    let leader_id = LeaderId { term: 1_000_000, voted_for: other };
    let request = VoteRequest::<TypeConfig>::new(Vote { leader_id, committed: false }, None);
    let body = Addressed { version: Version, from: other, to: other, request };
    let client = PeerClient::new(None);
    let response: Result<serde_json::Value, _> =
        client.post(&target, Post::new("/raft/vote"), &body, LIMIT).await;
    let text = response.unwrap_err().to_string();
    assert!(text.contains("409"), "{text}");
    let to = cluster.members[0].raft.status.id;
    let leader_id = LeaderId { term: u64::MAX, voted_for: other };
    let request = VoteRequest::<TypeConfig>::new(Vote { leader_id, committed: false }, None);
    let body = Addressed { version: Version, from: other, to, request };
    let response: Result<serde_json::Value, _> =
        client.post(&target, Post::new("/raft/vote"), &body, LIMIT).await;
    let text = response.unwrap_err().to_string();
    assert!(text.contains("400"), "{text}");
    assert!(cluster.members[0].raft.status.leadership().term < 1_000_000);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_waits_for_the_feature_level_of_every_founder() {
    let dir = tempfile::tempdir().unwrap();
    let cuts = Cuts::default();
    let mut members = Vec::new();
    for n in 0..3 {
        members.push(Member::open(dir.path().join(n.to_string()), free_port(), &cuts).await);
    }
    let voters: Vec<_> = members.iter().map(|it| (it.id, it.raft.status.address.clone())).collect();
    let (third_dir, third_port) = members.pop().unwrap().kill().await;
    bootstrap::initialize(&members[0].raft, voters).await.unwrap();
    let is_waiting = |member: &Member| {
        member.raft.obstacle().is_some_and(|why| why.contains(&format!(".{third_port}")))
    };
    eventually("the wait", || members.iter().any(is_waiting).then_some(())).await;
    assert!(!members.iter().any(|member| member.raft.applied.has_cluster_id()));

    let _third = Member::open(third_dir, third_port, &cuts).await;
    eventually("a cluster id", || members[0].raft.applied.has_cluster_id().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_confirmed_only_by_requests_that_reached_a_quorum() {
    let cluster = Cluster::start().await;
    let clock = Clock::default();
    let is_confirmed_since = |member: usize, time| {
        cluster.members[member].raft.status.was_confirmed_within(clock.since(time))
    };
    let began = clock.boot();
    let confirmed = || (0..3).find(|member| is_confirmed_since(*member, began));
    let leader = eventually("a confirmed leader", confirmed).await;

    cluster.isolate(leader);
    let isolated = clock.boot();
    eventually("a successor", || {
        assert!(!is_confirmed_since(leader, isolated));
        (0..3).find(|member| is_confirmed_since(*member, isolated))
    })
    .await;
    cluster.heal();
    cluster.stop().await;
}
