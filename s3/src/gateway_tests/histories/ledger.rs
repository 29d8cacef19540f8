//! What a history has granted: the changes that the gateway accepted. It never reads the catalog.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    policies::{self, BucketPolicy, Effect, Policy, TrustPolicy},
    steps::{Acl, ActorId, Change, Id, Name, Place, ROOT_KEYS, Rights},
};

/// The number of a step. It never repeats, even after a restore.
pub(super) type Time = usize;

/// A value that names principals, which are those of the time when it was stored.
#[derive(Clone, Default)]
pub(super) struct Stored<T> {
    pub(super) value: T,
    pub(super) at: Time,
}

/// One of the identities that have had a name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Incarnation {
    pub(super) id: Id,
    pub(super) created: Time,
}

/// Of any kind.
#[derive(Clone, Default)]
pub(super) struct Identity {
    pub(super) created: Time,
    pub(super) is_disabled: bool,
    pub(super) rights: Option<Rights>,
    pub(super) inline: BTreeMap<Name, Policy>,
    pub(super) attached: BTreeSet<Name>,
    pub(super) groups: BTreeSet<Name>,
    pub(super) trust: Stored<TrustPolicy>,
    /// From the provider's groups to ours.
    pub(super) mapping: BTreeMap<Name, Name>,
    pub(super) document: Option<Policy>,
    /// MinIO's name for a policy that the import renamed.
    pub(super) former_name: Option<Name>,
}

#[derive(Clone, Default)]
pub(super) struct Ledger {
    pub(super) root_key: Name,
    pub(super) identities: BTreeMap<Id, Identity>,
    /// The last deletion of each name.
    pub(super) deleted: BTreeMap<Id, Time>,
    /// The stored access keys that were not revoked.
    pub(super) keys: BTreeSet<ActorId>,
    pub(super) bucket_policies: BTreeMap<Name, Stored<BucketPolicy>>,
    pub(super) acls: BTreeMap<Place, Stored<Acl>>,
    /// The last writer, or None for the root key and anonymous clients.
    pub(super) writers: BTreeMap<Place, Option<Incarnation>>,
}

impl Ledger {
    pub(super) fn new() -> Self {
        let mut ledger = Self { root_key: ROOT_KEYS[0], ..Self::default() };
        for (name, policy) in policies::built_in() {
            ledger.record(Id::Policy(name), &Change::Document(policy), 0);
        }
        ledger
    }

    pub(super) fn incarnation(&self, id: Id) -> Option<Incarnation> {
        self.identities.get(&id).map(|it| Incarnation { id, created: it.created })
    }

    pub(super) fn ensure(&mut self, id: Id, now: Time) -> &mut Identity {
        self.identities.entry(id).or_insert(Identity { created: now, ..Identity::default() })
    }

    pub(super) fn record(&mut self, id: Id, change: &Change, now: Time) {
        let identity = self.ensure(id, now);
        match change.clone() {
            Change::Create(rights) => identity.rights = rights,
            Change::Trust(value) => identity.trust = Stored { value, at: now },
            Change::Document(policy) => identity.document = Some(policy),
            Change::Inline(name, Some(policy)) => _ = identity.inline.insert(name, policy),
            Change::Inline(name, None) => _ = identity.inline.remove(name),
            Change::Attached(policy, true) => _ = identity.attached.insert(policy),
            Change::Attached(policy, false) => _ = identity.attached.remove(policy),
            Change::Member(group, true) => _ = identity.groups.insert(group),
            Change::Member(group, false) => _ = identity.groups.remove(group),
            Change::Disabled(is_disabled) => identity.is_disabled = is_disabled,
            Change::MapGroup { theirs, ours } => _ = identity.mapping.insert(theirs, ours),
            Change::Delete => {
                self.identities.remove(&id);
                self.deleted.insert(id, now);
                for other in self.identities.values_mut() {
                    other.groups.retain(|name| Id::Group(name) != id);
                    other.attached.retain(|name| Id::Policy(name) != id);
                }
            }
        }
    }

    pub(super) fn managed(&self, name: Name) -> Option<&Policy> {
        self.identities.get(&Id::Policy(name))?.document.as_ref()
    }

    /// Without those of its groups.
    pub(super) fn policies_of<'a>(
        &'a self,
        identity: &'a Identity,
    ) -> impl Iterator<Item = &'a Policy> {
        identity.inline.values().chain(identity.attached.iter().filter_map(|it| self.managed(it)))
    }

    /// Whether a change adds no Allow and removes no Deny.
    pub(super) fn only_restricts(&self, id: Id, change: &Change) -> bool {
        let Some(identity) = self.identities.get(&id) else { return false };
        let lacks = |policy: Option<&Policy>, effect| policy.is_none_or(|it| !it.has(effect));
        let group_lacks = |name, effect| {
            self.policies_of(&self.identities[&Id::Group(name)]).all(|it| !it.has(effect))
        };
        let widening = |is_added: bool| if is_added { Effect::Allow } else { Effect::Deny };
        match (id, change) {
            (_, Change::Inline(name, new)) => {
                lacks(identity.inline.get(name), Effect::Deny) && lacks(new.as_ref(), Effect::Allow)
            }
            (_, Change::Document(new)) => {
                lacks(identity.document.as_ref(), Effect::Deny) && !new.has(Effect::Allow)
            }
            (_, Change::Attached(name, is_added)) => lacks(self.managed(name), widening(*is_added)),
            (_, Change::Member(name, is_added)) => group_lacks(*name, widening(*is_added)),
            (Id::Group(name), Change::Delete) => group_lacks(name, Effect::Deny),
            (_, Change::Delete | Change::Disabled(true)) => true,
            _ => false,
        }
    }
}
