//! The operations on a bucket's replication configuration, and the headers of replication.

use axum::response::{IntoResponse, Response};
use dulse_s3_store::{
    auth::policy::arn::S3_ARN,
    metadata::{
        replication::{
            configuration,
            rules::{REPLICA_HEADER, Replication, ReplicationRule},
        },
        rows::{Bucket, Object, ReplicationStatus},
        xml::Element,
    },
};
use http::StatusCode;

use crate::{
    api::{
        context::Context,
        documents::xml_body::{malformed, text_of},
        errors::{S3Result, s3_error},
        response::xml::{Xml, respond},
    },
    workers::replication::remote_bucket::would_loop,
};

const ROOT: &str = "ReplicationConfiguration";
const MARKERS: &str = "DeleteMarkerReplication";
const EXISTING: &str = "ExistingObjectReplication";
const MAX_ARN_BYTES: usize = 256;
/// The elements of AWS's and MinIO's replication rules that dulse rejects as not implemented.
const UNIMPLEMENTED: &[&str] = &[
    "AccessControlTranslation",
    "Account",
    "And",
    "DeleteReplication",
    "EncryptionConfiguration",
    "Metrics",
    "Not",
    "ReplicationTime",
    "SourceSelectionCriteria",
    "Tag",
];

/// The value of `x-amz-replication-status`.
pub(in crate::api) fn status_header(
    bucket: &Bucket,
    key: &str,
    version: &Object,
) -> Option<&'static str> {
    match bucket.replication_status(key, version)? {
        ReplicationStatus::Pending => Some("PENDING"),
        ReplicationStatus::Completed => Some("COMPLETED"),
        ReplicationStatus::Failed => Some("FAILED"),
        ReplicationStatus::Skipped => None,
    }
}

/// Rejects a replicated write to a bucket that has its own replication configuration, which could
/// form a loop. Call it only after authorization.
pub(in crate::api) fn refuse_loop(cx: &Context) -> S3Result<()> {
    if cx.auth_state.rules.bucket.replication.is_some() && cx.head.header(REPLICA_HEADER).is_some()
    {
        return Err(s3_error!(
            InvalidBucketState,
            "a bucket with a replication configuration cannot be the destination of another"
        ));
    }
    Ok(())
}

pub(in crate::api) async fn get(cx: &Context) -> S3Result<Response> {
    let replication = cx.auth_state.rules.bucket.replication.as_deref();
    let Replication { role, destination_bucket, rules, .. } =
        replication.ok_or_else(|| s3_error!(ReplicationConfigurationNotFoundError))?;
    Ok(respond(ROOT, |xml| {
        xml.text("Role", role);
        rules.iter().for_each(|rule| write_rule(xml, rule, destination_bucket));
    }))
}

fn write_rule(xml: &mut Xml, rule: &ReplicationRule, destination: &str) {
    let status = |is_enabled| if is_enabled { "Enabled" } else { "Disabled" };
    let write_switch = |xml: &mut Xml, name, switch: Option<bool>| {
        if let Some(is_enabled) = switch {
            xml.open(name).text("Status", status(is_enabled)).close(name);
        }
    };
    xml.open("Rule").text("ID", &rule.id).optional_value("Priority", rule.priority);
    match (rule.has_filter, &*rule.prefix) {
        (true, "") => xml.text("Filter", ""),
        (true, prefix) => xml.open("Filter").text("Prefix", prefix).close("Filter"),
        (false, prefix) => xml.text("Prefix", prefix),
    };
    xml.text("Status", status(rule.is_enabled));
    write_switch(xml, EXISTING, rule.existing);
    let bucket = [S3_ARN, destination].concat();
    xml.open("Destination").text("Bucket", &bucket).close("Destination");
    write_switch(xml, MARKERS, rule.markers);
    xml.close("Rule");
}

pub(in crate::api) async fn put(cx: &Context) -> S3Result<Response> {
    let root = cx.document.clone().filter(|root| root.name == ROOT);
    let mut replication = read(root.ok_or_else(|| malformed(format!("it must be a {ROOT}")))?)?;
    for rule in replication.rules.iter_mut().filter(|rule| rule.id.is_empty()) {
        rule.id = format!("{:016x}", cx.store().random());
    }
    if Box::pin(would_loop(cx.store(), &cx.head.bucket, &replication.target)).await {
        return Err(s3_error!(
            InvalidBucketState,
            "the destination has a replication configuration of its own, so both would stop: delete that one first"
        ));
    }
    configuration::put(cx.store(), &cx.head.bucket, replication).await?;
    Ok(Response::default())
}

pub(in crate::api) async fn delete(cx: &Context) -> S3Result<Response> {
    configuration::delete(cx.store(), &cx.head.bucket).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn read(mut root: Element) -> S3Result<Replication> {
    check_implemented(&root)?;
    let rules: Vec<_> = root.children.extract_if(.., |child| child.name == "Rule").collect();
    root.check_children(&["Role"]).map_err(malformed)?;
    let role = text_of(root.child("Role"))?;
    let mut buckets = rules.iter().map(read_destination).collect::<S3Result<Vec<_>>>()?;
    buckets.dedup();
    if buckets.len() > 1 {
        return Err(s3_error!(NotImplemented, "replication to several buckets is not implemented"));
    }
    Ok(Replication {
        target: target_of(&role)?,
        role,
        destination: 0,
        destination_bucket: buckets.pop().unwrap_or_default(),
        rules: rules.iter().map(read_rule).collect::<S3Result<_>>()?,
    })
}

fn check_implemented(element: &Element) -> S3Result<()> {
    let Element { name, text, children } = element;
    if UNIMPLEMENTED.contains(&&**name) || (name == "StorageClass" && text != "STANDARD") {
        return Err(s3_error!(
            NotImplemented,
            "a replication rule with {name} is not implemented: omit it"
        ));
    }
    children.iter().try_for_each(check_implemented)
}

fn target_of(role: &str) -> S3Result<String> {
    let is_plain = role.len() <= MAX_ARN_BYTES && role.bytes().all(|byte| byte.is_ascii_graphic());
    match role.strip_prefix("arn:aws:iam::").and_then(|rest| rest.split_once(":role/")) {
        Some((_, name)) if is_plain => Ok(name.to_owned()),
        _ => Err(s3_error!(
            InvalidArgument,
            "the role must be arn:aws:iam::ACCOUNT:role/TARGET, with a target that an operator has \
             defined"
        )),
    }
}

/// The name of a rule's destination bucket.
fn read_destination(rule: &Element) -> S3Result<String> {
    let destination = rule.child("Destination");
    let destination = destination.ok_or_else(|| malformed("a Rule has no Destination"))?;
    destination.check_children(&["Bucket", "StorageClass"]).map_err(malformed)?;
    match text_of(destination.child("Bucket"))?.strip_prefix(S3_ARN) {
        Some(name) => Ok(name.to_owned()),
        None => Err(s3_error!(InvalidArgument, "a destination must be {S3_ARN}BUCKET")),
    }
}

fn read_rule(rule: &Element) -> S3Result<ReplicationRule> {
    let filter = rule.child("Filter");
    let selector = if filter.is_some() { "Filter" } else { "Prefix" };
    rule.check_children(&["ID", "Priority", selector, "Status", "Destination", MARKERS, EXISTING])
        .map_err(malformed)?;
    filter.map_or(Ok(()), |filter| filter.check_children(&["Prefix"])).map_err(malformed)?;
    let read_switch = |switch: &Element| {
        switch.check_children(&["Status"]).map_err(malformed)?;
        read_status(switch)
    };
    Ok(ReplicationRule {
        id: text_of(rule.child("ID"))?,
        is_enabled: read_status(rule)?,
        prefix: text_of(filter.unwrap_or(rule).child("Prefix"))?,
        has_filter: filter.is_some(),
        priority: rule.value("Priority").map_err(malformed)?,
        markers: rule.child(MARKERS).map(read_switch).transpose()?,
        existing: rule.child(EXISTING).map(read_switch).transpose()?,
    })
}

fn read_status(parent: &Element) -> S3Result<bool> {
    match &*text_of(parent.child("Status"))? {
        "Enabled" => Ok(true),
        "Disabled" => Ok(false),
        _ => Err(malformed(format!("the Status of {} must be Enabled or Disabled", parent.name))),
    }
}
