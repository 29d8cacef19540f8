//! One history: performs each step on a gateway, records it in the ledger, and probes those whom it concerns.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};

use super::{
    bound,
    credentials::{ANONYMOUS, Actor},
    generator::Generator,
    interfaces::{Reply, accepted},
    ledger::{Ledger, Stored, Time},
    probes::{Probe, TARGET},
    properties::{Outcome, Property},
    rows::{self, ROOT_SECRET, Rows},
    steps::{
        Acl, ActorId, BUCKETS, Change, INTERFACES, Id, Interface, OBJECTS, Place, ROOT_KEYS, Step,
        WRITERS_BUCKET,
    },
    website,
};
use crate::gateway_tests::{
    issuer::{Issuer, URL},
    memory_gateway::{Answer, MemoryGateway, caller},
};

const STEPS: Time = 32;
/// Of the actors that a step concerns. One more is then of any actor.
const PROBES_PER_STEP: usize = 2;
/// The share of changes that are undone, and repeated through another interface.
const REPEATED_SHARE: f64 = 0.2;

pub(super) struct History {
    pub(super) cluster: MemoryGateway,
    pub(super) issuer: Issuer,
    pub(super) ledger: Ledger,
    pub(super) actors: Vec<Actor>,
    pub(super) now: Time,
    pub(super) outcome: Outcome,
    random: StdRng,
    backup: Option<(Rows, Ledger)>,
}

impl History {
    pub(super) async fn new(seed: u64) -> Self {
        let cluster = MemoryGateway::empty();
        for bucket in BUCKETS {
            let ownership = (bucket == WRITERS_BUCKET)
                .then_some(("x-amz-object-ownership", "BucketOwnerPreferred"));
            cluster
                .send(&cluster.root, &format!("PUT /{bucket}"), ownership.as_slice(), "")
                .await
                .ok();
            cluster.as_root(&format!("PUT /{bucket}?website"), website::CONFIGURATION).await;
            for key in OBJECTS {
                cluster.as_root(&format!("PUT /{bucket}/{key}"), "text").await;
            }
        }
        cluster.iam("CreateUser", &[("UserName", TARGET)]).await;
        cluster.iam("CreateGroup", &[("GroupName", TARGET)]).await;
        let roots = ROOT_KEYS.map(|name| Actor {
            caller: caller(name, ROOT_SECRET, None),
            root_key: Some(name),
            ..Actor::default()
        });
        Self {
            cluster,
            issuer: Issuer::new(URL, "ES256", "first"),
            ledger: Ledger::new(),
            actors: [Actor::default()].into_iter().chain(roots).collect(),
            now: 0,
            outcome: Outcome::default(),
            random: StdRng::seed_from_u64(seed),
            backup: None,
        }
    }

    pub(super) async fn run(&mut self) {
        self.note(format!("actor 0 is anonymous, and 1 and 2 are the root keys {ROOT_KEYS:?}"));
        for now in 1..=STEPS {
            self.now = now;
            let has_backup = self.backup.is_some();
            let step =
                if now == 1 { self.draw().first_step() } else { self.draw().step(has_backup) };
            self.outcome.log.push(format!("{now:3} {step:?}"));
            let is_about_identities =
                matches!(step, Step::Change(..) | Step::Issue(_) | Step::Revoke(..));
            match Box::pin(self.perform(step)).await {
                Ok(concerned) => {
                    rows::outlast_caches(&self.cluster);
                    if !is_about_identities {
                        Box::pin(self.check_websites()).await;
                    }
                    if !concerned.is_empty() {
                        self.sample(&concerned, PROBES_PER_STEP).await;
                        self.sample(&[], 1).await;
                    }
                }
                Err(reason) => self.note(format!("refused: {reason}")),
            }
        }
    }

    pub(super) fn draw(&mut self) -> Generator<'_> {
        Generator { random: &mut self.random, ledger: &self.ledger, actors: &self.actors }
    }

    pub(super) fn note(&mut self, text: String) {
        self.outcome.log.push(format!("      {text}"));
    }

    /// Returns the actors whom it concerns.
    async fn perform(&mut self, step: Step) -> Reply<Vec<ActorId>> {
        match step {
            Step::Change(id, change) => return Box::pin(self.change(id, &change)).await,
            Step::Issue(issue) => return Ok(vec![self.issue(issue).await?]),
            Step::Revoke(key, interface) => {
                self.revoke(key, interface).await?;
                return Ok(self.actors_where(|it| it.key == Some(key)));
            }
            Step::BucketPolicy(bucket, value, interface) => {
                self.submit_bucket_policy(bucket, &value, interface).await?;
                self.ledger.bucket_policies.insert(bucket, Stored { value, at: self.now });
            }
            Step::Write(actor, place, acl) => {
                accepted(self.put(actor, place, "", acl).await)?;
                self.check_bound(actor, Probe::writing(place), true);
                self.ledger.writers.insert(place, self.actors[actor].principal);
                self.record_acl(actor, place, acl).await;
            }
            Step::PutAcl(actor, place, acl) => {
                accepted(self.put(actor, place, "?acl", acl).await)?;
                // Writing an ACL back shares nothing new, so it stays in force whoever does that.
                let is_same = self.ledger.acls.get(&place).is_some_and(|it| it.value == acl);
                if !is_same || bound::may_share(&self.ledger, &self.actors[actor], place) {
                    self.record_acl(actor, place, acl).await;
                }
            }
            Step::Import(minio) => Box::pin(self.import(&minio)).await,
            Step::Backup => {
                self.backup = Some((self.cluster.catalog.snapshot(), self.ledger.clone()))
            }
            Step::Restore => {
                let (saved, ledger) = self.backup.take().unwrap();
                self.ledger = Ledger { root_key: self.ledger.root_key, ..ledger };
                rows::restore(&self.cluster, &saved).await;
                rows::restart(&mut self.cluster, self.ledger.root_key);
            }
            Step::ReplaceRootKey => {
                self.ledger.root_key = ROOT_KEYS[usize::from(self.ledger.root_key == ROOT_KEYS[0])];
                rows::restart(&mut self.cluster, self.ledger.root_key);
                return Ok(self.actors_where(|it| it.root_key.is_some()));
            }
        }
        Ok(self.actors_where(|_| true))
    }

    fn actors_where(&self, test: impl Fn(&Actor) -> bool) -> Vec<ActorId> {
        (0..self.actors.len()).filter(|id| test(&self.actors[*id])).collect()
    }

    async fn change(&mut self, id: Id, change: &Change) -> Reply<Vec<ActorId>> {
        let concerned = self.actors_where(|actor| match id {
            Id::Group(_) | Id::Policy(_) => actor.principal.is_some(),
            _ => actor.principal.iter().chain(&actor.origin).any(|it| it.id == id),
        });
        let count = if concerned.is_empty() { 0 } else { PROBES_PER_STEP };
        let before = if self.ledger.only_restricts(id, change) {
            self.sample(&concerned, count).await
        } else {
            Vec::new()
        };
        let saved = self.cluster.catalog.snapshot();
        let ledger = self.ledger.clone();
        let mut interfaces = INTERFACES.to_vec();
        interfaces.shuffle(&mut self.random);
        let mut reply = self.through_next(&mut interfaces, id, change).await.unwrap();
        if self.random.random_bool(REPEATED_SHARE) {
            let first = self.sample(&concerned, count).await;
            let changed =
                (self.cluster.catalog.snapshot(), std::mem::replace(&mut self.ledger, ledger));
            rows::revert(&self.cluster, &saved).await;
            if let Some(second) = self.through_next(&mut interfaces, id, change).await {
                self.require(Property::OneAnswer, second.is_ok() == reply.is_ok(), || {
                    format!("the replies are {reply:?} and {second:?}")
                });
                self.check_same_answers(first).await;
                reply = second;
            } else {
                rows::revert(&self.cluster, &changed.0).await;
                self.ledger = changed.1;
            }
        }
        self.check_no_gain(before).await;
        reply.map(|()| concerned)
    }

    /// Takes interfaces until one can express the change.
    async fn through_next(
        &mut self,
        interfaces: &mut Vec<Interface>,
        id: Id,
        change: &Change,
    ) -> Option<Reply> {
        loop {
            let interface = interfaces.pop()?;
            let Some(reply) = self.submit(id, change, interface).await else { continue };
            self.note(format!("through {interface:?}"));
            if reply.is_ok() {
                self.ledger.record(id, change, self.now);
            }
            rows::outlast_caches(&self.cluster);
            return Some(reply);
        }
    }

    pub(super) async fn put(
        &self,
        actor: ActorId,
        place: Place,
        subresource: &str,
        acl: Acl,
    ) -> Answer {
        let (header, value) = match acl {
            Acl::Private => ("x-amz-acl", "private".to_owned()),
            Acl::Public => ("x-amz-acl", "public-read".to_owned()),
            Acl::Reader(user) => ("x-amz-grant-read", format!("id={}", user.name())),
        };
        let request = format!("PUT /{place:?}{subresource}");
        self.cluster.send(&self.actors[actor].caller, &request, &[(header, &value)], "").await
    }

    /// An ACL grants nothing unless its writer may share.
    async fn record_acl(&mut self, actor: ActorId, place: Place, acl: Acl) {
        let may_share = bound::may_share(&self.ledger, &self.actors[actor], place);
        let value = if may_share { acl } else { Acl::Private };
        self.ledger.acls.insert(place, Stored { value, at: self.now });
        for reader in [ANONYMOUS, actor] {
            self.observe(reader, Probe::reading(place)).await;
        }
    }
}
