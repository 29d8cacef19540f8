//! The path of a query API request: read, authenticate, validate, authorize, respond.

use std::collections::BTreeMap;

use axum::response::Response;
use dulse_s3_gateway::{
    api::{
        error_codes::ErrorCode,
        errors::{S3Error, S3Result, s3_error},
        request::{
            body::{RequestBody, in_time},
            head::Head,
            origin::RequestOrigin,
            query::{Query, is_tracking},
        },
        response::{
            access_log::{Api, Entry},
            error_document::STS_NAMESPACE,
            xml::{Xml, respond_in},
        },
        signing::{authenticate::authenticate, sigv4::CONTENT_SHA256},
    },
    gateway::Gateway,
};
use dulse_s3_store::{
    auth::policy::{
        action::Action,
        work::{MAX_VALUE_BYTES, Work},
    },
    protocol::sha256::Sha256,
};
use http::HeaderValue;

use super::{
    absent::StubOperation,
    call::{Call, invalid},
    iam,
    operations::{self, UNSIGNED},
    providers, sts,
};

/// The maximum size of a request body. It fits the longest policy, percent-encoded, and the other
/// parameters.
const MAX_BODY_BYTES: usize = 64 << 10;

/// Whether CORS lets any web page read this operation's response. That is safe for unsigned
/// operations, which use no credential that a browser adds by itself.
pub(crate) fn allows_cors(operation: &str) -> bool {
    UNSIGNED.iter().any(|(name, _)| *name == operation)
}

pub(crate) async fn serve(
    gateway: &Gateway,
    mut head: Head,
    body: &RequestBody,
    mut origin: RequestOrigin,
    entry: &mut Entry,
) -> S3Result<Response> {
    entry.api = Api::Query;
    let text = read_signed_body(&mut head, body).await?;
    let form = str::from_utf8(&text).ok().and_then(Query::parse);
    let form =
        form.ok_or_else(|| invalid("the request body must be a URL-encoded form".to_owned()))?;
    let authenticated = authenticate(gateway, &head, None).await?;
    let principal = authenticated.principal;
    origin.signing = authenticated.signing;
    entry.set_caller(&principal);
    head.normalize()?;
    let (operation, parameters) = parse(&head, form)?;
    entry.operation = operation;
    if principal.access_key().is_none() && !allows_cors(operation) {
        return Err(S3Error::denied(format!("{operation} requires a signed request")));
    }
    let call = Call { gateway, head: &head, origin, principal, parameters, work: Work::default() };
    let (namespace, result) = match operation {
        "AssumeRole" => (STS_NAMESPACE, sts::assume_role(&call).await),
        "AssumeRoleWithWebIdentity" => {
            (STS_NAMESPACE, sts::assume_role_with_web_identity(&call, entry).await)
        }
        "GetCallerIdentity" => (STS_NAMESPACE, Ok(sts::caller_identity(&call))),
        "ListSignInProviders" => (STS_NAMESPACE, providers::list_for_sign_in(&call).await),
        _ => (iam::NAMESPACE, administer(&call, operation).await),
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

async fn administer(call: &Call<'_>, operation: &str) -> S3Result<Xml> {
    match (Action::named(&format!("iam:{operation}")), StubOperation::named(operation)) {
        (Some(action), _) => iam::perform(call, action).await,
        (None, Some(absent)) => absent.perform(call).await,
        (None, None) => Err(s3_error!(InternalError, "{operation} has no handler")),
    }
}

/// Reads the body and puts its hash into `head`, so that the signature check covers it. IAM and
/// admin clients sign the body's hash, but may omit the header for it.
pub(crate) async fn read_signed_body(head: &mut Head, body: &RequestBody) -> S3Result<Vec<u8>> {
    in_time(read_body(head, body)).await
}

async fn read_body(head: &mut Head, body: &RequestBody) -> S3Result<Vec<u8>> {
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
        let hash = HeaderValue::try_from(Sha256::of(&text).hex());
        head.headers.insert(CONTENT_SHA256, hash.map_err(|error| invalid(error.to_string()))?);
    }
    Ok(text)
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
    let (operation, known) = operations::find(&name).ok_or_else(|| {
        s3_error!(
            NotImplemented,
            "the action {name:?} is not implemented: see docs/reference/identity.md"
        )
    })?;
    match parameters.keys().find(|name| !operations::is_known(name, known)) {
        Some(name) => {
            Err(invalid(format!("{operation} with the parameter {name:?} is not implemented")))
        }
        None => Ok((operation, parameters)),
    }
}
