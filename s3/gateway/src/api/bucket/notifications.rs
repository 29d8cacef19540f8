//! The operations on a bucket's notification rules, and the request details that events record.

use axum::response::Response;
use dulse_s3_store::{
    auth::{authorize::Resource, policy::action::Action, principals::User},
    metadata::{
        events::{
            entry::Requester,
            kind::{Dialect, Kind},
            rules::Rule,
            subscriptions,
        },
        store::Store,
        xml::Element,
    },
};

use crate::api::{
    authorization::access::decide,
    context::Context,
    documents::xml_body::{malformed, text_of},
    errors::{S3Result, s3_error},
    request::head::Head,
    response::{
        access_log::Entry,
        xml::{Xml, respond},
    },
};

const ROOT: &str = "NotificationConfiguration";
const MAX_ARN_BYTES: usize = 256;
/// The maximum length of a header value that is copied into events.
const MAX_HEADER_BYTES: usize = 256;

/// The request details that events record. `None` for a read-only request.
pub(in crate::api) fn requester(head: &Head, entry: &Entry) -> Option<Box<Requester>> {
    if head.method.is_safe() {
        return None;
    }
    let header = |name| {
        let value = head.header(name).unwrap_or_default();
        &value[..value.floor_char_boundary(MAX_HEADER_BYTES)]
    };
    Some(Box::new(Requester {
        creation: match entry.operation {
            "PostObject" => Some(Kind::Post),
            "CopyObject" => Some(Kind::Copy),
            _ => None,
        },
        user: entry.user.clone().unwrap_or_default(),
        address: entry.remote,
        request_id: entry.request_id.clone(),
        endpoint: [if entry.is_tls { "https://" } else { "http://" }, header("host")].concat(),
        user_agent: header("user-agent").to_owned(),
    }))
}

pub(in crate::api) async fn get(cx: &Context) -> S3Result<Response> {
    let rules = &cx.auth_state.rules.bucket.notifications;
    Ok(respond(ROOT, |xml| rules.iter().for_each(|rule| write_rule(xml, rule))))
}

fn write_rule(xml: &mut Xml, rule: &Rule) {
    xml.open("QueueConfiguration").text("Id", &rule.id).text("Queue", &rule.arn);
    for name in &rule.events {
        xml.text("Event", name);
    }
    // AWS's and MinIO's clients expect different capitalization.
    let names = match rule.dialect {
        Dialect::Aws => ["Prefix", "Suffix"],
        Dialect::Minio => ["prefix", "suffix"],
    };
    if !rule.prefix.is_empty() || !rule.suffix.is_empty() {
        xml.open("Filter").open("S3Key");
        let filters = names.into_iter().zip([&rule.prefix, &rule.suffix]);
        for (name, value) in filters.filter(|(_, value)| !value.is_empty()) {
            xml.open("FilterRule").text("Name", name).text("Value", value).close("FilterRule");
        }
        xml.close("S3Key").close("Filter");
    }
    xml.close("QueueConfiguration");
}

pub(in crate::api) async fn put(cx: &Context) -> S3Result<Response> {
    let root = cx.document.as_ref().filter(|it| it.name == ROOT && it.text.trim().is_empty());
    let root = root.ok_or_else(|| malformed(format!("it must be a {ROOT}")))?;
    let rules = read_rules(cx.store(), root)?;
    // A session policy may confine an administrator's credentials to a tenant's bucket, so such a
    // session does not count. A caller who may give any user any policy counts as an administrator.
    let is_administrator = (cx.principal.user().is_some_and(User::is_administrator)
        && !cx.principal.is_narrowed())
        || decide(cx, Action::PutUserPolicy, Resource::user("*"), None)?.is_allowed();
    subscriptions::configure(cx.store(), &cx.head.bucket, &rules, is_administrator).await?;
    Ok(Response::default())
}

pub(in crate::api) fn read_rules(store: &Store, root: &Element) -> S3Result<Vec<Rule>> {
    let mut rules = root.children.iter().map(read_rule).collect::<S3Result<Vec<_>>>()?;
    for rule in rules.iter_mut().filter(|rule| rule.id.is_empty()) {
        rule.id = format!("{:016x}", store.random());
    }
    Ok(rules)
}

fn read_rule(configuration: &Element) -> S3Result<Rule> {
    match &*configuration.name {
        "QueueConfiguration" => {}
        name @ ("TopicConfiguration"
        | "CloudFunctionConfiguration"
        | "EventBridgeConfiguration") => {
            return Err(s3_error!(
                NotImplemented,
                "{name} is not implemented: use a QueueConfiguration with the ARN of a target"
            ));
        }
        name => return Err(malformed(format!("unexpected content in {ROOT}/{name}"))),
    }
    let mut fields = configuration.clone();
    let events: Vec<_> = fields.children.extract_if(.., |child| child.name == "Event").collect();
    fields.check_children(&["Id", "Queue", "Filter"]).map_err(malformed)?;
    let arn = text_of(fields.child("Queue"))?;
    let (dialect, queue) = parse_arn(&arn)?;
    let [prefix, suffix] = read_filter(fields.child("Filter"))?;
    let events = events.iter().map(Some).map(text_of).collect::<S3Result<_>>()?;
    Ok(Rule { id: text_of(fields.child("Id"))?, queue, arn, dialect, events, prefix, suffix })
}

/// Parses a queue's ARN into its dialect (AWS or MinIO) and the name of the event target.
fn parse_arn(arn: &str) -> S3Result<(Dialect, String)> {
    let is_plain = arn.len() <= MAX_ARN_BYTES && arn.bytes().all(|byte| byte.is_ascii_graphic());
    match arn.splitn(7, ':').collect::<Vec<_>>()[..] {
        ["arn", "aws", "sqs", _, _, name] if is_plain => Ok((Dialect::Aws, name.to_owned())),
        ["arn", "minio", "sqs", _, name, _] if is_plain => Ok((Dialect::Minio, name.to_owned())),
        _ => Err(s3_error!(
            InvalidArgument,
            "a queue must be arn:aws:sqs:REGION:ACCOUNT:TARGET or arn:minio:sqs::TARGET:KIND, with \
             a target that an operator has defined"
        )),
    }
}

/// Parses a notification filter into its key prefix and key suffix.
fn read_filter(filter: Option<&Element>) -> S3Result<[String; 2]> {
    filter.map_or(Ok(()), |filter| filter.check_children(&["S3Key"])).map_err(malformed)?;
    let Some(key) = filter.and_then(|filter| filter.child("S3Key")) else {
        return Ok(Default::default());
    };
    if !key.text.trim().is_empty() || key.children.iter().any(|it| it.name != "FilterRule") {
        return Err(malformed("S3Key can only contain FilterRule elements"));
    }
    let mut prefix = None;
    let mut suffix = None;
    for rule in &key.children {
        rule.check_children(&["Name", "Value"]).map_err(malformed)?;
        let value = text_of(Some(
            rule.child("Value").ok_or_else(|| malformed("a FilterRule has no Value"))?,
        ))?;
        match &*text_of(rule.child("Name"))?.to_ascii_lowercase() {
            "prefix" if prefix.is_none() => prefix = Some(value),
            "suffix" if suffix.is_none() => suffix = Some(value),
            _ => {
                return Err(s3_error!(
                    InvalidArgument,
                    "a filter can only have one prefix and one suffix"
                ));
            }
        }
    }
    Ok([prefix, suffix].map(Option::unwrap_or_default))
}
