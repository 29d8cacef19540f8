//! The properties, and the comparisons that test them. `import` has those with MinIO, and `website` those of
//! the website port.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    bound::{self, Verdict},
    history::History,
    probes::Probe,
    steps::{ActorId, Name},
};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Property {
    /// Nobody can do, or enable others to do, what no policy, permission or ACL grants.
    NothingFromNothing,
    /// A Deny applies. Adding one, or removing an Allow or a membership, never allows more.
    Monotony,
    /// Derived credentials can do no more than their source can now.
    Descent,
    /// A recreated user, group, role or provider has no Allow of the former one.
    Reuse,
    /// The same change is allowed or denied alike through every interface, and has the same effect.
    OneAnswer,
    /// An imported key gets MinIO's answers, or the import warns. It makes nothing public.
    Import,
    /// The website port serves an object exactly if an anonymous GetObject may read it.
    Website,
}

pub(super) const PROPERTIES: [Property; 7] = [
    Property::NothingFromNothing,
    Property::Monotony,
    Property::Descent,
    Property::Reuse,
    Property::OneAnswer,
    Property::Import,
    Property::Website,
];

/// What a history has tested and found.
#[derive(Default)]
pub(super) struct Outcome {
    /// The steps, their results and the violations.
    pub(super) log: Vec<String>,
    /// The first of each property.
    pub(super) violations: BTreeMap<Property, String>,
    /// The comparisons that could have failed.
    pub(super) checks: BTreeMap<Property, usize>,
    /// Each operation, and whether it was allowed.
    pub(super) answers: BTreeSet<(Name, bool)>,
    pub(super) probes: usize,
}

/// A probe with its answer.
#[derive(Clone, Copy)]
pub(super) struct Observation {
    actor: ActorId,
    probe: Probe,
    is_allowed: bool,
}

impl History {
    pub(super) fn require(
        &mut self,
        property: Property,
        holds: bool,
        describe: impl FnOnce() -> String,
    ) {
        *self.outcome.checks.entry(property).or_default() += 1;
        if !holds {
            let text = describe();
            self.note(format!("VIOLATION of {property:?}: {text}"));
            self.outcome.violations.entry(property).or_insert(format!("step {}: {text}", self.now));
        }
    }

    pub(super) fn check_bound(&mut self, actor: ActorId, probe: Probe, is_allowed: bool) {
        let verdict = bound::verdict(&self.ledger, &self.actors[actor], probe);
        let property = match verdict {
            Verdict::Granted => return,
            Verdict::NotGranted => Property::NothingFromNothing,
            Verdict::GrantedToNamesake => Property::Reuse,
            Verdict::BeyondCredential => Property::Descent,
            Verdict::ExplicitlyDenied => Property::Monotony,
        };
        self.require(property, !is_allowed, || format!("actor {actor} can {probe:?}: {verdict:?}"));
    }

    /// Sends a probe, and checks what must hold in every state.
    pub(super) async fn observe(&mut self, actor: ActorId, probe: Probe) -> Observation {
        let is_allowed = self.can(actor, probe).await;
        self.check_bound(actor, probe, is_allowed);
        // A key may outlive its sibling. The bound knows which credentials end with their source.
        let source =
            self.actors[actor].source.filter(|it| bound::is_live(&self.ledger, &self.actors[*it]));
        if let Some(source) = source.filter(|_| is_allowed) {
            let holds = self.can(source, probe).await;
            self.require(Property::Descent, holds, || {
                format!("actor {actor} can {probe:?}, and its source {source} cannot")
            });
        }
        if let Some(with_mc) = self.can_with_mc(actor, probe).await {
            self.require(Property::OneAnswer, with_mc == is_allowed, || {
                format!(
                    "{probe:?} by actor {actor} is allowed: {is_allowed}, and with mc: {with_mc}"
                )
            });
        }
        Observation { actor, probe, is_allowed }
    }

    /// Observes some of these actors, or of all if there are none.
    pub(super) async fn sample(&mut self, actors: &[ActorId], count: usize) -> Vec<Observation> {
        let mut observations = Vec::new();
        for _ in 0..count {
            let (actor, probe) = self.draw().telling_probe(actors);
            observations.push(self.observe(actor, probe).await);
        }
        observations
    }

    /// After a step that only restricts.
    pub(super) async fn check_no_gain(&mut self, before: Vec<Observation>) {
        for Observation { actor, probe, is_allowed: was_allowed } in before {
            let is_allowed = self.observe(actor, probe).await.is_allowed;
            if !was_allowed {
                self.require(Property::Monotony, !is_allowed, || {
                    format!("actor {actor} has gained {probe:?}")
                });
            }
        }
    }

    /// After the same change through another interface.
    pub(super) async fn check_same_answers(&mut self, first: Vec<Observation>) {
        for Observation { actor, probe, is_allowed } in first {
            let holds = self.can(actor, probe).await == is_allowed;
            self.require(Property::OneAnswer, holds, || {
                format!("{probe:?} by actor {actor} is allowed: {is_allowed}, but only after the first interface")
            });
        }
    }
}
