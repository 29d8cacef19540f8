//! The XML that the results of several IAM operations share.

use dulse_s3_gateway::api::{
    errors::S3Result,
    request::{origin::format_time, query::COMPONENT},
    response::xml::Xml,
};
use dulse_s3_store::{
    auth::{policy::arn::user_arn, registry},
    metadata::{
        access::identity::{Entity, IdentityKind},
        codec::RowValue,
    },
};
use percent_encoding::utf8_percent_encode;

use super::call::Call;

const MAX_ITEMS: u64 = 1_000;
const DEFAULT_ITEMS: u64 = 100;

pub(super) fn wrapped(name: &str, content: &Xml) -> Xml {
    let mut xml = Xml::default();
    xml.open(name).append(content).close(name);
    xml
}

pub(super) fn plain(text: &str) -> Xml {
    let mut xml = Xml::default();
    xml.escape(text);
    xml
}

/// Builds the element `name` for a policy document, which IAM returns percent-encoded.
pub(super) fn document(name: &str, text: &str) -> Xml {
    wrapped(name, &plain(&utf8_percent_encode(text, COMPONENT).to_string()))
}

pub(super) fn list(name: &str, members: impl IntoIterator<Item = Xml>) -> Xml {
    let mut xml = Xml::default();
    members.into_iter().for_each(|member| _ = xml.append(&wrapped("member", &member)));
    wrapped(name, &xml)
}

fn page_size(call: &Call<'_>) -> S3Result<usize> {
    Ok(call.number("MaxItems", MAX_ITEMS)?.unwrap_or(DEFAULT_ITEMS) as usize)
}

/// Selects the requested page from `members`, which must be sorted by name. Also returns the
/// `IsTruncated` and `Marker` elements that end the result. A marker is the first name on a page.
pub(super) fn cut<T>(
    call: &Call<'_>,
    members: impl Iterator<Item = (String, T)>,
) -> S3Result<(Vec<T>, Xml)> {
    let marker = call.optional("Marker").unwrap_or_default();
    let mut members = members.skip_while(|(name, _)| **name < *marker);
    let page = members.by_ref().take(page_size(call)?).map(|(_, member)| member).collect();
    let next = members.next().map(|(name, _)| name);
    let mut end = Xml::default();
    end.value("IsTruncated", next.is_some()).optional("Marker", next);
    Ok((page, end))
}

pub(super) fn page(
    call: &Call<'_>,
    name: &str,
    members: impl Iterator<Item = (String, Xml)>,
) -> S3Result<Xml> {
    let (members, end) = cut(call, members)?;
    let mut xml = list(name, members);
    xml.append(&end);
    Ok(xml)
}

/// Lists the requested page of the identities of one kind, as the XML list `name`.
pub(super) async fn page_of_rows<T: RowValue>(
    call: &Call<'_>,
    (kind, name): (IdentityKind, &str),
    describe: fn(&str, &T) -> Xml,
) -> S3Result<Xml> {
    let first = call.optional("Marker").unwrap_or_default();
    let rows = registry::list::<T>(call.store(), kind, first, page_size(call)? + 1).await?;
    page(call, name, rows.iter().map(|(name, row)| (name.clone(), describe(name, row))))
}

/// The prefix of XML element names for this kind of identity, such as `Group` in `GroupName`.
pub(super) fn capitalized(kind: IdentityKind) -> &'static str {
    match kind {
        IdentityKind::Group => "Group",
        IdentityKind::Role => "Role",
        _ => "User",
    }
}

/// Builds the XML that describes a user. `Permissions` and `Status` are dulse extensions.
pub(super) fn describe_user(name: &str, user: &Entity) -> Xml {
    let permissions = user.rights.as_ref().map(|rights| match &rights[..] {
        [] => "own buckets".to_owned(),
        _ => rights
            .iter()
            .map(|(bucket, right)| format!("{bucket}:{right}"))
            .collect::<Vec<_>>()
            .join(" "),
    });
    let mut xml = Xml::default();
    xml.text("Path", "/")
        .text("UserName", name)
        .text("UserId", name)
        .text("Arn", &user_arn(name))
        .text("CreateDate", &format_time(user.created_ms))
        .optional("Permissions", permissions)
        .optional("Status", user.is_disabled.then_some("Disabled"));
    xml
}
