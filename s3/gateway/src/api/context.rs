//! What handlers know about a request.

use std::{
    collections::BTreeMap,
    str::FromStr,
    sync::{Arc, OnceLock},
};

use dulse_s3_store::{
    auth::{
        authorize::Resource, bucket_rules::BucketRules, policy::work::Work, principals::Principal,
    },
    error::{Error, Result},
    metadata::{
        events::entry::Requester, keys::ObjectPath, object::upload_rows::UploadRows, rows::Object,
        store::Store, xml::Element,
    },
};
use parking_lot::Mutex;

use super::{
    errors::{S3Result, s3_error},
    request::{
        head::Head,
        operation::{Access, Operation},
        origin::RequestOrigin,
    },
    response::additions::ExtraHeaders,
};
use crate::gateway::Gateway;

pub struct Context {
    /// The gateway. Once the request is authorized, its store is confined to the request's bucket.
    pub gateway: Gateway,
    /// The request's method, target and headers, normalized and validated.
    pub head: Head,
    pub operation: &'static Operation,
    pub principal: Principal,
    pub origin: RequestOrigin,
    /// Who sent the request, as event notifications report it. Moved into the confined store after
    /// authorization.
    pub(super) requester: Option<Box<Requester>>,
    pub(super) auth_state: AuthState,
    /// The verified XML body.
    pub document: Option<Element>,
    pub(super) additions: Arc<ExtraHeaders>,
}

/// The data that authorization read for a request. Empty for operations whose handlers authorize
/// them.
#[derive(Default)]
pub(super) struct AuthState {
    pub(super) rules: BucketRules,
    /// The catalog rows that an upload needs, if the request creates an object.
    pub(super) rows: Mutex<Option<Box<UploadRows>>>,
    /// The result of looking up the version, if the operation is on a version's metadata.
    pub(super) version: Option<Box<Result<Object>>>,
    /// The headers stored by CreateMultipartUpload, if the request continues a multipart upload and
    /// a policy could test them.
    pub(super) upload_headers: BTreeMap<String, String>,
    /// The tags that the request sets, parsed once for all authorization decisions.
    pub(super) request_tags: OnceLock<Vec<(String, String)>>,
    pub(super) work: Work,
}

impl Context {
    /// The request's bucket, or its object if it names one.
    pub(super) fn resource(&self) -> Resource<'_> {
        let key = Some(&*self.head.key).filter(|key| !key.is_empty());
        Resource { key, ..Resource::bucket(&self.head.bucket, &self.auth_state.rules) }
    }

    pub(super) fn has_policies(&self) -> bool {
        self.auth_state.rules.policy.is_some() || self.principal.has_policies()
    }

    /// The version that the request was authorized for.
    pub(super) fn version(&self) -> Result<&Object> {
        let found = self.auth_state.version.as_deref();
        found.ok_or_else(|| Error::internal("no version was read"))?.as_ref().map_err(Error::clone)
    }

    /// Confines the request's store to the authorized bucket, so that the handler cannot reach any
    /// other bucket in the catalog.
    pub(super) fn confine_to_bucket(&mut self) {
        // These operations have no bucket yet, or only read. A read authorizes each version against
        // the bucket row that was read with it.
        if matches!(self.operation.access, Access::Signed | Access::NewBucket | Access::Read) {
            return;
        }
        let rows = self.auth_state.rows.get_mut().as_deref();
        let revision = rows.and_then(|rows| Some(rows.current[0].row.as_ref()?.revision));
        let mut store =
            self.store().confined_to(&self.head.bucket, &self.auth_state.rules.bucket, revision);
        store.requester = self.requester.take();
        self.gateway.storage = Arc::new(self.gateway.storage.with_store(store));
    }

    pub(super) fn replaces_tags(&self) -> bool {
        self.declared_header("x-amz-tagging-directive") == Some("REPLACE")
    }

    pub fn store(&self) -> &Store {
        self.gateway.store()
    }

    pub fn path(&self) -> ObjectPath<'_> {
        ObjectPath { bucket: &self.head.bucket, key: &self.head.key }
    }

    pub(super) fn version_id(&self) -> Option<&str> {
        self.head.query.get("versionId")
    }

    /// The value of a request header, but only if the operation's route declares that header.
    pub(super) fn declared_header(&self, name: &str) -> Option<&str> {
        self.head.header(name).filter(|_| self.operation.takes_header(name))
    }

    /// The request's `uploadId` parameter, which names a multipart upload.
    pub(super) fn upload_id(&self) -> &str {
        self.head.query.get("uploadId").unwrap_or_default()
    }

    /// Parses a boolean header or query parameter. False if it is absent.
    pub(super) fn switch(&self, name: &str) -> S3Result<bool> {
        Ok(self.parse(name, "must be true or false")?.unwrap_or(false))
    }

    pub(super) fn integer<T: FromStr>(&self, name: &str) -> S3Result<Option<T>> {
        self.parse(name, "is not an integer, or is out of range")
    }

    /// Parses a header or query parameter that the operation's route declares. `complaint`
    /// completes the error message.
    fn parse<T: FromStr>(&self, name: &str, complaint: &str) -> S3Result<Option<T>> {
        let parameter = self.head.query.get(name).filter(|_| self.operation.takes_parameter(name));
        let parse = |text: &str| {
            text.parse().map_err(|_| {
                s3_error!(InvalidArgument, "{name} {complaint}").with_argument(name, text)
            })
        };
        parameter.or_else(|| self.declared_header(name)).map(parse).transpose()
    }
}
