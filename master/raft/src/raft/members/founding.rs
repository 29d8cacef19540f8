//! Decides the next step of an empty master that has peers: found a cluster with them, replace the
//! member that it was before it lost its directory, or wait. The decision is pure.
//!
//! A cluster is founded only when *all* peers respond that they are new and list the same peers. A
//! majority is not enough: two of three masters that lost their directories would found a second
//! cluster beside the one that the third remembers, and allocate its ids again.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::{net::address::ServerAddress, shell::ShellCommand};

use super::hello::{Introduction, MasterState};
use crate::raft::type_config::{NodeId, Peer};

/// Each peer's introduction, by the address that was called. `None` if it did not respond.
pub(in crate::raft) type Responses = BTreeMap<String, Option<Introduction>>;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::raft) enum Step {
    /// Found a new cluster with these masters as its members.
    Found(BTreeMap<NodeId, ServerAddress>),
    /// Ask this leader to replace the member that has this master's address.
    Join { leader: ServerAddress },
    /// Poll again shortly. The message says what is awaited.
    Wait(String),
    /// Poll again shortly, but an operator must do what the message says.
    NeedsOperator(String),
}

/// Decides the next step of the empty master `me`, given its peers' `responses`.
pub(super) fn next_step(me: &Introduction, responses: &Responses) -> Step {
    let introduction: Vec<(&String, &Introduction)> = responses
        .iter()
        .filter_map(|(at, introduction)| Some((at, introduction.as_ref()?)))
        .collect();
    if introduction
        .iter()
        .any(|(_, introduction)| matches!(introduction.state, MasterState::Member { .. }))
    {
        return step_of_a_newcomer(me, &introduction);
    }
    obstacle_to_founding(me, responses, &introduction).unwrap_or_else(|| {
        let others = introduction.iter().map(|(_, introduction)| *introduction);
        Step::Found(others.chain([me]).map(|m| (m.node, m.address.address.clone())).collect())
    })
}

fn obstacle_to_founding(
    me: &Introduction,
    responses: &Responses,
    introduction: &[(&String, &Introduction)],
) -> Option<Step> {
    if let Some((at, other)) =
        introduction.iter().find(|(_, introduction)| introduction.peers != me.peers)
    {
        return Some(Step::NeedsOperator(format!(
            "cannot initialize the cluster: {at} was started with --peers {}, but this master \
             with --peers {}; start all masters with the same list",
            list(&other.peers),
            list(&me.peers)
        )));
    }
    let absent: Vec<&str> = responses
        .iter()
        .filter(|(_, introduction)| introduction.is_none())
        .map(|(at, _)| at.as_str())
        .collect();
    if !absent.is_empty() {
        return Some(Step::NeedsOperator(format!(
            "waiting for {}: a new cluster is initialized only when all --peers are reachable; \
             start them, or correct --peers",
            absent.join(" and ")
        )));
    }
    let is_elsewhere = |(at, introduction): &&(&String, &Introduction)| {
        introduction.address.address.to_string() != **at
    };
    if let Some((at, introduction)) = introduction.iter().find(is_elsewhere) {
        return Some(Step::NeedsOperator(format!(
            "cannot initialize the cluster: the master at {at} advertises itself as {}; set its \
             --advertise, --ip and ports to match --peers",
            introduction.address.address
        )));
    }
    if let Some((one, other)) = same_master(me, introduction) {
        return Some(Step::NeedsOperator(format!(
            "cannot initialize the cluster: {one} and {other} in --peers are the same master; \
             list each master once, and move aside any master directory that was copied from \
             another master"
        )));
    }
    let lowest = me.peers.first()?;
    let waits = *lowest != me.address;
    waits.then(|| Step::Wait(format!("waiting for {} to initialize the cluster", lowest.address)))
}

/// Finds two addresses in `--peers` at which the same node responded, if any.
fn same_master(
    me: &Introduction,
    introduction: &[(&String, &Introduction)],
) -> Option<(String, String)> {
    let mut seen = BTreeMap::from([(me.node, me.address.address.to_string())]);
    introduction.iter().find_map(|(at, other)| {
        let one = seen.insert(other.node, (*at).clone())?;
        Some((one, (*at).clone()))
    })
}

/// Decides the next step of an empty master when some of its peers are already in a cluster.
fn step_of_a_newcomer(me: &Introduction, introduction: &[(&String, &Introduction)]) -> Step {
    let mut clusters = BTreeMap::new();
    let mut left = BTreeSet::new();
    let mut known: Option<(&String, &BTreeMap<NodeId, Peer>)> = None;
    let mut leader = None;
    for (at, other) in introduction {
        let MasterState::Member { cluster, members, leader: theirs } = &other.state else {
            continue;
        };
        left.insert(at.as_str());
        if let Some(cluster) = cluster {
            clusters.insert(*cluster, *at);
        }
        leader = leader.or(theirs.and_then(|node| members.get(&node)));
        if known.is_none() || *theirs == Some(other.node) {
            known = Some((at, members));
        }
    }
    if let [one, other, ..] = clusters.values().collect::<Vec<_>>().as_slice() {
        let has_stray = introduction.iter().any(|(_, other)| other.stray.is_some());
        let remedy = if has_stray {
            "follow the finding MASTER_STRAY"
        } else {
            "list the masters of only one cluster"
        };
        return Step::NeedsOperator(format!(
            "{one} and {other} in --peers belong to different clusters: {remedy}"
        ));
    }
    let joining =
        || Step::Wait("waiting for the leader to add this master to the cluster".to_owned());
    let Some((ask, members)) = known.filter(|(_, members)| !members.contains_key(&me.node)) else {
        return joining();
    };
    if members.values().all(|peer| *peer != me.address) {
        let here = &me.address.address;
        let status = ShellCommand::new("dulse status").option("--master", ask);
        let add = ShellCommand::new("dulse cluster masters add")
            .arg(here.to_string())
            .option("--master", ask);
        return Step::NeedsOperator(format!(
            "the cluster of {ask} has no master at {here} yet. It is added automatically once all \
             masters run with the same --peers (see `{status}`), or by `{add}`"
        ));
    }
    match leader {
        Some(leader) => Step::Join { leader: leader.address.clone() },
        // The remaining members have a quorum, and are electing a leader.
        None if left.len() > members.len() / 2 => joining(),
        None => Step::NeedsOperator(format!(
            "cannot join the cluster: its state remains on only {} of {} masters ({}), and a \
             quorum of {} is required; start the masters that still have their data directories. \
             If those are permanently lost, use `dulse cluster recover --survivor` (see docs/reference/recovery.md)",
            left.len(),
            members.len(),
            left.into_iter().collect::<Vec<_>>().join(", "),
            members.len() / 2 + 1
        )),
    }
}

/// Formats addresses as a comma-separated list, as `--peers` takes them.
pub(in crate::raft) fn list(peers: &[Peer]) -> String {
    let addresses: Vec<String> = peers.iter().map(|peer| peer.address.to_string()).collect();
    addresses.join(",")
}

#[cfg(test)]
mod tests {
    use dulse_shared::{id::ClusterId, wire::FeatureLevel};

    use super::*;
    use crate::raft::persistence::format::Version;

    fn peer(name: &str) -> Peer {
        Peer { address: format!("{name}:9333").parse().unwrap() }
    }

    fn introduction(node: u64, name: &str, state: MasterState) -> Introduction {
        Introduction {
            version: Version,
            node: node.into(),
            address: peer(name),
            peers: ["a", "b", "c"].map(peer).to_vec(),
            state,
            supported: FeatureLevel::HIGHEST,
            membership_index: None,
            is_learner: false,
            timeline: Default::default(),
            stray: None,
        }
    }

    fn new(node: u64, name: &str) -> Introduction {
        introduction(node, name, MasterState::New)
    }

    /// A member of the cluster of a, b and c, which are the nodes 1 to 3.
    fn member(node: u64, name: &str, leader: Option<u64>) -> Introduction {
        let members = [(1, "a"), (2, "b"), (3, "c")].map(|(n, name)| (n.into(), peer(name)));
        let state = MasterState::Member {
            cluster: Some(ClusterId::from(7)),
            members: members.into(),
            leader: leader.map(NodeId::from),
        };
        introduction(node, name, state)
    }

    fn responses<const N: usize>(introduction: [(&str, Option<Introduction>); N]) -> Responses {
        introduction
            .into_iter()
            .map(|(name, introduction)| (format!("{name}:9333"), introduction))
            .collect()
    }

    fn obstacle(me: &Introduction, responses: &Responses) -> String {
        match next_step(me, responses) {
            Step::Wait(text) | Step::NeedsOperator(text) => text,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_lowest_founds_a_cluster_of_all_once_all_are_new_and_agree() {
        let all = responses([("b", Some(new(2, "b"))), ("c", Some(new(3, "c")))]);
        let members = [(1, "a"), (2, "b"), (3, "c")];
        let members = members.map(|(node, name)| (node.into(), peer(name).address));
        assert_eq!(next_step(&new(1, "a"), &all), Step::Found(members.into()));
        let others = responses([("a", Some(new(1, "a"))), ("c", Some(new(3, "c")))]);
        assert!(obstacle(&new(2, "b"), &others).contains("a:9333 to initialize"));
    }

    #[test]
    fn a_majority_of_new_masters_waits_for_the_rest_before_founding_a_cluster() {
        let two = responses([("b", Some(new(2, "b"))), ("c", None)]);
        assert!(obstacle(&new(1, "a"), &two).starts_with("waiting for c:9333"));
    }

    #[test]
    fn different_lists_are_both_named_whoever_is_absent() {
        let mut other = new(2, "b");
        other.peers.pop();
        let text = obstacle(&new(1, "a"), &responses([("b", Some(other)), ("c", None)]));
        for part in ["b:9333 was", "--peers a:9333,b:9333,", "--peers a:9333,b:9333,c:9333;"] {
            assert!(text.contains(part), "{part} in {text}");
        }
    }

    #[test]
    fn one_master_is_not_counted_as_two() {
        let elsewhere = responses([("b", Some(new(2, "b"))), ("c", Some(new(2, "b")))]);
        assert!(
            obstacle(&new(1, "a"), &elsewhere).contains("at c:9333 advertises itself as b:9333")
        );
        let twice = responses([("b", Some(new(2, "b"))), ("c", Some(new(2, "c")))]);
        assert!(obstacle(&new(1, "a"), &twice).contains("b:9333 and c:9333"));
        let itself = responses([("b", Some(new(1, "b"))), ("c", Some(new(3, "c")))]);
        assert!(obstacle(&new(1, "a"), &itself).contains("a:9333 and b:9333"));
    }

    #[test]
    fn a_master_that_lost_its_directory_takes_its_old_place() {
        let others =
            responses([("a", Some(member(1, "a", Some(2)))), ("b", Some(member(2, "b", Some(2))))]);
        let leader = peer("b").address;
        assert_eq!(next_step(&new(9, "c"), &others), Step::Join { leader });
        let stranger = new(9, "d");
        assert!(obstacle(&stranger, &others).contains("masters add d:9333 --master b:9333"));
        assert!(matches!(next_step(&new(3, "c"), &others), Step::Wait(_)));
    }

    #[test]
    fn two_that_lost_their_directories_wait_while_the_third_lives() {
        for other in [None, Some(new(8, "b"))] {
            let left = responses([("a", Some(member(1, "a", None))), ("b", other)]);
            let text = obstacle(&new(9, "c"), &left);
            assert!(text.contains("1 of 3 masters") && text.contains("a quorum of 2"), "{text}");
        }
    }

    #[test]
    fn masters_of_different_clusters_are_told_apart() {
        let mut other = member(2, "b", None);
        let MasterState::Member { cluster, .. } = &mut other.state else { panic!() };
        *cluster = Some(ClusterId::from(8));
        let both = responses([("a", Some(member(1, "a", Some(1)))), ("b", Some(other))]);
        assert!(obstacle(&new(9, "c"), &both).contains("different clusters"));
    }
}
