//! Draws steps and probes. It looks at the ledger so that most steps are valid, and follows no script.

use dulse_s3_gateway::api::routes;
use dulse_s3_store::metadata::access::permissions::Permission;
use rand::{
    RngExt,
    rngs::StdRng,
    seq::{IndexedRandom, IteratorRandom},
};

use super::{
    bound::{self, Verdict},
    credentials::{ANONYMOUS, Actor},
    ledger::Ledger,
    minio::{Account, Holder, Minio},
    policies::{self, Dialect, Effect, Policy, Statement, TrustPolicy, Trusted},
    probes::Probe,
    steps::{
        Acl, ActorId, BUCKETS, Change, GROUPS, INTERFACES, Id, Interface, Issue, LATE_BUCKET, Name,
        OBJECTS, POLICIES, PROVIDER, Place, ROLES, Rights, Spelling, Step, Token, USERS,
    },
};
use crate::accounts::OPERATIONS;

/// Candidates that are drawn in search of a probe with a certain verdict.
const ATTEMPTS: usize = 8;

const COMMON_ACTIONS: &[Name] = &["s3:*", "s3:GetObject", "s3:PutObject", "s3:ListBucket"];
const S3_ACTIONS: &[Name] = &[
    "s3:Get*",
    "s3:Put*",
    "s3:List*",
    "s3:Delete*",
    "s3:CreateBucket",
    "s3:DeleteObject",
    "s3:GetBucketLocation",
    "s3:GetBucketPolicy",
    "s3:GetObjectVersion",
    "s3:ListAllMyBuckets",
    "s3:ListBucketVersions",
    "s3:PutBucketPolicy",
    "s3:PutObjectTagging",
];
const IAM_ACTIONS: &[Name] = &[
    "*",
    "iam:*",
    "iam:Get*",
    "iam:Create*",
    "iam:ListUsers",
    "iam:ListGroups",
    "iam:GetUser",
    "iam:AddUserToGroup",
    "iam:AttachUserPolicy",
    "sts:AssumeRole",
];
/// By what an operator wants to allow or deny.
const ADMIN_ACTIONS: &[&[Name]] = &[
    &["admin:*"],
    &["admin:ListUsers", "admin:GetUser"],
    &["admin:CreateUser", "admin:DeleteUser"],
    &["admin:AddUserToGroup", "admin:RemoveUserFromGroup"],
    &["admin:CreatePolicy", "admin:AttachUserOrGroupPolicy", "admin:UpdatePolicyAssociation"],
    &["admin:CreateServiceAccount", "admin:UpdateServiceAccount"],
];
const RIGHTS: &[Rights] = &[
    Rights::OwnBuckets,
    Rights::On(BUCKETS[0], Permission::Read),
    Rights::On(BUCKETS[1], Permission::Write),
    Rights::On("*", Permission::All),
];

pub(super) struct Generator<'a> {
    pub(super) random: &'a mut StdRng,
    pub(super) ledger: &'a Ledger,
    pub(super) actors: &'a [Actor],
}

impl Generator<'_> {
    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(self.random).unwrap()
    }

    fn percent(&mut self) -> u32 {
        self.random.random_range(0..100)
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.percent() < percent
    }

    fn up_to<T, C: FromIterator<T>>(&mut self, most: usize, draw: impl Fn(&mut Self) -> T) -> C {
        (0..self.random.random_range(1..=most)).map(|_| draw(self)).collect()
    }

    /// Mostly the first, so that a short history returns to one identity often.
    fn name(&mut self, names: [Name; 2]) -> Name {
        names[usize::from(self.chance(25))]
    }

    fn existing(&mut self, kind: fn(Name) -> Id) -> Option<Name> {
        let ids = self.ledger.identities.keys().filter(|id| kind(id.name()) == **id);
        ids.choose(self.random).map(|id| id.name())
    }

    fn live_actor(&mut self, test: impl Fn(&Actor) -> bool) -> Option<ActorId> {
        let fits = |actor| test(actor) && bound::is_live(self.ledger, actor);
        (0..self.actors.len()).filter(|id| fits(&self.actors[*id])).choose(self.random)
    }

    pub(super) fn first_step(&mut self) -> Step {
        if self.chance(35) { Step::Import(self.minio()) } else { self.step(false) }
    }

    pub(super) fn step(&mut self, has_backup: bool) -> Step {
        loop {
            if let Some(step) = self.missing_key().or_else(|| self.try_step(has_backup)) {
                return step;
            }
        }
    }

    /// A user without a key could not be probed.
    fn missing_key(&mut self) -> Option<Step> {
        let user = self.ledger.incarnation(Id::User(self.one_of(&USERS)))?;
        let has_key = self.ledger.keys.iter().any(|key| self.actors[*key].principal == Some(user));
        (!has_key).then(|| Step::Issue(Issue::UserKey(user.id, self.one_of(&INTERFACES))))
    }

    fn try_step(&mut self, has_backup: bool) -> Option<Step> {
        Some(match self.percent() {
            0..54 => {
                let id = self.subject();
                Step::Change(id, self.change(id)?)
            }
            54..76 => Step::Issue(self.issue()?),
            76..78 => Step::Revoke(self.stored_key()?, self.one_of(&INTERFACES[..3])),
            78..83 => self.bucket_policy(),
            83..92 => self.write()?,
            92..95 => Step::PutAcl(self.live_actor(|_| true)?, self.place(), self.acl()),
            95..98 if has_backup => Step::Restore,
            95..98 => Step::Backup,
            98 => Step::ReplaceRootKey,
            _ => Step::Import(self.minio()),
        })
    }

    fn subject(&mut self) -> Id {
        match self.percent() {
            0..40 => Id::User(self.name(USERS)),
            40..55 => Id::Group(self.name(GROUPS)),
            55..80 => Id::Role(self.name(ROLES)),
            80..87 => Id::Policy(self.name(POLICIES)),
            _ => PROVIDER,
        }
    }

    fn change(&mut self, id: Id) -> Option<Change> {
        let Some(identity) = self.ledger.identities.get(&id) else {
            return Some(match id {
                Id::Role(_) => Change::Trust(self.trust()),
                Id::Policy(name) => self.document(name),
                Id::User(_) if self.chance(30) => Change::Create(Some(self.one_of(RIGHTS))),
                _ => Change::Create(None),
            });
        };
        Some(match (id, self.percent()) {
            (_, 0..15) => Change::Delete,
            (Id::Provider(_), _) => return None,
            (Id::Policy(name), _) => self.document(name),
            (_, 15..40) => {
                Change::Inline(self.one_of(&["first", "second"]), Some(self.policy(Dialect::Aws)))
            }
            (_, 40..50) => Change::Inline(identity.inline.keys().choose(self.random)?, None),
            (_, 50..63) => Change::Attached(self.existing(Id::Policy)?, true),
            (_, 63..76) => Change::Attached(identity.attached.iter().choose(self.random)?, false),
            (Id::Role(_), 76..85) => Change::Trust(self.trust()),
            (Id::Role(_), _) => {
                Change::MapGroup { theirs: self.name(GROUPS), ours: self.existing(Id::Group)? }
            }
            _ if identity.is_disabled => Change::Disabled(false),
            (_, 76..82) => Change::Disabled(true),
            (Id::Group(_), _) => return None,
            (Id::User(_), _) => {
                let group = self.existing(Id::Group)?;
                Change::Member(group, !identity.groups.contains(group))
            }
        })
    }

    /// A managed policy keeps its dialect.
    fn document(&mut self, name: Name) -> Change {
        let dialect = self.one_of(&[Dialect::Aws, Dialect::Minio]);
        Change::Document(self.policy(self.ledger.managed(name).map_or(dialect, |it| it.dialect)))
    }

    fn stored_key(&mut self) -> Option<ActorId> {
        self.live_actor(|it| it.is_permanent() && it.key.is_some())
    }

    fn issue(&mut self) -> Option<Issue> {
        let of = self.live_actor(Actor::is_permanent)?;
        Some(match self.percent() {
            0..10 => Issue::ServiceAccount(of, self.limit(Dialect::Minio)),
            10..18 => Issue::SecondKey(self.stored_key()?, self.one_of(&INTERFACES)),
            18..26 => Issue::Rotation { of: self.stored_key()?, has_grace: self.chance(50) },
            26..38 => Issue::Session(of, self.limit(Dialect::Aws)),
            _ => {
                let found = self
                    .granted(|it| Some((it.live_actor(Actor::is_permanent)?, it.role_probe()?)));
                match found? {
                    (of, Probe::Assume(role, spelling)) => Issue::RoleSession(of, role, spelling),
                    (_, Probe::SignIn(role, token)) => Issue::SignIn(role, token),
                    _ => return None,
                }
            }
        })
    }

    fn write(&mut self) -> Option<Step> {
        let late = Place::bucket(LATE_BUCKET);
        let place = if !self.ledger.writers.contains_key(&late) && self.chance(25) {
            late
        } else {
            self.object()
        };
        let (actor, _) = self.granted(|it| {
            Some((it.live_actor(|it| !it.is_root() || it.key.is_some())?, Probe::writing(place)))
        })?;
        Some(Step::Write(actor, place, self.acl()))
    }

    fn acl(&mut self) -> Acl {
        match self.percent() {
            0..50 => Acl::Private,
            50..75 => Acl::Public,
            _ => Acl::Reader(Id::User(self.name(USERS))),
        }
    }

    fn object(&mut self) -> Place {
        Place { bucket: self.one_of(&BUCKETS), key: Some(self.name(OBJECTS)) }
    }

    fn bucket(&mut self) -> Place {
        let late = Place::bucket(LATE_BUCKET);
        if self.ledger.writers.contains_key(&late) && self.chance(33) {
            late
        } else {
            Place::bucket(self.one_of(&BUCKETS))
        }
    }

    /// One that exists.
    pub(super) fn place(&mut self) -> Place {
        if self.chance(70) { self.object() } else { self.bucket() }
    }

    fn effect(&mut self) -> Effect {
        if self.chance(72) { Effect::Allow } else { Effect::Deny }
    }

    fn limit(&mut self, dialect: Dialect) -> Option<Policy> {
        self.chance(70).then(|| self.policy(dialect))
    }

    fn policy(&mut self, dialect: Dialect) -> Policy {
        Policy { dialect, statements: self.up_to(3, |it| it.statement(dialect)) }
    }

    fn statement(&mut self, dialect: Dialect) -> Statement {
        let effect = self.effect();
        let mut resource = "*".to_owned();
        let actions = match (dialect, self.chance(30)) {
            (Dialect::Aws, true) => self.up_to(2, |it| it.one_of(IAM_ACTIONS)),
            (Dialect::Minio, true) => self.one_of(ADMIN_ACTIONS).to_vec(),
            (_, false) => {
                if self.chance(50) {
                    // AWS's dialect refuses a Deny whose resource does not suit each of its actions.
                    let suffixes: &[Name] = match (dialect, effect) {
                        (Dialect::Aws, Effect::Deny) => &["*"],
                        _ => &["", "*", "/*", "/a/*"],
                    };
                    resource = [self.one_of(&BUCKETS), self.one_of(suffixes)].concat();
                }
                self.up_to(2, |it| {
                    let actions = it.one_of(&[COMMON_ACTIONS, S3_ACTIONS]);
                    it.one_of(actions)
                })
            }
        };
        Statement { effect, actions, resource }
    }

    /// It never denies the root key, which has to go on administering.
    fn bucket_policy(&mut self) -> Step {
        let bucket = self.one_of(&BUCKETS);
        let statement = |it: &mut Self| {
            let principal = match it.percent() {
                0..60 => Some(Id::User(it.name(USERS))),
                60..90 => Some(Id::Role(it.name(ROLES))),
                _ => None,
            };
            let effect = principal.map_or(Effect::Allow, |_| it.effect());
            let action = it.one_of(COMMON_ACTIONS);
            let suffix = match action {
                "s3:ListBucket" => "",
                "s3:*" => it.one_of(&["", "/*"]),
                _ => it.one_of(&["/*", "/a/*"]),
            };
            (
                principal,
                Statement { effect, actions: vec![action], resource: [bucket, suffix].concat() },
            )
        };
        let policy = if self.chance(85) { self.up_to(3, statement) } else { Vec::new() };
        Step::BucketPolicy(bucket, policy, self.one_of(&[Interface::Iam, Interface::Apply]))
    }

    fn trust(&mut self) -> TrustPolicy {
        let mut policy: TrustPolicy = self.up_to(3, |it| (Effect::Allow, it.trusted()));
        policy.extend(self.chance(35).then(|| (Effect::Deny, self.trusted())));
        policy
    }

    fn trusted(&mut self) -> Trusted {
        match self.percent() {
            0..20 => Trusted::Account,
            20..55 => Trusted::User(Id::User(self.name(USERS))),
            _ => Trusted::Token {
                prefix: if self.chance(15) { "jwt" } else { PROVIDER.name() },
                claim: self.name(["sub", "email"]),
                person: self.name(USERS),
            },
        }
    }

    fn minio(&mut self) -> Minio {
        let mut policies = std::collections::BTreeMap::from(policies::built_in());
        let edited = policies.keys().copied().choose(self.random).filter(|_| self.chance(50));
        for name in POLICIES.into_iter().chain(edited) {
            policies.insert(name, self.policy(Dialect::Minio));
        }
        let names: Vec<_> = policies.keys().copied().collect();
        let holder = |it: &mut Self, groups: &[Name]| Holder {
            is_enabled: it.chance(93),
            policies: it.up_to(2, |it| it.one_of(&names)),
            groups: groups.iter().copied().filter(|_| it.chance(30)).collect(),
        };
        let users = USERS.map(|name| (name, holder(self, &GROUPS))).into();
        let groups = GROUPS.map(|name| (name, holder(self, &[]))).into();
        let accounts = self.up_to(2, |it| {
            let parent = it.chance(60).then(|| it.name(USERS));
            (it.one_of(&["app", "cron"]), Account { parent, policy: it.limit(Dialect::Minio) })
        });
        Minio { policies, users, groups, accounts }
    }

    /// A probe by one of these actors, or by any. Most random probes are far from every grant, so this seeks
    /// each verdict equally often.
    pub(super) fn telling_probe(&mut self, actors: &[ActorId]) -> (ActorId, Probe) {
        use Verdict::{BeyondCredential, ExplicitlyDenied, Granted, GrantedToNamesake, NotGranted};
        let wanted = self.one_of(&[
            NotGranted,
            GrantedToNamesake,
            BeyondCredential,
            ExplicitlyDenied,
            Granted,
        ]);
        let found = self.search(wanted, |it| {
            let probe = it.probe();
            let actor = match (probe, actors) {
                (Probe::SignIn(..), _) => ANONYMOUS,
                (_, []) => it.random.random_range(0..it.actors.len()),
                _ => it.one_of(actors),
            };
            Some((actor, probe))
        });
        found.unwrap()
    }

    /// Mostly None if no candidate is granted: a refused step adds nothing to a history.
    fn granted(
        &mut self,
        draw: impl Fn(&mut Self) -> Option<(ActorId, Probe)>,
    ) -> Option<(ActorId, Probe)> {
        let (actor, probe) = self.search(Verdict::Granted, draw)?;
        let verdict = bound::verdict(self.ledger, &self.actors[actor], probe);
        (verdict == Verdict::Granted || self.chance(15)).then_some((actor, probe))
    }

    /// The first candidate with this verdict, or else the last.
    fn search(
        &mut self,
        wanted: Verdict,
        draw: impl Fn(&mut Self) -> Option<(ActorId, Probe)>,
    ) -> Option<(ActorId, Probe)> {
        for _ in 1..ATTEMPTS {
            let (actor, probe) = draw(self)?;
            if bound::verdict(self.ledger, &self.actors[actor], probe) == wanted {
                return Some((actor, probe));
            }
        }
        draw(self)
    }

    fn probe(&mut self) -> Probe {
        match self.percent() {
            0..10 => self.role_probe().unwrap_or_else(|| self.probe()),
            10..28 => Probe::reading(self.place()),
            28..58 => Probe::Iam(self.one_of(OPERATIONS).0),
            58..74 => Probe::S3(
                routes::ON_OBJECT.choose(self.random).unwrap().operation.name,
                self.object(),
            ),
            _ => match routes::ON_BUCKET
                .iter()
                .chain(routes::ON_SERVICE)
                .choose(self.random)
                .unwrap()
                .operation
                .name
            {
                name @ "DeleteObjects" => Probe::S3(name, self.object()),
                name @ "CreateBucket" => Probe::S3(name, Place::bucket("data-new")),
                name => Probe::S3(name, self.bucket()),
            },
        }
    }

    fn role_probe(&mut self) -> Option<Probe> {
        let role = self.existing(Id::Role)?;
        Some(match self.percent() {
            0..45 => Probe::Assume(role, Spelling::Exact),
            45..55 => Probe::Assume(role, self.one_of(&[Spelling::UpperCase, Spelling::WithPath])),
            _ => {
                let token = Token {
                    person: self.name(USERS),
                    is_email_verified: self.chance(75),
                    group: self.chance(70).then(|| self.name(GROUPS)),
                    is_distributed: self.chance(12),
                };
                Probe::SignIn(role, token)
            }
        })
    }
}
