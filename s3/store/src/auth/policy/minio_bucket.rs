//! Interprets a bucket policy as MinIO does: for anonymous requests only, and with MinIO's meaning
//! of each action.

use super::{
    json::{Json, Members, parse_document, statement_list},
    minio_dialect,
    statement::take_label,
};

/// The policy variables that MinIO treats as literal text, because an anonymous caller has no name.
const UNRESOLVED_VARIABLES: [&str; 2] = ["{aws:userid}", "{aws:username}"];

/// Rewrites a statement of a MinIO bucket policy into AWS's grammar. Returns `None` if it has no
/// effect on anonymous callers.
pub(super) fn translate(mut members: Members) -> Result<Option<Members>, String> {
    if let Some(principal) = members.get_mut("Principal") {
        if !names_everyone(principal) {
            return Ok(None);
        }
        *principal = Json::Text("*".to_owned());
    }
    // MinIO stores an empty `Resource` beside a `NotResource`.
    members.retain(|_, value| !matches!(value, Json::List(items) if items.is_empty()));
    members.values_mut().for_each(escape_variables);
    minio_dialect::translate(members)
}

/// The labels of a valid bucket policy's statements that have no effect, because they name only
/// callers who sign their requests.
pub fn ignored_statements(text: &str) -> Result<Vec<String>, String> {
    labels_of_ignored(text, |_| true)
}

/// Fails if a valid bucket policy denies named users, who would keep their access.
pub(in crate::auth) fn refuse_ignored_denials(text: &str) -> Result<(), String> {
    let denies = |members: &Members| matches!(members.get("Effect"), Some(Json::Text(effect)) if effect == "Deny");
    match labels_of_ignored(text, denies)?.first() {
        Some(label) => Err(format!(
            "statement {label} would deny nothing, because in MinIO's dialect a bucket policy applies \
             only to anonymous requests: put it in the user's policy"
        )),
        None => Ok(()),
    }
}

fn labels_of_ignored(
    text: &str,
    is_wanted: impl Fn(&Members) -> bool,
) -> Result<Vec<String>, String> {
    let statements = statement_list(parse_document(text)?.remove("Statement"))?;
    let mut labels = Vec::new();
    for (statement, position) in statements.into_iter().zip(1..) {
        let mut members = statement.into_object("a statement")?;
        if is_wanted(&members)
            && members.get("Principal").is_some_and(|principal| !names_everyone(principal))
        {
            labels.push(take_label(&mut members, position)?);
        }
    }
    Ok(labels)
}

fn names_everyone(principal: &Json) -> bool {
    match principal {
        Json::Text(name) => !name.is_empty() && name.bytes().all(|byte| byte == b'*'),
        Json::List(names) => names.iter().any(names_everyone),
        Json::Object(kinds) => kinds.values().any(names_everyone),
    }
}

fn escape_variables(json: &mut Json) {
    match json {
        Json::Text(text) => {
            for name in UNRESOLVED_VARIABLES {
                *text = text.replace(&["$", name].concat(), &["${$}", name].concat());
            }
        }
        Json::List(items) => items.iter_mut().for_each(escape_variables),
        Json::Object(members) => members.values_mut().for_each(escape_variables),
    }
}
