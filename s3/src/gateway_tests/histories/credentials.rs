//! Issues and revokes credentials, and records what each descends from. One that has ended is still probed.

use std::time::Duration;

use dulse_s3_store::metadata::access::access_keys::{Keys, delete_access_key};
use serde_json::{Value, json};

use super::{
    history::History,
    interfaces::{Reply, accepted},
    ledger::Incarnation,
    policies::Policy,
    probes::Probe,
    steps::{ActorId, Id, Interface, Issue, Name, PROVIDER},
};
use crate::{
    access_admin::KeyInfo,
    declaration::{Declaration, DeclaredUser},
    gateway_tests::memory_gateway::{Caller, caller},
};

pub(super) const ANONYMOUS: ActorId = 0;
/// Longer than any history.
const GRACE: Duration = Duration::from_secs(86_400);

#[derive(Clone, Default)]
pub(super) struct Actor {
    pub(super) caller: Caller,
    /// The user or the role whose permissions it has.
    pub(super) principal: Option<Incarnation>,
    /// The user or the provider through which it assumed its role.
    pub(super) origin: Option<Incarnation>,
    /// The root key with which it ends.
    pub(super) root_key: Option<Name>,
    /// The stored key with which it ends.
    pub(super) key: Option<ActorId>,
    /// The credential that it must not exceed.
    pub(super) source: Option<ActorId>,
    /// The policies of its key and its session.
    pub(super) limits: Vec<Policy>,
    /// The group that its token was mapped to.
    pub(super) group: Option<Incarnation>,
}

impl Actor {
    pub(super) fn is_root(&self) -> bool {
        self.root_key.is_some() && self.principal.is_none()
    }

    pub(super) fn is_permanent(&self) -> bool {
        self.caller.as_ref().is_some_and(|it| it.session_token().is_none())
    }

    fn access_key(&self) -> &str {
        self.caller.as_ref().unwrap().access_key_id()
    }

    fn holder(&self) -> Name {
        self.principal.map(|it| it.id.name()).or(self.root_key).unwrap()
    }
}

fn caller_of(key: KeyInfo) -> Caller {
    caller(&key.access_key, &key.secret_key.unwrap(), None)
}

impl History {
    pub(super) fn new_secret(&self) -> String {
        format!("password-{}", self.now)
    }

    pub(super) fn add_actor(&mut self, mut actor: Actor) -> ActorId {
        let id = self.actors.len();
        if actor.is_permanent() {
            actor.key = Some(id);
            self.ledger.keys.insert(id);
        }
        self.note(format!("actor {id} is {}'s", actor.holder()));
        self.actors.push(actor);
        id
    }

    pub(super) async fn issue(&mut self, issue: Issue) -> Reply<ActorId> {
        let actor = match issue {
            Issue::UserKey(user, interface) => Actor {
                caller: self.create_key(user.name(), interface).await?,
                principal: self.ledger.incarnation(user),
                ..Actor::default()
            },
            Issue::ServiceAccount(of, policy) => {
                let parent = &self.actors[of];
                let caller = self.create_account(parent.holder(), policy.as_ref()).await?;
                let source = parent.limits.is_empty().then_some(of);
                Actor { caller, source, limits: Vec::from_iter(policy), ..parent.clone() }
            }
            Issue::SecondKey(of, interface) => {
                self.derived(of, self.create_key(self.actors[of].access_key(), interface).await?)
            }
            Issue::Rotation { of, has_grace } => {
                let grace = if has_grace { GRACE } else { Duration::ZERO };
                let key =
                    self.cluster.admin.rotate_key(self.actors[of].access_key(), grace, None).await;
                let key = key.map_err(|problem| problem.message)?;
                self.ledger.keys.retain(|key| has_grace || *key != of);
                self.derived(of, caller_of(key))
            }
            Issue::Session(of, policy) => {
                let text = policy.as_ref().map(Policy::text);
                let parameters = Vec::from_iter(text.as_deref().map(|it| ("Policy", it)));
                let answer =
                    self.cluster.call(&self.actors[of].caller, "AssumeRole", &parameters).await;
                let mut session = self.derived(of, accepted(answer)?.session());
                session.limits.extend(policy);
                session
            }
            Issue::RoleSession(of, role, spelling) => {
                let session = self.assume(of, role, Probe::Assume(role, spelling)).await?;
                let Actor { principal: origin, root_key, key, .. } = self.actors[of];
                Actor { origin, root_key, key, ..session }
            }
            Issue::SignIn(role, token) => {
                let session = self.assume(ANONYMOUS, role, Probe::SignIn(role, token)).await?;
                let mapping = &self.ledger.identities[&Id::Role(role)].mapping;
                let group =
                    token.group.and_then(|it| self.ledger.incarnation(Id::Group(mapping.get(it)?)));
                Actor { origin: self.ledger.incarnation(PROVIDER), group, ..session }
            }
        };
        Ok(self.add_actor(actor))
    }

    fn derived(&self, source: ActorId, caller: Caller) -> Actor {
        Actor { caller, source: Some(source), ..self.actors[source].clone() }
    }

    async fn assume(&mut self, actor: ActorId, role: Name, probe: Probe) -> Reply<Actor> {
        let reply = accepted(self.send(actor, probe).await);
        self.check_bound(actor, probe, reply.is_ok());
        let principal = self.ledger.incarnation(Id::Role(role));
        Ok(Actor { caller: reply?.session(), principal, ..Actor::default() })
    }

    async fn create_key(&self, user: &str, interface: Interface) -> Reply<Caller> {
        let cluster = &self.cluster;
        match interface {
            Interface::Iam => {
                let key = accepted(
                    cluster.call(&cluster.root, "CreateAccessKey", &[("UserName", user)]).await,
                )?;
                Ok(caller(key.element("AccessKeyId"), key.element("SecretAccessKey"), None))
            }
            Interface::Mc => self.create_account(user, None).await,
            Interface::Command => cluster
                .admin
                .create_user_key(user, None)
                .await
                .map(caller_of)
                .map_err(|it| it.message),
            Interface::Apply => {
                let keys = self.new_keys();
                let user = DeclaredUser {
                    name: user.to_owned(),
                    key: Some(keys.clone()),
                    ..DeclaredUser::default()
                };
                self.apply(Declaration { users: vec![user], ..Declaration::default() }).await?;
                Ok(caller(&keys.access_key, &keys.secret_key, None))
            }
        }
    }

    pub(super) async fn create_account(
        &self,
        user: &str,
        policy: Option<&Policy>,
    ) -> Reply<Caller> {
        let Keys { access_key, secret_key } = self.new_keys();
        let policy = policy.map(Policy::json);
        let body = json!({"targetUser": user, "accessKey": access_key, "secretKey": secret_key, "policy": policy});
        self.mc("PUT add-service-account", &body).await?;
        Ok(caller(&access_key, &secret_key, None))
    }

    fn new_keys(&self) -> Keys {
        Keys { access_key: format!("key-{}", self.now), secret_key: self.new_secret() }
    }

    pub(super) async fn revoke(&mut self, id: ActorId, interface: Interface) -> Reply {
        let cluster = &self.cluster;
        let actor = &self.actors[id];
        let key = actor.access_key();
        match interface {
            Interface::Iam => {
                let parameters =
                    [("UserName", actor.holder()), ("AccessKeyId", key), ("Status", "Inactive")];
                accepted(cluster.call(&cluster.root, "UpdateAccessKey", &parameters).await)?;
            }
            Interface::Mc => {
                self.mc(&format!("DELETE delete-service-account?accessKey={key}"), &Value::Null)
                    .await?
            }
            Interface::Command | Interface::Apply => {
                delete_access_key(&*cluster.catalog, &Default::default(), key)
                    .await
                    .map_err(|it| it.message)?;
            }
        }
        self.ledger.keys.remove(&id);
        Ok(())
    }
}
