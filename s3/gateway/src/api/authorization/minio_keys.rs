//! The values that MinIO gives the condition keys of a request, where they differ from AWS's.
//!
//! MinIO takes them from the request's own headers, whatever the action: never from the form of a
//! POST upload, nor from CreateMultipartUpload.

use std::borrow::Cow;

use dulse_s3_store::{
    auth::{
        policy::key::{self, Key},
        principals::Credential,
    },
    metadata::rows::Tags,
    protocol::headers::{LEGAL_HOLD, LOCK_MODE, RETAIN_UNTIL, TAGGING},
};

use crate::api::{
    context::Context,
    request::{
        copy_source::{CopySource, SOURCE},
        origin::LOOKUP_STEPS,
        query::Query,
    },
};

/// MinIO's values for a condition key, or `None` if they are the same as AWS's, which `request`
/// supplies.
pub(in crate::api) fn values(
    cx: &Context,
    request: &dyn key::Context,
    key: &Key,
    existing: Option<&Tags>,
) -> Option<Vec<String>> {
    cx.auth_state.work.spend(LOOKUP_STEPS + 4 * cx.head.query.0.len());
    let operation = cx.operation.name;
    let of_header = |name: &str| header(cx, request, name).into_iter().map(str::to_owned).collect();
    Some(match key {
        Key::PrincipalType => vec![principal_type(cx.principal.credential()?).to_owned()],
        Key::UserName | Key::UserId | Key::AuthType | Key::SignatureVersion
            if cx.principal.credential().is_none() =>
        {
            vec![String::new()]
        }
        Key::Referer | Key::UserAgent => vec![request.value(key).unwrap_or_default().into_owned()],
        Key::VersionId => {
            let of_source = || CopySource::parse(header(cx, request, SOURCE)?).ok()?.version_id;
            vec![cx.version_id().map(str::to_owned).or_else(of_source).unwrap_or_default()]
        }
        Key::Header(name) => of_header(name),
        Key::RequestTagKeys => tags(cx, request, existing).into_keys().collect(),
        Key::ExistingTag(name) | Key::RequestTag(name) => {
            tags(cx, request, existing).remove(name).into_iter().collect()
        }
        // MinIO checks GetBucketLocation with the same prefix and delimiter as ListBucket.
        Key::Parameter(_) if operation == "ListBuckets" => {
            request.value(key).into_iter().map(Cow::into_owned).collect()
        }
        Key::Parameter(name) => cx.head.query.get(name).into_iter().map(str::to_owned).collect(),
        Key::LegalHold => of_header(LEGAL_HOLD),
        _ if operation == "PutObjectRetention" => return None,
        Key::LockMode => of_header(LOCK_MODE),
        Key::RetainUntil => of_header(RETAIN_UNTIL),
        Key::RemainingRetentionDays => Vec::new(),
        _ => return None,
    })
}

fn principal_type(credential: &Credential) -> &'static str {
    match credential.user.service_account {
        Some(_) => "Account",
        None if credential.access_key == credential.user.name => "User",
        None => "AssumedRole",
    }
}

fn header<'a>(cx: &'a Context, request: &dyn key::Context, name: &str) -> Option<&'a str> {
    let is_form = request.value(&Key::AuthType).is_some_and(|place| place == "POST");
    cx.head.header(name).filter(|value| !is_form && cx.auth_state.work.spend(4 * value.len()))
}

/// The tags that MinIO's conditions see. MinIO does not distinguish an object's existing tags from
/// the tags that a request sets.
fn tags(cx: &Context, request: &dyn key::Context, existing: Option<&Tags>) -> Tags {
    let tags: Tags = match cx.operation.name {
        "GetObject" | "HeadObject" | "GetObjectTagging" | "DeleteObjectTagging" => {
            existing.cloned().unwrap_or_default()
        }
        "PutObjectTagging" => request.request_tags().iter().cloned().collect(),
        _ => header(cx, request, TAGGING)
            .and_then(Query::parse)
            .unwrap_or_default()
            .0
            .into_iter()
            .collect(),
    };
    cx.auth_state
        .work
        .spend(tags.iter().map(|(name, value)| LOOKUP_STEPS + name.len() + value.len()).sum());
    tags
}
