//! A bucket policy as MinIO reads it: for anonymous requests only, and with MinIO's meaning of actions.

use super::{
    json::{Json, Members},
    minio_dialect,
};

/// MinIO leaves these in a pattern as they are, because an anonymous caller has no name.
const UNRESOLVED_VARIABLES: [&str; 2] = ["{aws:userid}", "{aws:username}"];

/// None if the statement does not concern anonymous callers.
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
