//! The routes below `/minio/admin/v3/` that are implemented.

use dulse_s3_gateway::api::{admin_api::MINIO_PREFIX, errors::S3Result, request::head::Head};
use futures_util::future::BoxFuture;

use super::{
    config, groups, info, keys, policies, quotas,
    request::{GROUP, KEY, POLICY, Reply, Request, USER},
    users,
};

pub(crate) struct Route {
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    /// The operation's name in logs and metrics.
    pub(super) operation: &'static str,
    /// The query parameters that the route accepts.
    pub(crate) parameters: &'static [&'static str],
    /// MinIO's error code for when the user, group, policy or key that the route acts on does not
    /// exist.
    pub(super) missing: &'static str,
    pub(super) handler: for<'a> fn(&'a Request<'a>) -> BoxFuture<'a, S3Result<Reply>>,
}

macro_rules! routes {
    ($($method:ident $path:literal $operation:ident $parameters:tt $missing:tt $handler:path;)*) => {
        &[$(Route {
            method: stringify!($method),
            path: $path,
            operation: concat!(stringify!($operation), "ByMinioAdmin"),
            parameters: &$parameters,
            missing: $missing,
            handler: |request| Box::pin($handler(request)),
        },)*]
    };
}

pub(crate) const ROUTES: &[Route] = routes! {
    GET "info" GetServer ["metrics", "no-cache"] "" info::server;
    PUT "add-user" AddUser ["accessKey"] USER users::add;
    DELETE "remove-user" RemoveUser ["accessKey"] USER users::remove;
    GET "list-users" ListUsers [] USER users::list;
    GET "user-info" GetUser ["accessKey"] USER users::info;
    PUT "set-user-status" SetUserStatus ["accessKey", "status"] USER users::set_status;
    PUT "update-group-members" UpdateGroupMembers [] GROUP groups::update;
    GET "groups" ListGroups [] GROUP groups::list;
    GET "group" GetGroup ["group"] GROUP groups::info;
    PUT "set-group-status" SetGroupStatus ["group", "status"] GROUP groups::set_status;
    PUT "add-canned-policy" AddPolicy ["name"] POLICY policies::add;
    DELETE "remove-canned-policy" RemovePolicy ["name"] POLICY policies::remove;
    GET "info-canned-policy" GetPolicy ["name", "v"] POLICY policies::info;
    GET "list-canned-policies" ListPolicies [] POLICY policies::list;
    POST "idp/builtin/policy/attach" AttachPolicy [] POLICY policies::attach;
    POST "idp/builtin/policy/detach" DetachPolicy [] POLICY policies::detach;
    PUT "set-user-or-group-policy" SetPolicy ["isGroup", "policyName", "userOrGroup"] POLICY policies::set;
    GET "idp/builtin/policy-entities" ListPolicyEntities ["group", "policy", "user"] POLICY policies::holders;
    PUT "add-service-account" AddKey [] USER keys::add;
    POST "update-service-account" UpdateKey ["accessKey"] KEY keys::update;
    DELETE "delete-service-account" DeleteKey ["accessKey"] KEY keys::delete;
    GET "info-service-account" GetServiceAccount ["accessKey"] KEY keys::info;
    GET "info-access-key" GetKey ["accessKey"] KEY keys::info;
    GET "list-service-accounts" ListServiceAccounts ["user"] USER keys::list;
    GET "list-access-keys-bulk" ListKeys ["all", "listType", "users"] USER keys::list_in_bulk;
    PUT "set-bucket-quota" SetBucketQuota ["bucket"] "" quotas::set;
    GET "get-bucket-quota" GetBucketQuota ["bucket"] "" quotas::info;
    PUT "set-config-kv" SetConfig [] "" config::set;
    POST "service" RestartService ["action", "dry-run", "type"] "" config::restart;
};

pub(super) fn find(head: &Head) -> Option<&'static Route> {
    let path = head.uri.path().strip_prefix(MINIO_PREFIX).filter(|_| !head.is_virtual_hosted)?;
    ROUTES.iter().find(|route| route.path == path && route.method == head.method)
}

pub(crate) fn has_route(head: &Head) -> bool {
    find(head).is_some()
}
