//! The rules by which masters join from `--peers`, one at a time. A master's name is its host, and its node
//! is the name's byte.

use std::collections::{BTreeMap, BTreeSet};

use dulse_shared::{id::ClusterId, wire::FeatureLevel};

use crate::raft::{
    members::{
        admission::{AdmissionPlan, CurrentCluster, Obstacle, missing, plan},
        founding::Responses,
        hello::{Introduction, MasterState},
    },
    persistence::format::Version,
    type_config::{Membership, NodeId, Peer},
};

fn address(name: char) -> String {
    format!("{name}:9333")
}

fn peer(name: char) -> Peer {
    Peer { address: address(name).parse().unwrap() }
}

fn node(name: char) -> NodeId {
    u64::from(name).into()
}

fn nodes(names: &str) -> BTreeMap<NodeId, Peer> {
    names.chars().map(|name| (node(name), peer(name))).collect()
}

fn member(cluster: u128, members: &str) -> MasterState {
    let cluster = Some(ClusterId::from(cluster));
    MasterState::Member { cluster, members: nodes(members), leader: None }
}

/// What master `a` knows and hears.
struct Round {
    current: CurrentCluster,
    introduction: BTreeMap<char, Option<Introduction>>,
}

impl Round {
    /// All of `listed` run with that list, and those that are not members are empty.
    fn new(listed: &str, voters: &str, learners: &str) -> Self {
        let members = format!("{voters}{learners}");
        let introduce = |name| Introduction {
            version: Version,
            node: node(name),
            address: peer(name),
            peers: listed.chars().map(peer).collect(),
            state: if members.contains(name) { member(7, &members) } else { MasterState::New },
            supported: FeatureLevel::HIGHEST,
            membership_index: None,
            is_learner: learners.contains(name),
            timeline: Default::default(),
            stray: None,
        };
        let current = CurrentCluster {
            cluster: Some(ClusterId::from(7)),
            level: FeatureLevel::LOWEST,
            membership: Membership::new(vec![voters.chars().map(node).collect()], nodes(&members))
                .unwrap(),
            removed: BTreeSet::new(),
        };
        Self {
            current,
            introduction: listed.chars().map(|name| (name, Some(introduce(name)))).collect(),
        }
    }

    fn with(mut self, name: char, change: impl FnOnce(&mut Introduction)) -> Self {
        change(self.introduction.get_mut(&name).unwrap().as_mut().unwrap());
        self
    }

    fn silent(mut self, name: char) -> Self {
        self.introduction.insert(name, None);
        self
    }

    fn removed(mut self, name: char) -> Self {
        self.current.removed.insert(address(name));
        self
    }

    fn not_raised(mut self) -> Self {
        self.current.level = FeatureLevel::LEAST_SEPARATION;
        self
    }

    fn plan(mut self) -> AdmissionPlan {
        let me = self.introduction.remove(&'a').unwrap().unwrap();
        let responses: Responses = self
            .introduction
            .into_iter()
            .map(|(name, introduction)| (address(name), introduction))
            .collect();
        plan(&me, &self.current, &responses)
    }

    #[track_caller]
    fn obstacle(self) -> Obstacle {
        match self.plan() {
            AdmissionPlan::Blocked(obstacle) => obstacle,
            other => panic!("{other:?}"),
        }
    }
}

fn one_to_three() -> Round {
    Round::new("abc", "a", "")
}

#[test]
fn empty_masters_become_learners_and_then_voters_together() {
    assert_eq!(one_to_three().plan(), AdmissionPlan::AddLearners(nodes("bc")));
    assert_eq!(Round::new("abc", "a", "bc").plan(), AdmissionPlan::Promote);
    assert_eq!(Round::new("abc", "abc", "").plan(), AdmissionPlan::Complete);
    assert_eq!(Round::new("abcde", "abc", "").plan(), AdmissionPlan::AddLearners(nodes("de")));
    assert_eq!(Round::new("abc", "ab", "").plan(), AdmissionPlan::AddLearners(nodes("c")));
}

#[test]
fn a_learner_that_lost_its_directory_is_exchanged_before_any_is_promoted() {
    let wiped = Round::new("abc", "a", "bc").with('c', |introduction| {
        (introduction.node, introduction.state, introduction.is_learner) =
            (node('x'), MasterState::New, false);
    });
    let learners = [(node('b'), peer('b')), (node('x'), peer('c'))];
    assert_eq!(wiped.plan(), AdmissionPlan::AddLearners(learners.into()));
}

#[test]
fn a_learner_whose_addition_was_never_committed_is_added_again() {
    let learner_of = |members| {
        let change = |introduction: &mut Introduction| {
            (introduction.state, introduction.is_learner) = (member(7, members), true)
        };
        one_to_three().with('b', change)
    };
    assert_eq!(learner_of("abc").plan(), AdmissionPlan::AddLearners(nodes("bc")));
    // A recovered cluster has the same ID, but other nodes and another log.
    assert_eq!(learner_of("xbc").obstacle(), Obstacle::FormerMember(address('b')));
}

#[test]
fn each_unmet_condition_is_named() {
    let c = || address('c');
    assert_eq!(one_to_three().silent('c').obstacle(), Obstacle::Unreachable(c()));
    assert_eq!(one_to_three().removed('c').obstacle(), Obstacle::Removed(c()));
    assert_eq!(one_to_three().not_raised().plan(), AdmissionPlan::Undecided);
    assert_eq!(Round::new("ab", "a", "").obstacle(), Obstacle::EvenCount(2));
    assert_eq!(Round::new("abd", "ac", "").obstacle(), Obstacle::UnlistedMember(c()));
    let with = |change: fn(&mut Introduction)| one_to_three().with('c', change).obstacle();
    assert_eq!(
        with(|introduction| introduction.state = member(8, "c")),
        Obstacle::OtherCluster(c())
    );
    assert_eq!(
        with(|introduction| introduction.state = member(7, "abc")),
        Obstacle::FormerMember(c())
    );
    assert_eq!(
        with(|introduction| introduction.supported = FeatureLevel::INITIAL),
        Obstacle::OldVersion(c())
    );
    assert!(matches!(
        with(|introduction| drop(introduction.peers.remove(1))),
        Obstacle::OtherList { .. }
    ));
    assert!(matches!(
        with(|introduction| introduction.address = peer('b')),
        Obstacle::OtherAddress { .. }
    ));
    let wiped = Round::new("abcde", "abc", "").with('c', |introduction| {
        (introduction.node, introduction.state) = (node('x'), MasterState::New)
    });
    assert_eq!(wiped.obstacle(), Obstacle::Rejoining(c()));
}

#[test]
fn a_voter_that_was_recorded_under_another_address_counts_as_listed() {
    let mut round = one_to_three();
    let recorded = BTreeMap::from([(node('a'), peer('l'))]);
    round.current.membership = Membership::new(vec![[node('a')].into()], recorded).unwrap();
    assert_eq!(round.plan(), AdmissionPlan::AddLearners(nodes("bc")));
}

#[test]
fn outdated_or_changing_flags_ask_for_nothing() {
    assert_eq!(Round::new("abc", "abd", "").silent('c').plan(), AdmissionPlan::Complete);
    assert_eq!(
        Round::new("abc", "ab", "").removed('c').silent('c').plan(),
        AdmissionPlan::Complete
    );
    assert_eq!(
        Round::new("abc", "ab", "").not_raised().silent('c').plan(),
        AdmissionPlan::Undecided
    );
    let restarting =
        Round::new("abcde", "abc", "").with('c', |introduction| introduction.peers.truncate(3));
    assert_eq!(restarting.plan(), AdmissionPlan::Undecided);

    let set = |names: &str| names.chars().map(address).collect::<BTreeSet<_>>();
    let listed = ['a', 'b', 'c'].map(peer);
    assert_eq!(missing(&listed, &set("a"), &set("c")), [address('b')]);
    assert!(missing(&listed, &set("abd"), &set("")).is_empty());
}
