//! Converts CORS and lifecycle rules from the AWS CLI's JSON to S3's XML, which is then validated
//! like the body of a request. The conversion drops no field, because a lifecycle rule without its
//! filter would delete too much.

use dulse_s3_gateway::api::{
    DefaultCors,
    foreign::{admit_default_cors, admit_setting},
};
use dulse_s3_store::{
    auth::registry::invalid,
    error::Error,
    metadata::{lifecycle, rows::Bucket, store::Store, xml::Element},
};
use serde_json::{Map, Value};

/// The maximum XML size of a bucket's CORS rules, and of its lifecycle rules, so that the bucket's
/// row fits in one commit.
const MAX_BYTES: usize = 40 << 10;
/// The JSON fields that are lists. In XML, each item becomes an element named without the final
/// `s`.
const LISTS: [&str; 7] = [
    "AllowedHeaders",
    "AllowedMethods",
    "AllowedOrigins",
    "ExposeHeaders",
    "NoncurrentVersionTransitions",
    "Tags",
    "Transitions",
];

pub(super) struct RuleKind {
    /// The name of this kind of rule in error messages.
    label: &'static str,
    root: &'static str,
    rule: &'static str,
    /// Whether rules without an ID are numbered here. Otherwise they would get a random ID, and
    /// differ on every run.
    needs_id: bool,
}

pub(super) const CORS: RuleKind =
    RuleKind { label: "CORS", root: "CORSConfiguration", rule: "CORSRule", needs_id: false };
pub(super) const LIFECYCLE: RuleKind =
    RuleKind { label: "lifecycle", root: lifecycle::SETTING, rule: "Rule", needs_id: true };

impl RuleKind {
    pub(super) fn of<'a>(&self, bucket: &'a Bucket) -> Option<&'a String> {
        bucket.settings.get(self.root)
    }

    pub(super) fn set(
        &self,
        store: &Store,
        bucket: &mut Bucket,
        json: Option<&str>,
    ) -> Result<(), Error> {
        let Some(json) = json else { return Ok(()) };
        let refusal = |cause| invalid(format!("invalid {} rules: {cause}", self.label));
        match self.document(json).map_err(refusal)? {
            Some(document) => {
                let xml = admit_setting(store, document).map_err(refusal)?;
                bucket.settings.insert(self.root.to_owned(), xml)
            }
            None => bucket.settings.remove(self.root),
        };
        Ok(())
    }

    /// Converts rules from JSON to an XML document. None if there are no rules.
    fn document(&self, json: &str) -> Result<Option<Element>, String> {
        if json.is_empty() {
            return Ok(None);
        }
        let value: Value = serde_json::from_str(json).map_err(|error| error.to_string())?;
        let list = format!("{}s", self.rule);
        let wrapped = value.as_object().filter(|it| it.len() == 1).and_then(|it| it.get(&list));
        let rules = wrapped.unwrap_or(&value).as_array();
        let rules =
            rules.ok_or(format!("expected a list, or a table that has only the list {list}"))?;
        let mut document = Element::leaf(self.root, "");
        for (number, rule) in (1..).zip(rules) {
            let mut rule = element(self.rule, rule)?;
            if self.needs_id && rule.child("ID").is_none() {
                rule.children.push(Element::leaf("ID", &format!("rule-{number}")));
            }
            document.children.push(rule);
        }
        if document.to_xml().len() > MAX_BYTES {
            return Err(format!("they can have at most {MAX_BYTES} bytes as XML"));
        }
        Ok(Some(document).filter(|it| !it.children.is_empty()))
    }
}

/// Parses the CORS rules that a gateway applies to buckets that have none of their own.
pub fn default_cors(json: &str) -> Result<DefaultCors, String> {
    super::origins::warn_of_unmatchable("default-cors", json);
    CORS.document(json)?.map_or(Ok(DefaultCors::default()), admit_default_cors)
}

/// Converts a JSON value to the XML element `name`. The JSON parser's depth limit bounds the
/// recursion.
pub(super) fn element(name: &str, value: &Value) -> Result<Element, String> {
    let members = match value {
        Value::Object(members) => members,
        Value::String(text) => return Ok(Element::leaf(name, text)),
        Value::Bool(_) | Value::Number(_) => return Ok(Element::leaf(name, &value.to_string())),
        Value::Null => return Err(format!("{name:?} must not be null")),
        Value::Array(_) => {
            return Err(format!(
                "{name:?} must not be a list: the only lists are {}",
                LISTS.join(", ")
            ));
        }
    };
    let mut children = Vec::new();
    for (key, member) in members {
        let is_empty = member.as_array().is_some_and(Vec::is_empty)
            || member.as_object().is_some_and(Map::is_empty);
        if is_empty && (["Filter", "And"].contains(&name) || key == "Prefix") {
            return Err(format!("{key} is empty: leave it out if the rule is for every object"));
        }
        match key.strip_suffix('s').filter(|_| LISTS.contains(&&**key)) {
            Some(singular) => {
                for item in member.as_array().ok_or(format!("{key} must be a list"))? {
                    children.push(element(singular, item)?);
                }
            }
            None => children.push(element(key, member)?),
        }
    }
    Ok(Element::parent(name, children))
}
