//! Compares the identities of a backup with the cluster's, so that a restore grants nothing to one
//! that was deleted since, or to its namesake.
//!
//! Principal generations alone do not suffice, because keys that are their own users, and users from
//! before feature level 5, all have the same one.

use std::collections::HashMap;

use dulse_s3_store::{
    auth::{identities::find_user, policy::document::Policy},
    error::Result,
    metadata::{
        access::{acl::Acl, bucket_policies::PolicyRow, generations::PrincipalBindings},
        dialect,
        rows::ObjectMetadata,
        store::Store,
    },
};
use dulse_shared::shell::ShellCommand;
use parking_lot::Mutex;

use super::attempts::in_backup;
use crate::import::failure::{ImportFailure, ImportResult};

pub(super) struct Principals<'a> {
    backup: &'a Store,
    cluster: &'a Store,
    /// Whether each name that was asked about is unchanged.
    known: Mutex<HashMap<String, bool>>,
}

/// What a name stands for in one catalog.
#[derive(PartialEq, Eq)]
struct Holder {
    /// The id and the principal generation of the identity with the name, if there is one.
    identity: Option<(u64, u64)>,
    /// The name's principal generation, which each deletion advances.
    bindings: PrincipalBindings,
}

impl Holder {
    async fn of(store: &Store, name: &str) -> Result<Self> {
        let identity = find_user(store, name).await?.map(|user| (user.id, user.generation));
        let bindings = PrincipalBindings::read(store.catalog(), vec![name]).await?;
        Ok(Self { identity, bindings })
    }
}

impl<'a> Principals<'a> {
    pub(super) fn new(backup: &'a Store, cluster: &'a Store) -> Self {
        Self { backup, cluster, known: Mutex::default() }
    }

    /// Whether a name stands for the same identity as in the backup.
    pub(super) async fn is_unchanged(&self, name: &str) -> ImportResult<bool> {
        let known = self.known.lock().get(name).copied();
        if let Some(is_unchanged) = known {
            return Ok(is_unchanged);
        }
        let then = Holder::of(self.backup, name).await.map_err(in_backup)?;
        let is_unchanged = then == Holder::of(self.cluster, name).await?;
        self.known.lock().insert(name.to_owned(), is_unchanged);
        Ok(is_unchanged)
    }

    /// Returns an ACL without its grants to deleted identities.
    pub(super) async fn surviving_acl(&self, acl: &Acl) -> ImportResult<Acl> {
        let Acl::Grants(grants) = acl else { return Ok(acl.clone()) };
        let mut kept = Vec::new();
        for (grantee, permission) in grants {
            if let Some((name, _)) = grantee.user()
                && !self.is_unchanged(name).await?
            {
                continue;
            }
            kept.push((grantee.clone(), *permission));
        }
        Ok(Acl::Grants(kept))
    }

    /// Returns a version's metadata without the grants and the ownership of deleted identities.
    pub(super) async fn surviving(
        &self,
        metadata: &ObjectMetadata,
    ) -> ImportResult<ObjectMetadata> {
        let acl = self.surviving_acl(&metadata.acl).await?;
        let owner = match &metadata.owner {
            Some((name, _)) if !self.is_unchanged(name).await? => None,
            owner => owner.clone(),
        };
        Ok(ObjectMetadata { acl, owner, ..metadata.clone() })
    }

    /// Fails if a bucket's policy would mean something else now than in the backup. The policy is
    /// never left out instead, because it may deny what an ACL grants.
    pub(super) async fn check_policy(&self, bucket: &str, row: &PolicyRow) -> ImportResult<()> {
        let refuse = |cause: String| {
            ImportFailure::Refused(format!(
                "cannot restore the policy of bucket {bucket}, because {cause}: pass `{}` for a \
                 private bucket, and then set its policy",
                ShellCommand::only_option("--to", bucket)
            ))
        };
        let dialect = dialect::read(self.backup).await.map_err(in_backup)?;
        if dialect != dialect::read(self.cluster).await? {
            return Err(refuse("the store's dialect has changed".to_owned()));
        }
        let policy = Policy::for_bucket_in(&row.text, bucket, dialect).map_err(refuse)?;
        for name in policy.principals() {
            let then = Holder::of(self.backup, name).await.map_err(in_backup)?;
            let now = Holder::of(self.cluster, name).await?;
            let is_mistaken = |(_, generation)| !row.bindings.is_successor(name, generation);
            if then.identity.is_some() && then != now && now.identity.is_some_and(is_mistaken) {
                return Err(refuse(format!("the name {name:?} now belongs to another identity")));
            }
        }
        Ok(())
    }
}
