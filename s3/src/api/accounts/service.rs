//! The path of a query API request: read, authenticate, validate, authorize, respond.

use std::collections::BTreeMap;

use axum::response::Response;
use http::{HeaderValue, Method};
use sha2::{Digest, Sha256};

use super::{
    absent::{self, Absent},
    call::{Call, Names, invalid},
    iam, sts,
};
use crate::{
    api::{
        access::enforce,
        error_codes::ErrorCode,
        errors::{S3Result, s3_error},
        request::{
            body::{RequestBody, in_time},
            head::Head,
            origin::Origin,
            query::{Query, is_tracking},
        },
        response::{
            access_log::Entry,
            error_document::STS_NAMESPACE,
            xml::{Xml, respond_in},
        },
        signing::{authenticate::authenticate, sigv4::CONTENT_SHA256},
    },
    auth::{
        authorize::Resource,
        policy::{
            action::Action,
            work::{MAX_VALUE_BYTES, Work},
        },
    },
    gateway::Gateway,
};

/// The longest policy, percent-encoded, with the other parameters.
const MAX_BODY_BYTES: usize = 64 << 10;

/// Each operation, and the parameters that it honours.
pub(in crate::api) const OPERATIONS: &[(&str, Names)] = &[
    ("AssumeRole", &["DurationSeconds", "Policy", "RoleArn", "RoleSessionName"]),
    ("GetCallerIdentity", &[]),
    ("ListUsers", &["Marker", "MaxItems", "PathPrefix"]),
    ("CreateUser", &["Path", "UserName"]),
    ("GetUser", &["UserName"]),
    ("DeleteUser", &["UserName"]),
    ("ListAccessKeys", &["Marker", "MaxItems", "UserName"]),
    ("CreateAccessKey", &["DurationSeconds", "UserName"]),
    ("UpdateAccessKey", &["AccessKeyId", "Status", "UserName"]),
    ("DeleteAccessKey", &["AccessKeyId", "UserName"]),
    ("ListUserPolicies", &["Marker", "MaxItems", "UserName"]),
    ("PutUserPolicy", &["PolicyDocument", "PolicyName", "UserName"]),
    ("GetUserPolicy", &["PolicyName", "UserName"]),
    ("DeleteUserPolicy", &["PolicyName", "UserName"]),
];

pub(in crate::api) fn is_call(head: &Head) -> bool {
    head.bucket.is_empty()
        && (head.method == Method::POST || (head.method == Method::GET && head.query.has("Action")))
}

pub(in crate::api) async fn serve(
    gateway: &Gateway,
    mut head: Head,
    body: &RequestBody,
    mut origin: Origin,
    entry: &mut Entry,
) -> S3Result<Response> {
    entry.is_query_api = true;
    let form = in_time(read_form(&mut head, body)).await?;
    let authenticated = authenticate(gateway, &head, None).await?;
    let principal = authenticated.principal;
    origin.signing = authenticated.signing;
    entry.set_caller(&principal);
    head.normalize()?;
    let (operation, parameters) = parse(&head, form)?;
    entry.operation = operation;
    if principal.access_key().is_none() {
        return Err(s3_error!(
            AccessDenied,
            "access denied: {operation} requires a signed request"
        ));
    }
    let call = Call { gateway, head: &head, origin, principal, parameters, work: Work::default() };
    let (namespace, result) = match Action::named(&format!("iam:{operation}")) {
        Some(action) => (iam::NAMESPACE, administer(&call, action).await),
        None if operation == "AssumeRole" => (STS_NAMESPACE, sts::assume_role(&call).await),
        None => match Absent::named(operation) {
            Some(absent) => (iam::NAMESPACE, absent.perform(&call).await),
            None => (STS_NAMESPACE, Ok(sts::caller_identity(&call))),
        },
    };
    let result = result.map_err(|error| match error.code() {
        ErrorCode::MalformedPolicy => {
            s3_error!(MalformedPolicyDocument, "{}", error.message())
        }
        _ => error,
    })?;
    let result_name = format!("{operation}Result");
    Ok(respond_in(Some(namespace), &format!("{operation}Response"), |xml| {
        xml.open(&result_name).append(&result).close(&result_name);
        xml.open("ResponseMetadata").text("RequestId", &entry.request_id).close("ResponseMetadata");
    }))
}

async fn administer(call: &Call<'_>, action: Action) -> S3Result<Xml> {
    let user = match action {
        Action::ListUsers => "*",
        Action::GetUser
        | Action::ListAccessKeys
        | Action::CreateAccessKey
        | Action::UpdateAccessKey
        | Action::DeleteAccessKey => call.optional("UserName").unwrap_or(call.caller()),
        _ => call.required("UserName")?,
    };
    let resource = Resource::user(user);
    enforce(call.decide(action, resource), &call.principal, action, resource)?;
    let result = iam::perform(call, action, user).await;
    if action.changes_users() {
        call.gateway.identities.forget(call.gateway.store());
    }
    result
}

/// Reads the body, and makes the signature cover it: these clients sign its hash without sending that.
async fn read_form(head: &mut Head, body: &RequestBody) -> S3Result<Query> {
    let mut text = Vec::new();
    while let Some(data) = body.next().await? {
        text.extend_from_slice(&data);
        if text.len() > MAX_BODY_BYTES {
            return Err(invalid(format!("the request body exceeds {MAX_BODY_BYTES} bytes")));
        }
    }
    if head.is_presigned() && !text.is_empty() {
        return Err(invalid("a presigned request must have its parameters in the URL".to_owned()));
    }
    if !text.is_empty() {
        let hash = HeaderValue::try_from(format!("{:x}", Sha256::digest(&text)));
        head.headers.insert(CONTENT_SHA256, hash.map_err(|error| invalid(error.to_string()))?);
    }
    let form = str::from_utf8(&text).ok().and_then(Query::parse);
    form.ok_or_else(|| invalid("the request body must be a URL-encoded form".to_owned()))
}

fn parse(head: &Head, form: Query) -> S3Result<(&'static str, BTreeMap<String, String>)> {
    for name in ["referer", "user-agent"] {
        if head.header(name).is_some_and(|value| value.len() > MAX_VALUE_BYTES) {
            return Err(invalid(format!("the header {name} exceeds {MAX_VALUE_BYTES} bytes")));
        }
    }
    let mut parameters = BTreeMap::new();
    for (name, value) in
        head.query.pairs().filter(|(name, _)| !is_tracking(name)).chain(form.pairs())
    {
        if parameters.insert(name.to_owned(), value.to_owned()).is_some_and(|other| other != value)
        {
            return Err(invalid(format!("the parameter {name:?} has two different values")));
        }
    }
    parameters.remove("Version");
    let name = parameters.remove("Action").unwrap_or_default();
    let mut operations = OPERATIONS.iter().copied().chain(absent::operations());
    let (operation, known) = operations.find(|(known, _)| *known == name).ok_or_else(|| {
        s3_error!(NotImplemented, "the action {name:?} is not implemented: see docs/s3-access.md")
    })?;
    match parameters.keys().find(|name| !known.contains(&name.as_str())) {
        Some(name) => {
            Err(invalid(format!("{operation} with the parameter {name:?} is not implemented")))
        }
        None => Ok((operation, parameters)),
    }
}
