//! Loads a user or a role with all the policies that apply to it.
//!
//! All rows come from one read, so a mixture of two catalog states cannot grant what neither state
//! does. A policy that is missing or cannot be parsed is an error, because it might contain a Deny.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    built_in_policies, group_mapping,
    policy::{arn::principal_name, document::Policy},
    policy_claim::SelectedPolicies,
    principals::{HeldPolicy, User},
};
use crate::{
    error::{Error, Result},
    metadata::{
        access::identity::{Dialect, Entity, IdentityKind, MAX_NAME_BYTES, ManagedPolicy},
        codec::{self, RowValue},
        store::Store,
    },
};

/// The maximum number of catalog reads for one principal. Three suffice, unless the rows change in
/// between.
const MAX_READS: usize = 10;

/// The groups that a session has joined, each with the id that it had when the session was issued.
pub type Memberships = BTreeMap<String, u64>;

/// The groups and managed policies that a session got from its identity token, in addition to its
/// role's policies.
#[derive(Default)]
pub(crate) struct SessionGrants {
    pub(crate) groups: Memberships,
    pub(crate) policies: SelectedPolicies,
}

/// Loads a user or a role with its policies. Returns `None` if it does not exist, or if a policy in
/// `acquired` was deleted.
pub(crate) async fn load(
    store: &Store,
    kind: IdentityKind,
    name: &str,
    acquired: &SessionGrants,
) -> Result<Option<User>> {
    if name.len() > MAX_NAME_BYTES {
        return Ok(None);
    }
    let mut keys = vec![kind.key(name)];
    for _ in 0..MAX_READS {
        let rows =
            store.catalog().get(&keys).await?.into_iter().map(|row| row.map(|row| row.value));
        let mut snapshot =
            Snapshot { rows: keys.iter().cloned().zip(rows).collect(), unread: BTreeSet::new() };
        let user = snapshot.flatten(kind, name, acquired)?;
        if snapshot.unread.is_empty() {
            return user.map(Flattened::parse).transpose();
        }
        keys.extend(snapshot.unread);
    }
    Err(Error::Contention)
}

struct Snapshot {
    rows: BTreeMap<String, Option<std::sync::Arc<str>>>,
    /// The row keys that were needed but were not part of this read.
    unread: BTreeSet<String>,
}

/// A user with all its policies collected, but not yet parsed.
struct Flattened {
    user: User,
    /// Each policy's label, text and dialect, and whether it may grant access.
    documents: Vec<(String, String, Dialect, bool)>,
}

impl Snapshot {
    fn get<T: RowValue>(&mut self, key: String) -> Result<Option<T>> {
        match self.rows.get(&key) {
            Some(row) => row.as_ref().map(|text| codec::decode(&key, text)).transpose(),
            None => {
                self.unread.insert(key);
                Ok(None)
            }
        }
    }

    /// Like `get`, for a row that another row refers to: its absence means that the catalog is
    /// corrupt.
    fn referenced<T: RowValue>(&mut self, kind: IdentityKind, name: &str) -> Result<Option<T>> {
        match self.rows.get(&kind.key(name)) {
            Some(None) => {
                Err(Error::Corrupt(format!("the {kind} {name} is in use, but does not exist")))
            }
            _ => self.get(kind.key(name)),
        }
    }

    /// Whether all these policies still exist with the same ids. It looks up every one, even after
    /// a miss, so that one more read fetches them all.
    fn has_all(&mut self, policies: &SelectedPolicies) -> Result<bool> {
        let mut has_all = true;
        for (name, id) in policies {
            let row = match built_in_policies::find(name) {
                None => self.get::<ManagedPolicy>(IdentityKind::Policy.key(name))?,
                built_in => built_in,
            };
            has_all &= row.is_some_and(|row| row.id == *id);
        }
        Ok(has_all)
    }

    /// Collects the policies of a user or role and of its groups. The result is incomplete if
    /// `unread` is not empty afterwards.
    fn flatten(
        &mut self,
        kind: IdentityKind,
        name: &str,
        acquired: &SessionGrants,
    ) -> Result<Option<Flattened>> {
        let Some(own) = self.get::<Entity>(kind.key(name))? else { return Ok(None) };
        let mut groups = Vec::new();
        for group in &own.groups {
            groups.extend(
                self.referenced::<Entity>(IdentityKind::Group, group)?.map(|row| (group, row)),
            );
        }
        for (group, id) in &acquired.groups {
            let row = self.get::<Entity>(IdentityKind::Group.key(group))?;
            if let Some(mut row) = row.filter(|row| row.id == *id) {
                row.is_disabled |= !group_mapping::reaches(&own, group);
                groups.push((group, row));
            }
        }
        let mut documents = Vec::new();
        let mut attached = BTreeMap::<&str, bool>::new();
        let of_groups = groups.iter().map(|(name, row)| (Some(*name), row, !row.is_disabled));
        for (group, entity, may_grant) in [(None, &own, true)].into_iter().chain(of_groups) {
            for (policy, text) in &entity.policies {
                let label = match group {
                    Some(group) => format!("the policy {policy} of group {group}"),
                    None => format!("the {kind} policy {policy}"),
                };
                documents.push((label, text.clone(), Dialect::Aws, may_grant));
            }
            entity
                .attached
                .iter()
                .for_each(|policy| *attached.entry(policy).or_default() |= may_grant);
        }
        if !self.has_all(&acquired.policies)? {
            return Ok(None);
        }
        attached.extend(acquired.policies.keys().map(|policy| (&**policy, true)));
        for (policy, may_grant) in attached {
            let row = match built_in_policies::find(policy) {
                None => self.referenced::<ManagedPolicy>(IdentityKind::Policy, policy)?,
                built_in => built_in,
            };
            let label = format!("the managed policy {policy}");
            documents.extend(row.map(|row| (label, row.document, row.dialect, may_grant)));
        }
        let name = principal_name(kind, name);
        let Entity { id, generation, rights, is_disabled, .. } = own;
        Ok(Some(Flattened {
            user: User { name, id, generation, rights, is_disabled, ..User::default() },
            documents,
        }))
    }
}

impl Flattened {
    fn parse(mut self) -> Result<User> {
        for (label, text, dialect, may_grant) in self.documents {
            let policy = Policy::in_dialect(&text, dialect).map_err(|cause| {
                Error::Corrupt(format!("invalid policy of {}: {label}: {cause}", self.user.name))
            })?;
            self.user.policies.push(HeldPolicy { label, policy, may_grant });
        }
        Ok(self.user)
    }
}
