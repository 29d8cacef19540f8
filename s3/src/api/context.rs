//! What handlers know about a request besides the fields that `s3s` has parsed.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{
    request::{head::Head, routes::Operation},
    response::additions::Additions,
};
use crate::{
    auth::principals::Principal,
    data::ingest::Payload,
    error::{Error, Result},
    gateway::Gateway,
    metadata::{keys::ObjectPath, store::Store, xml::Element},
};

pub(super) struct Context {
    pub(super) gateway: Gateway,
    /// Normalized and validated.
    pub(super) head: Head,
    pub(super) operation: &'static Operation,
    pub(super) principal: Principal,
    pub(super) is_tls: bool,
    /// The verified XML body.
    pub(super) document: Option<Element>,
    pub(super) payload: Mutex<Option<Payload>>,
    pub(super) additions: Arc<Additions>,
}

impl Context {
    pub(super) fn store(&self) -> &Store {
        self.gateway.store()
    }

    pub(super) fn path(&self) -> ObjectPath<'_> {
        ObjectPath { bucket: &self.head.bucket, key: &self.head.key }
    }

    pub(super) fn version_id(&self) -> Option<&str> {
        self.head.query.get("versionId")
    }

    /// A header that the operation lists as its own.
    pub(super) fn member(&self, name: &str) -> Option<&str> {
        self.head.header(name).filter(|_| self.operation.takes_header(name))
    }

    pub(super) fn take_payload(&self) -> Result<Payload> {
        self.payload.lock().take().ok_or_else(|| {
            Error::internal("internal error: the upload's body was already consumed")
        })
    }
}
