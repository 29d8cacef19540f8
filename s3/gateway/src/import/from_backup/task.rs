//! The state that the keys of one restore share.

use std::sync::Arc;

use dulse_s3_store::{
    data::storage::Storage,
    metadata::{
        access::acl::Acl,
        bucket::lifecycle::Rule,
        keys::ObjectPath,
        rows::{Object, ObjectMetadata},
        store::Store,
    },
};

use super::{
    principals::Principals,
    request::{Omission, Outcome, RestoreReport, RestoreRequest},
};
use crate::import::failure::ImportResult;

pub(super) struct Task<'a> {
    pub(super) request: &'a RestoreRequest,
    pub(super) report: &'a dyn RestoreReport,
    pub(super) backup: &'a Storage,
    /// The cluster, confined to the receiving bucket if that exists.
    pub(super) cluster: Arc<Storage>,
    /// Whether the receiving bucket exists. It does except in a dry run.
    pub(super) has_bucket: bool,
    /// The identities that ACLs may name. `None` if versions return without ACLs.
    pub(super) principals: Option<&'a Principals<'a>>,
    /// Whether versions keep their retention and legal holds.
    pub(super) takes_locks: bool,
    /// The lifecycle rules whose expired objects are skipped.
    pub(super) rules: Vec<Rule>,
}

impl Task<'_> {
    pub(super) fn store(&self) -> &Store {
        &self.cluster.store
    }

    pub(super) fn path<'a>(&'a self, key: &'a str) -> ObjectPath<'a> {
        ObjectPath { bucket: self.request.bucket(), key }
    }

    pub(super) fn backup_path<'a>(&'a self, key: &'a str) -> ObjectPath<'a> {
        ObjectPath { bucket: &self.request.target.bucket, key }
    }

    /// The metadata with which a version returns: with its ACL and owner if the bucket takes those.
    pub(super) async fn metadata_of(&self, saved: &Object) -> ImportResult<ObjectMetadata> {
        match self.principals {
            Some(principals) => principals.surviving(&saved.metadata).await,
            None => Ok(self.private(saved)),
        }
    }

    /// A version's metadata without its ACL and owner, and without locks that do not return.
    pub(super) fn private(&self, saved: &Object) -> ObjectMetadata {
        let mut metadata =
            ObjectMetadata { acl: Acl::Private, owner: None, ..saved.metadata.clone() };
        if !self.takes_locks {
            metadata.retention = None;
            metadata.has_legal_hold = false;
        }
        metadata
    }

    /// Counts a version that has returned without some grants of its ACL.
    pub(super) fn count_dropped_acl(&self, saved: &Object, restored: &ObjectMetadata) {
        // A private copy is meant to have none.
        if self.request.destination.is_none()
            && saved.metadata.acl != Acl::Private
            && saved.metadata.acl != restored.acl
        {
            self.report.omitted(Omission::Acl);
        }
    }

    pub(super) fn record(&self, key: &str, version_id: Option<&str>, outcome: Outcome) {
        self.report.object(self.request.bucket(), key, version_id, outcome);
    }
}
