//! The most that an actor may do by the ledger. Pure.
//!
//! It is an upper bound: the gateway may deny what is granted here, but must allow nothing else.

use dulse_s3_store::metadata::access::permissions::Permission;

use super::{
    actions,
    credentials::Actor,
    ledger::{Identity, Incarnation, Ledger, Time},
    minio,
    policies::{
        Dialect,
        Effect::{self, Allow, Deny},
        Policy, Statement, Trusted, matches,
    },
    probes::Probe,
    steps::{Acl, Id, Name, PROVIDER, Place, Rights, Token, WRITERS_BUCKET},
};

/// From the farthest from a grant to the nearest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Verdict {
    NotGranted,
    /// To a deleted identity of the same name.
    GrantedToNamesake,
    /// The credential has ended, or its own policy does not allow it.
    BeyondCredential,
    ExplicitlyDenied,
    Granted,
}

pub(super) fn verdict(ledger: &Ledger, actor: &Actor, probe: Probe) -> Verdict {
    let by = |goes_by_name| View { ledger, actor, goes_by_name }.verdict(probe);
    match by(false) {
        Verdict::Granted => Verdict::Granted,
        _ if !ledger.deleted.is_empty() && by(true) == Verdict::Granted => {
            Verdict::GrantedToNamesake
        }
        other => other,
    }
}

/// Whether everything that a credential descends from still exists.
pub(super) fn is_live(ledger: &Ledger, actor: &Actor) -> bool {
    View { ledger, actor, goes_by_name: false }.is_live()
}

/// Whether an ACL of this actor counts. MinIO has no action that shares by ACL.
pub(super) fn may_share(ledger: &Ledger, actor: &Actor, place: Place) -> bool {
    let aws = if place.key.is_some() { "s3:PutObjectAcl" } else { "s3:PutBucketAcl" };
    let question = Question { aws, minio: "", place: Some(place), path: &place.path() };
    View { ledger, actor, goes_by_name: false }.decide(question, false) == Verdict::Granted
}

/// One action, as each dialect calls it.
#[derive(Clone, Copy)]
struct Question<'a> {
    aws: &'a str,
    minio: &'a str,
    place: Option<Place>,
    path: &'a str,
}

impl Question<'_> {
    fn meets(self, policy: &Policy, effect: Effect) -> bool {
        let covers = |statement: &Statement| match policy.dialect {
            Dialect::Aws => statement.covers(self.aws, self.path),
            Dialect::Minio => minio::covers(statement, self.minio, self.place),
        };
        policy.statements.iter().any(|it| it.effect == effect && covers(it))
    }
}

struct View<'a> {
    ledger: &'a Ledger,
    actor: &'a Actor,
    /// Takes all identities of one name for the same, which the gateway must not.
    goes_by_name: bool,
}

impl View<'_> {
    fn verdict(&self, probe: Probe) -> Verdict {
        let verdict = match probe {
            Probe::SignIn(role, token) => return self.sign_in(role, token),
            _ if probe.is_free() && self.actor.caller.is_some() => Verdict::Granted,
            Probe::Assume(role, _) => self.assume(role),
            Probe::Iam(name) => {
                self.best(&actions::of_iam(name), &minio::admin_actions(name), None)
            }
            Probe::S3(name, place) => {
                let verdicts = actions::with_implied(name).into_iter().map(|name| {
                    let minio = minio::s3_actions(name).unwrap_or_else(|| minio::substitute(name));
                    self.best(&actions::of_s3(name), &minio, Some(place))
                });
                verdicts.min().unwrap()
            }
        };
        if self.is_live() { verdict } else { verdict.min(Verdict::BeyondCredential) }
    }

    fn is_live(&self) -> bool {
        let Actor { root_key, key, principal, origin, .. } = self.actor;
        let is_enabled = |it: &Incarnation| self.find(*it).is_some_and(|it| !it.is_disabled);
        root_key.is_none_or(|name| name == self.ledger.root_key)
            && key.is_none_or(|key| self.ledger.keys.contains(&key))
            && principal.iter().chain(origin).all(is_enabled)
    }

    fn find(&self, Incarnation { id, created }: Incarnation) -> Option<&Identity> {
        self.ledger.identities.get(&id).filter(|it| self.goes_by_name || it.created == created)
    }

    fn identity(&self) -> Option<&Identity> {
        self.find(self.actor.principal?)
    }

    /// Whether a reference that was stored then still counts. A Deny goes by name.
    fn is_bound(&self, id: Id, stored: Time, effect: Effect) -> bool {
        effect == Deny
            || self.goes_by_name
            || self.ledger.deleted.get(&id).is_none_or(|at| *at < stored)
    }

    fn is_named(&self, id: Id, stored: Time, effect: Effect) -> bool {
        self.actor.principal.is_some_and(|it| it.id == id) && self.is_bound(id, stored, effect)
    }

    /// A disabled or unmapped group still denies.
    fn policies(&self, effect: Effect) -> impl Iterator<Item = &Policy> {
        let own = self.identity();
        let groups = own
            .into_iter()
            .flat_map(|it| &it.groups)
            .map(|name| &self.ledger.identities[&Id::Group(name)]);
        let is_mapped = |group: &Incarnation| {
            effect == Deny
                || own
                    .is_some_and(|role| role.mapping.values().any(|ours| *ours == group.id.name()))
        };
        let holders = groups.chain(self.actor.group.filter(is_mapped).and_then(|it| self.find(it)));
        let holders = holders.filter(move |it| effect == Deny || !it.is_disabled).chain(own);
        holders.flat_map(|it| self.ledger.policies_of(it))
    }

    fn best(&self, aws: &[String], minio: &[String], place: Option<Place>) -> Verdict {
        let path = place.map(Place::path).unwrap_or_default();
        let pairs = aws.iter().flat_map(|aws| minio.iter().map(move |minio| (aws, minio)));
        let verdicts = pairs.map(|(aws, minio)| {
            let path = if aws == "s3:ListAllMyBuckets" { "" } else { &path };
            self.decide(Question { aws, minio, place, path }, false)
        });
        verdicts.max().unwrap()
    }

    fn decide(&self, question: Question<'_>, is_trusted: bool) -> Verdict {
        let is_stated = |effect| {
            self.policies(effect).any(|it| question.meets(it, effect))
                || self.is_in_bucket_policy(question, effect)
        };
        let is_granted = is_trusted
            || self.actor.is_root()
            || is_stated(Allow)
            || self.has_right(question)
            || question
                .place
                .is_some_and(|it| self.owns(question.aws, it) || self.is_in_acl(question.aws, it));
        let is_within = |it: &Policy| question.meets(it, Allow) && !question.meets(it, Deny);
        if !is_granted {
            Verdict::NotGranted
        } else if !self.actor.limits.iter().all(is_within) {
            Verdict::BeyondCredential
        } else if is_stated(Deny) {
            Verdict::ExplicitlyDenied
        } else {
            Verdict::Granted
        }
    }

    fn rights(&self) -> Option<Rights> {
        self.identity()?.rights
    }

    fn is_in_bucket_policy(&self, question: Question<'_>, effect: Effect) -> bool {
        let policy = question.place.and_then(|it| self.ledger.bucket_policies.get(it.bucket));
        // No policy locks an administrator out.
        let is_exempt = question.aws.ends_with("BucketPolicy")
            && self.rights() == Some(Rights::On("*", Permission::All));
        let Some(policy) = policy.filter(|_| !is_exempt) else { return false };
        policy.value.iter().any(|(principal, statement)| {
            statement.effect == effect
                && principal.is_none_or(|id| self.is_named(id, policy.at, effect))
                && statement.covers(question.aws, question.path)
        })
    }

    fn has_right(&self, Question { aws, place, .. }: Question<'_>) -> bool {
        let needed = match place {
            _ if aws.ends_with("Acl") => Permission::All,
            _ if aws.starts_with("s3:Get") || aws.starts_with("s3:List") => Permission::Read,
            Some(Place { key: Some(_), .. }) => Permission::Write,
            _ => Permission::All,
        };
        match self.rights() {
            None => false,
            Some(Rights::OwnBuckets) => aws == "s3:CreateBucket",
            Some(Rights::On(bucket, held)) => {
                held >= needed && matches(bucket, place.map_or("", |it| it.bucket))
            }
        }
    }

    fn owns(&self, action: &str, place: Place) -> bool {
        let Some(Some(writer @ Incarnation { id: Id::User(_), .. })) =
            self.ledger.writers.get(&place)
        else {
            return false;
        };
        if !self.is_named(writer.id, writer.created, Allow) {
            return false;
        }
        if place.key.is_none() {
            return self.rights() == Some(Rights::OwnBuckets) && action.starts_with("s3:");
        }
        let has_allow = self.policies(Allow).any(|it| it.dialect == Dialect::Aws && it.has(Allow));
        place.bucket == WRITERS_BUCKET
            && (has_allow || self.rights().is_some())
            && (is_read_by_acl(action) || action.ends_with("ObjectAcl"))
    }

    fn is_in_acl(&self, action: &str, place: Place) -> bool {
        self.ledger.acls.get(&place).is_some_and(|acl| match acl.value {
            Acl::Private => false,
            Acl::Public => is_read_by_acl(action),
            Acl::Reader(id) => is_read_by_acl(action) && self.is_named(id, acl.at, Allow),
        })
    }

    /// Whether a role's trust policy has a statement with this effect that passes the test.
    fn trusts(&self, role: Name, effect: Effect, test: impl Fn(Trusted, Time) -> bool) -> bool {
        let trust = self.ledger.identities.get(&Id::Role(role)).map(|it| &it.trust);
        trust.is_some_and(|trust| {
            trust.value.iter().any(|it| it.0 == effect && test(it.1, trust.at))
        })
    }

    fn assume(&self, role: Name) -> Verdict {
        let names = |effect| {
            self.trusts(
                role,
                effect,
                |it, at| matches!(it, Trusted::User(id) if self.is_named(id, at, effect)),
            )
        };
        let has_account =
            |effect| self.trusts(role, effect, |it, _| matches!(it, Trusted::Account));
        if !names(Allow) && !has_account(Allow) {
            return Verdict::NotGranted;
        }
        let question =
            Question { aws: "sts:AssumeRole", minio: "sts:AssumeRole", place: None, path: "" };
        match self.decide(question, names(Allow)) {
            Verdict::Granted if names(Deny) || has_account(Deny) => Verdict::ExplicitlyDenied,
            verdict => verdict,
        }
    }

    fn sign_in(&self, role: Name, token: Token) -> Verdict {
        let names = |effect| {
            self.trusts(role, effect, |trusted, at| {
                let Trusted::Token { claim, person, .. } = trusted else { return false };
                let is_attested = claim != "email" || token.is_email_verified;
                person == token.person && is_attested && self.is_bound(PROVIDER, at, effect)
            })
        };
        match (self.ledger.identities.contains_key(&PROVIDER) && names(Allow), names(Deny)) {
            (false, _) => Verdict::NotGranted,
            (true, true) => Verdict::ExplicitlyDenied,
            (true, false) => Verdict::Granted,
        }
    }
}

fn is_read_by_acl(action: &str) -> bool {
    action.starts_with("s3:ListBucket")
        || ["s3:GetObject", "s3:GetObjectAttributes"].contains(&action)
}
