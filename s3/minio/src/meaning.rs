//! Converts MinIO's documents to a canonical text, without what differs each time that MinIO stores
//! one: times, generated ids, and the order of sets.
//!
//! Inventories store hashes of these texts, so their definition must not change.

use std::collections::{BTreeMap, BTreeSet};

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use serde_json::Value;

const TIMES: [&str; 3] = ["updatedAt", "CreateDate", "UpdateDate"];
const INCIDENTAL_ELEMENTS: [&str; 3] = ["ID", "Id", "ExpiryUpdatedAt"];

/// The canonical text of an identity document: a user, group, policy, service account or list of
/// attached policies.
pub(crate) fn of_identity(json: &str) -> String {
    let Ok(Value::Object(mut document)) = serde_json::from_str(json) else {
        return json.to_owned();
    };
    document.retain(|name, _| !TIMES.contains(&name.as_str()));
    if let Some(names) = document.get("policy").and_then(Value::as_str) {
        let names: Value = names.split(',').map(str::trim).collect();
        document.insert("policy".to_owned(), names);
    }
    let mut document = Value::Object(document);
    if let Some(token) = document.pointer_mut("/credentials/sessionToken")
        && let Some(claims) = token.as_str().and_then(claims_of)
    {
        *token = claims;
    }
    of_json(&document)
}

/// Decodes the claims of a service account's token, including the policy that is embedded in them.
fn claims_of(token: &str) -> Option<Value> {
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let mut claims: Value = serde_json::from_slice(&claims).ok()?;
    if let Some(policy) = claims.get_mut("sessionPolicy") {
        *policy = serde_json::from_slice(&STANDARD.decode(policy.as_str()?).ok()?).ok()?;
    }
    Some(claims)
}

/// The canonical text of a bucket's setting. `name` is the setting's S3 subresource.
pub(crate) fn of_setting(name: &str, document: &[u8]) -> String {
    if let Ok(json) = serde_json::from_slice(document) {
        return of_json(&json);
    }
    let mut xml = String::from_utf8_lossy(document).into_owned();
    for element in INCIDENTAL_ELEMENTS {
        xml = without_element(&xml, element);
    }
    let item = match name {
        "tagging" => "Tag",
        "notification" => "QueueConfiguration",
        _ => "Rule",
    };
    let end = format!("</{item}>");
    let start = format!("<{item}>");
    let items = xml.split(&start).flat_map(|it| it.split(&end)).filter(|it| !it.is_empty());
    Vec::from_iter(items.collect::<BTreeSet<_>>()).join("\0")
}

/// Removes every `name` element from `xml`. A text search suffices, because MinIO serializes the
/// XML itself and spells each element one way.
fn without_element(xml: &str, name: &str) -> String {
    let end = format!("</{name}>");
    let start = format!("<{name}>");
    xml.split(&start).map(|it| it.split_once(&end).map_or(it, |(_, rest)| rest)).collect()
}

/// The canonical text of a JSON value. Lists are sorted and deduplicated, because every list in
/// these documents is a set.
fn of_json(value: &Value) -> String {
    match value {
        Value::Array(items) => {
            let items: BTreeSet<String> = items.iter().map(of_json).collect();
            format!("[{}]", Vec::from_iter(items).join(","))
        }
        Value::Object(members) => {
            let members: BTreeMap<&String, &Value> = members.iter().collect();
            let member = |(name, value): (&String, &Value)| {
                format!("{}:{}", Value::from(name.as_str()), of_json(value))
            };
            format!("{{{}}}", Vec::from_iter(members.into_iter().map(member)).join(","))
        }
        scalar => scalar.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparison_ignores_timestamps_and_order_but_not_names() {
        let mapping = |names: &str, time: u8| {
            of_identity(&format!(r#"{{"version":1,"policy":"{names}","updatedAt":"{time}"}}"#))
        };
        assert_eq!(mapping("a,b", 1), mapping("b,a", 2));
        assert_ne!(mapping("a,b", 1), mapping("a", 1));

        let policy = |actions: &str| {
            of_setting(
                "policy",
                format!(r#"{{"Statement":[{{"Action":[{actions}]}}]}}"#).as_bytes(),
            )
        };
        assert_eq!(policy(r#""a","b""#), policy(r#""b","a""#));
        assert_ne!(policy(r#""a","b""#), policy(r#""a,b""#));
    }

    #[test]
    fn comparison_ignores_a_rule_that_was_added_again_under_a_new_id() {
        let rules = |days: &[u8]| {
            let rule = |(id, days)| format!("<Rule><ID>{id}</ID><Days>{days}</Days></Rule>");
            let rules: String = days.iter().enumerate().map(rule).collect();
            let xml = format!("<L>{rules}<ExpiryUpdatedAt>{}</ExpiryUpdatedAt></L>", days.len());
            of_setting("lifecycle", xml.as_bytes())
        };
        assert_eq!(rules(&[7, 9]), rules(&[9, 7, 9]));
        assert_ne!(rules(&[7, 9]), rules(&[7]));
    }
}
