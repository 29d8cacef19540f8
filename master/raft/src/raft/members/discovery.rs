//! Discovers the other masters. A new master polls its peers until a cluster is founded or admits
//! it. A member polls them periodically, to find masters that have moved and to add new ones.
//!
//! [`super::founding`] decides, and this file does the I/O.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::{
    clock::{BootTime, Clock},
    net::{address::ServerAddress, peer::PeerError},
};

use super::{
    founding::{Responses, Step, next_step},
    hello::{Introduction, JOIN, JoinRequest, Joined, MasterState},
    joining,
};
use crate::raft::{
    bootstrap,
    node::Raft,
    persistence::format::Version,
    recovery::{sole_voter, stray, timeline},
};

/// The timeout of a request to join the cluster, which may include the transfer of a snapshot.
const JOIN_LIMIT: Duration = Duration::from_secs(45);
/// How long a learner that has the snapshot waits to be promoted before it asks the leader.
const LEARNER_LIMIT: Duration = Duration::from_secs(4);
/// The pause between discovery rounds on a master that is not yet in a cluster.
const NEW_PAUSE: Duration = Duration::from_millis(200);
/// The pause between discovery rounds on a member that expects more masters or knows no leader. The
/// missing master may have moved to another address.
const SHORT_PAUSE: Duration = Duration::from_millis(500);
/// The pause between discovery rounds on a member that has a leader and expects no more masters.
const PAUSE: Duration = Duration::from_secs(5);

pub(in crate::raft) struct Discovery {
    raft: Raft,
    clock: Clock,
    learner_since: Option<BootTime>,
}

impl Discovery {
    pub(in crate::raft) fn new(raft: Raft) -> Self {
        Self { raft, clock: Clock::default(), learner_since: None }
    }

    /// Polls the other masters while the node runs. Returns the reason why it must stop.
    pub(in crate::raft) async fn run(mut self) -> String {
        loop {
            let Ok(me) = self.raft.peers.introduction().await else {
                return "master discovery failed: the Raft node has stopped".to_owned();
            };
            let responses = self.raft.peers.ask_all(&me).await;
            if let Some(at) = same_node(&me, &responses) {
                return format!(
                    "the master at {at} has the same node ID as this one ({}) because one data \
                     directory is a copy of the other: stop the copy, and move its master directory aside",
                    me.node
                );
            }
            for other in responses.values().flatten() {
                timeline::check_introduction(&self.raft, &me, other);
            }
            stray::check_responses(&self.raft, &me, &responses);
            sole_voter::check_responses(&self.raft, &responses).await;
            let pause = match &me.state {
                MasterState::New => self.step(&me, &responses).await,
                MasterState::Member { .. } => self.ask_as_member(&me, &responses).await,
            };
            tokio::time::sleep(pause).await;
        }
    }

    async fn step(&self, me: &Introduction, responses: &Responses) -> Duration {
        match next_step(me, responses) {
            Step::Found(members) => {
                self.raft.note_obstacle(None);
                tracing::info!("initializing a cluster of {} masters", members.len());
                if let Err(error) = bootstrap::initialize(&self.raft, members).await {
                    tracing::warn!("cannot initialize the cluster: {error}");
                }
            }
            Step::Join { leader } => self.join(me, &leader).await,
            Step::Wait(why) => self.raft.note_obstacle(Some(why)),
            Step::NeedsOperator(why) => {
                tracing::warn!("{why}");
                self.raft.note_obstacle(Some(why));
            }
        }
        NEW_PAUSE
    }

    async fn join(&self, me: &Introduction, leader: &ServerAddress) {
        let request = JoinRequest { version: Version, node: me.node, address: me.address.clone() };
        let joined =
            self.raft.peers.client.post(&leader.cluster(), JOIN, &request, JOIN_LIMIT).await;
        let joined: Result<Joined, PeerError> = joined;
        match joined {
            Ok(_) => tracing::info!("joined the cluster as a voting master"),
            Err(error) => {
                tracing::warn!(
                    "the leader {leader} has not promoted this master to voter yet: {error}"
                )
            }
        }
    }

    async fn ask_as_member(&mut self, me: &Introduction, responses: &Responses) -> Duration {
        let removal = is_expelled(me, responses).then(|| stray::removal_finding(&self.raft));
        if let Some(finding) = &removal {
            tracing::warn!("{}", finding.sentence);
        }
        self.raft.note_obstacle(removal.as_ref().map(|finding| finding.sentence.clone()));
        *self.raft.status.removal.lock() = removal;
        self.ask_for_vote(me).await;
        if self.raft.status.confirmed_term().is_some() {
            self.update_members(me, responses).await;
        }
        let expects_masters = joining::advance(&self.raft, me, responses).await;
        let has_leader = self.raft.status.leadership().leader.is_some();
        if has_leader && !expects_masters { PAUSE } else { SHORT_PAUSE }
    }

    /// Asks the leader to promote this master if it has been a learner for too long. That happens
    /// if the request that added it timed out, or the leader changed.
    async fn ask_for_vote(&mut self, me: &Introduction) {
        let now = self.clock.boot();
        if self.raft.status.membership().voter_ids().any(|voter| voter == me.node) {
            self.learner_since = None;
            return;
        }
        let since = *self.learner_since.get_or_insert(now);
        if self.clock.since(since) >= LEARNER_LIMIT
            && let Some(leader) = self.raft.status.leadership().leader
        {
            self.join(me, &leader).await;
        }
    }

    /// Commits changed addresses, and completes an interrupted membership change. Runs only on the
    /// leader.
    async fn update_members(&self, me: &Introduction, responses: &Responses) {
        let membership = self.raft.status.membership();
        let introductions = responses.values().flatten().chain([me]);
        let members = introductions.filter(|it| membership.get_node(&it.node).is_some());
        let heard: BTreeMap<_, _> = members.map(|it| (it.node, it.address.clone())).collect();
        if heard.iter().any(|(node, address)| membership.get_node(node) != Some(address))
            && let Err(error) = self.raft.members.record_addresses(&heard).await
        {
            tracing::warn!("cannot record the new addresses of masters: {error}");
        }
        if let Err(error) = self.raft.members.remove_displaced_learners(&heard).await {
            tracing::warn!("cannot remove a master that never finished joining: {error}");
        }
        if membership.get_joint_config().len() > 1
            && let Err(error) = self.raft.members.finish_change().await
        {
            tracing::warn!("cannot complete a pending master membership change: {error}");
        }
    }
}

/// Finds the address of another master with this master's node id, which must be running on a copy
/// of the same directory.
fn same_node<'a>(me: &Introduction, responses: &'a Responses) -> Option<&'a String> {
    let same = |introduction: &Introduction| {
        introduction.node == me.node && introduction.address != me.address
    };
    responses
        .iter()
        .find(|(_, introduction)| introduction.as_ref().is_some_and(same))
        .map(|(at, _)| at)
}

/// Whether this master has been removed: another master that knows a leader omits it from the
/// membership. That master must be of the same cluster, unless this master's cluster has no id.
fn is_expelled(me: &Introduction, responses: &Responses) -> bool {
    let MasterState::Member { cluster: ours, .. } = &me.state else {
        return false;
    };
    responses.values().flatten().any(|introduction| match &introduction.state {
        MasterState::Member { cluster: Some(theirs), members, leader: Some(_) } => {
            // A master that is joining too may be replaying a membership from before both of them.
            let is_member = members.contains_key(&introduction.node);
            let is_older =
                introduction.membership_index.is_some_and(|it| Some(it) < me.membership_index);
            is_member
                && !is_older
                && ours.is_none_or(|ours| ours == *theirs)
                && !members.contains_key(&me.node)
        }
        _ => false,
    })
}
