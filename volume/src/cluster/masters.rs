//! The set of masters that this server reports to.
//!
//! The set starts as the configured addresses. A master that acknowledges a report lists all
//! masters of the cluster, and the server then reports to each. While none of those responds, the
//! configured addresses are tried again, because all masters may have moved. Each configured
//! address is tried at least once, so that a master of another cluster is noticed.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    id::VolumeId,
    net::{address::ServerAddress, peer::PeerClient, routes},
    wire::{self, Code, HeartbeatAnswer, MasterReport, Problem, Warning},
};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::access::ClientAccess;

use crate::store::Store;

/// How long a server that has met only masters of another cluster waits for one of its own.
const OWN_CLUSTER_LIMIT: Duration = Duration::from_secs(30);
const LIST_LIMIT: Duration = Duration::from_secs(2);

/// The known masters, shared by all reporters.
#[derive(Debug)]
pub struct Masters {
    list: Mutex<MasterList>,
    /// The addresses of the masters to send heartbeats to.
    wanted: watch::Sender<HashSet<ServerAddress>>,
    /// Whether the masters refuse this server. It mirrors `MasterList::refusal` without the lock, because
    /// every request reads it.
    is_refused: AtomicBool,
    /// Whether the leader last said that it cannot call this server.
    pub(crate) is_unreachable: AtomicBool,
    /// The applied Raft index in the leader's last response, if it had one.
    pub(crate) applied_index: Mutex<Option<u64>>,
    /// Whether the master in this server's process is still opening its files.
    pub(crate) is_own_opening: AtomicBool,
    /// Warnings that heartbeats carry on behalf of the process that runs this server.
    pub(crate) process_warnings: Mutex<Vec<Warning>>,
    pub access: ClientAccess,
}

/// The outcome of the last report to an address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    /// A master of this server's cluster acknowledged the report.
    Acknowledged,
    /// A master of another cluster refused the report, with this message.
    OtherCluster(String),
    /// A master of this server's cluster said that the server's data must not be served, for this
    /// reason.
    Refused(String),
    Failed,
}

/// A volume whose report the leader rejects.
#[derive(Clone, Debug, serde::Serialize)]
pub(crate) struct Contradiction {
    pub(crate) volume: VolumeId,
    pub(crate) master: String,
    pub(crate) reason: String,
}

#[derive(Debug, Default)]
struct MasterList {
    /// The volumes that the leader rejected in its last response, including foreign volumes.
    refused: Vec<Contradiction>,
    configured: Vec<ServerAddress>,
    /// The masters of the cluster, by node.
    known: BTreeMap<String, ServerAddress>,
    outcomes: HashMap<ServerAddress, Outcome>,
    /// Whether a master of this server's cluster has acknowledged or refused a report of this run.
    has_found_own: bool,
    /// Why the masters refuse this server. Only an acknowledged report clears it.
    refusal: Option<String>,
    /// When a master of another cluster first responded.
    first_other_cluster_at: Option<BootTime>,
}

impl Masters {
    /// Creates the set of masters from the configured addresses.
    pub fn new(configured: Vec<ServerAddress>) -> Self {
        let list = MasterList { configured, ..MasterList::default() };
        let wanted = watch::Sender::new(list.wanted());
        Self {
            wanted,
            list: Mutex::new(list),
            is_refused: false.into(),
            is_unreachable: false.into(),
            applied_index: Mutex::default(),
            is_own_opening: false.into(),
            process_warnings: Mutex::default(),
            access: ClientAccess::default(),
        }
    }

    pub(crate) fn with_access(self, access: ClientAccess) -> Self {
        Self { access, ..self }
    }

    /// Records that `master` acknowledged a report, and learns the masters that it lists.
    pub(crate) fn acknowledged_by(&self, master: &ServerAddress, response: &HeartbeatAnswer) {
        let mut list = self.list.lock();
        list.outcomes.insert(master.clone(), Outcome::Acknowledged);
        (list.has_found_own, list.refusal) = (true, None);
        if response.is_leader {
            let refused = response.refused.iter().map(|refused| Contradiction {
                volume: refused.id,
                master: master.to_string(),
                reason: refused.reason.clone(),
            });
            list.refused = refused.collect();
        }
        list.learn(master, &response.masters, response.is_leader);
        self.publish(&list);
    }

    /// Asks a master that refuses this server for the other masters. A refusal lists none, and the
    /// cluster's status shows a refused server only if its heartbeats reach the leader.
    pub(crate) async fn learn_from(&self, master: &ServerAddress, peers: &PeerClient) {
        let listed = peers.fetch(&master.cluster(), routes::MASTERS, LIST_LIMIT).await;
        if let Ok(wire::Masters { masters }) = listed {
            let mut list = self.list.lock();
            list.learn(master, &masters, false);
            self.publish(&list);
        }
    }

    /// Records a failed report. Returns the reason if the server must stop.
    pub(crate) fn failed(
        &self,
        master: &ServerAddress,
        outcome: Outcome,
        now: BootTime,
    ) -> Option<String> {
        let mut list = self.list.lock();
        if matches!(outcome, Outcome::OtherCluster(_)) {
            list.first_other_cluster_at.get_or_insert(now);
        }
        list.outcomes.insert(master.clone(), outcome.clone());
        // A refusal counts only if no master accepts this server, because one master may lag behind
        // the others.
        if let Outcome::Refused(reason) = outcome
            && !list.wanted().iter().any(|at| list.is_reachable(at))
        {
            (list.has_found_own, list.refusal) = (true, Some(reason));
        }
        self.publish(&list);
        list.must_stop(now)
    }

    /// Records that the master in this server's process has begun to serve. Its configured address
    /// is tried again, because behind NAT its advertised one may not be reachable from here.
    pub(crate) fn note_own_master(&self) {
        self.is_own_opening.store(false, Ordering::Relaxed);
        let mut list = self.list.lock();
        list.outcomes.retain(|_, outcome| *outcome != Outcome::Failed);
        self.publish(&list);
    }

    /// Records why the leader cannot call this server, or that it can.
    pub(crate) fn note_reachability(&self, unreachable: Option<String>) {
        self.is_unreachable.store(unreachable.is_some(), Ordering::Relaxed);
        if let Some(reason) = unreachable {
            tracing::warn!(
                "the leading master cannot reach this server ({reason}): correct --ip or --advertise, or \
                 open its ports"
            );
        }
    }

    /// Whether a master of this server's cluster has responded since the start.
    pub(crate) fn has_found_own(&self) -> bool {
        self.list.lock().has_found_own
    }

    /// Fails while the masters refuse this server, because it would report files as missing that
    /// the cluster has.
    pub(crate) fn require_accepted(&self) -> Result<(), Problem> {
        if !self.is_refused.load(Ordering::Relaxed) {
            return Ok(());
        }
        let reason = self.list.lock().refusal.clone().unwrap_or_default();
        Err(Problem::new(
            Code::NotReady,
            format!("the masters refuse this volume server: {reason}"),
        ))
    }

    /// The volumes that `store` serves and the leader rejects.
    pub(crate) fn contradictions(&self, store: &Store) -> Vec<Contradiction> {
        let mut refused = self.list.lock().refused.clone();
        refused.retain(|refused| store.volume(refused.volume).is_some());
        refused
    }

    /// The masters of this cluster that acknowledged their last report.
    pub(crate) fn reachable(&self) -> Vec<ServerAddress> {
        let list = self.list.lock();
        list.known.values().filter(|at| list.is_reachable(at)).cloned().collect()
    }

    /// The public addresses of all masters that are reported to, reachable or not.
    pub(crate) fn reported_to(&self) -> BTreeSet<String> {
        self.wanted.borrow().iter().map(ServerAddress::public).collect()
    }

    /// Watches the set of masters to send heartbeats to.
    pub(super) fn subscribe(&self) -> watch::Receiver<HashSet<ServerAddress>> {
        self.wanted.subscribe()
    }

    fn publish(&self, list: &MasterList) {
        self.is_refused.store(list.refusal.is_some(), Ordering::Relaxed);
        let wanted = list.wanted();
        self.wanted.send_if_modified(|known| {
            let is_news = *known != wanted;
            *known = wanted;
            is_news
        });
    }
}

impl MasterList {
    /// Merges one master's list of all masters into the known set. Only the leader's list removes a
    /// master, because followers may lag. A master that responds at its known address keeps that
    /// address, whatever the list says.
    fn learn(&mut self, from: &ServerAddress, masters: &[MasterReport], is_leader: bool) {
        if is_leader {
            self.known.retain(|node, _| masters.iter().any(|master| master.node == *node));
        }
        // A port that several masters share may now be served by a different one.
        if let Some(this) = masters.iter().find(|master| master.is_this_one) {
            self.known.retain(|node, at| at != from || *node == this.node);
        }
        for master in masters {
            if self.known.get(&master.node).is_some_and(|at| self.is_reachable(at)) {
                continue;
            }
            let at = if master.is_this_one { Ok(from.clone()) } else { master.address.parse() };
            if let Ok(at) = at {
                self.known.insert(master.node.clone(), at);
            }
        }
    }

    fn is_reachable(&self, at: &ServerAddress) -> bool {
        self.outcomes.get(at) == Some(&Outcome::Acknowledged)
    }

    /// The masters to report to.
    fn wanted(&self) -> HashSet<ServerAddress> {
        let is_served = self.known.values().any(|at| self.is_reachable(at));
        let is_asked = |at: &&ServerAddress| !is_served || !self.outcomes.contains_key(*at);
        self.known.values().chain(self.configured.iter().filter(is_asked)).cloned().collect()
    }

    /// The reason to stop, if this server has never reached its own cluster, and either every
    /// configured master belongs to another one or the wait for the rest has timed out. A server
    /// that has reached its cluster keeps running whatever happens to the masters, so that its
    /// volumes can be read and recovered.
    fn must_stop(&self, now: BootTime) -> Option<String> {
        let message = |at: &ServerAddress| match self.outcomes.get(at) {
            Some(Outcome::OtherCluster(message)) => Some(message.clone()),
            _ => None,
        };
        let messages: Vec<String> = self.configured.iter().filter_map(message).collect();
        let waited = self.first_other_cluster_at.map_or(Duration::ZERO, |since| now.since(since));
        let is_over = messages.len() == self.configured.len() || waited >= OWN_CLUSTER_LIMIT;
        messages.into_iter().next().filter(|_| is_over && !self.has_found_own)
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::wire::MasterRole;

    use super::*;

    fn at(text: &str) -> ServerAddress {
        format!("{text}:9333").parse().unwrap()
    }

    fn list(configured: &[&str]) -> MasterList {
        MasterList {
            configured: configured.iter().map(|name| at(name)).collect(),
            ..MasterList::default()
        }
    }

    /// The masters `nodes`, each at an address of its name, as the one of them called `me` says.
    fn known(nodes: &[&str], me: &str) -> Vec<MasterReport> {
        let report = |node: &&str| MasterReport {
            address: at(node).to_string(),
            node: (*node).to_owned(),
            role: MasterRole::Follower,
            is_this_one: *node == me,
            entries_behind: None,
            heard_ms: None,
        };
        nodes.iter().map(report).collect()
    }

    fn take(list: &mut MasterList, from: &str, nodes: &[&str], me: &str, is_leader: bool) {
        list.outcomes.insert(at(from), Outcome::Acknowledged);
        list.learn(&at(from), &known(nodes, me), is_leader);
    }

    fn wanted(list: &MasterList) -> Vec<String> {
        let mut wanted: Vec<String> = list.wanted().into_iter().map(|at| at.host).collect();
        wanted.sort();
        wanted
    }

    #[test]
    fn all_masters_are_learned_from_one_and_the_named_ones_asked_once_or_while_none_answers() {
        let mut list = list(&["name", "stranger"]);
        assert_eq!(wanted(&list), ["name", "stranger"]);
        take(&mut list, "name", &["a", "b", "c"], "a", false);
        assert_eq!(wanted(&list), ["b", "c", "name", "stranger"]);
        list.outcomes.insert(at("stranger"), Outcome::OtherCluster(String::new()));
        assert_eq!(wanted(&list), ["b", "c", "name"]);
        take(&mut list, "b", &["a", "b", "d"], "b", true);
        assert_eq!(wanted(&list), ["b", "d", "name"], "one was replaced, another keeps its place");
        take(&mut list, "d", &["a", "d", "e"], "d", false);
        assert_eq!(wanted(&list), ["b", "d", "e", "name"], "a follower may be behind");
        for gone in ["name", "b", "d"] {
            list.outcomes.insert(at(gone), Outcome::Failed);
        }
        assert_eq!(wanted(&list), ["b", "d", "e", "name", "stranger"]);
    }

    #[test]
    fn the_local_address_of_a_master_that_opened_late_is_tried_again() {
        let masters = Masters::new(vec![at("local"), at("b")]);
        take(&mut masters.list.lock(), "b", &["a", "b"], "b", true);
        masters.failed(&at("local"), Outcome::Failed, BootTime::default());
        assert_eq!(wanted(&masters.list.lock()), ["a", "b"]);
        masters.note_own_master();
        assert_eq!(wanted(&masters.list.lock()), ["a", "b", "local"]);
    }

    #[test]
    fn every_master_is_reported_to_after_another_one_answers_at_a_shared_port() {
        let mut list = list(&["shared"]);
        take(&mut list, "shared", &["a", "b"], "a", true);
        take(&mut list, "b", &["a", "b"], "b", false);
        take(&mut list, "shared", &["a", "b"], "b", true);
        assert_eq!(wanted(&list), ["a", "b"]);
    }

    #[test]
    fn a_master_with_two_names_is_reported_to_at_one_that_answers() {
        let mut list = list(&["name", "a"]);
        take(&mut list, "name", &["a"], "a", true);
        take(&mut list, "a", &["a"], "a", true);
        assert_eq!(wanted(&list), ["name"]);
        list.outcomes.insert(at("name"), Outcome::Failed);
        take(&mut list, "a", &["a"], "a", true);
        assert_eq!(wanted(&list), ["a"]);
    }

    #[test]
    fn a_server_that_never_found_its_cluster_stops_when_all_masters_are_of_another_or_after_a_while()
     {
        let secs = |secs| BootTime::default().plus(Duration::from_secs(secs));
        let other = || Outcome::OtherCluster("of another cluster".to_owned());
        let masters = Masters::new(vec![at("a"), at("b")]);
        assert_eq!(masters.failed(&at("a"), other(), secs(5)), None, "the other may be its own");
        assert_eq!(masters.failed(&at("b"), Outcome::Failed, secs(34)), None);
        assert!(masters.failed(&at("b"), Outcome::Failed, secs(35)).is_some());
        assert!(masters.failed(&at("b"), other(), secs(6)).is_some());
        masters.list.lock().has_found_own = true;
        assert_eq!(masters.failed(&at("b"), other(), secs(1000)), None, "what it has can be read");
    }
}
