//! Converts bucket settings from the AWS CLI's JSON to S3's XML, which is then validated like the
//! body of a request. The conversion drops no field, because a lifecycle rule without its filter
//! would delete too much.

use dulse_s3_gateway::api::{
    DefaultCors,
    bucket::setting_table::{CORS, DeclaredAs, LIFECYCLE, SETTINGS, Setting, WEBSITE},
    foreign::admit_default_cors,
};
use dulse_s3_store::{
    auth::registry::invalid,
    error::Error,
    metadata::{rows::Bucket, store::Store, xml::Element},
};
use serde_json::{Map, Value};

use super::declared::DeclaredBucket;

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
/// The JSON field whose list keeps its own element around the items.
const WRAPPED_LIST: &str = "RoutingRules";

/// A setting that a declaration can give as a document.
pub(super) struct Document<'a> {
    setting: &'static Setting,
    pub(super) declared_as: DeclaredAs,
    /// The declared JSON. `None` keeps the stored setting.
    pub(super) json: Option<&'a str>,
}

pub(super) fn of(bucket: &DeclaredBucket) -> impl Iterator<Item = Document<'_>> {
    SETTINGS.into_iter().filter_map(|setting| {
        let json = field_of(bucket, setting)?.as_deref();
        Some(Document { setting, declared_as: setting.declared_as?, json })
    })
}

fn field_of<'a>(bucket: &'a DeclaredBucket, setting: &Setting) -> Option<&'a Option<String>> {
    let fields = [(CORS, &bucket.cors), (LIFECYCLE, &bucket.lifecycle), (WEBSITE, &bucket.website)];
    fields.into_iter().find(|(known, _)| known.root() == setting.root()).map(|(_, field)| field)
}

impl Document<'_> {
    pub(super) fn stored_in<'b>(&self, bucket: &'b Bucket) -> Option<&'b String> {
        bucket.settings.get(self.setting.root())
    }

    pub(super) fn set(&self, store: &Store, bucket: &mut Bucket) -> Result<(), Error> {
        let Self { setting, declared_as, json: Some(json) } = *self else { return Ok(()) };
        let refusal = |cause| invalid(format!("invalid {}: {cause}", declared_as.label));
        let Some(document) = parse(setting, json).map_err(refusal)? else {
            bucket.settings.remove(setting.root());
            return Ok(());
        };
        // A stricter release must not fail the start of a gateway whose file has not changed.
        if self.stored_in(bucket).is_some_and(|xml| setting.is_stored_as(&document, xml)) {
            return Ok(());
        }
        let xml = setting.admit(store, document).map_err(refusal)?;
        bucket.settings.insert(setting.root().to_owned(), xml);
        Ok(())
    }
}

/// Converts a setting from JSON to an XML document. None if the JSON removes the setting.
fn parse(setting: &Setting, json: &str) -> Result<Option<Element>, String> {
    if json.is_empty() {
        return Ok(None);
    }
    let value: Value = serde_json::from_str(json).map_err(|error| error.to_string())?;
    match setting.declared_as.and_then(|it| it.rule) {
        Some(rule) => rules(setting.root(), rule, &value),
        None if value.is_object() => element(setting.root(), &value).map(Some),
        None => Err("expected a table, or \"\" to remove it".to_owned()),
    }
}

fn rules(root: &str, name: &str, value: &Value) -> Result<Option<Element>, String> {
    let list = format!("{name}s");
    let wrapped = value.as_object().filter(|it| it.len() == 1).and_then(|it| it.get(&list));
    let rules = wrapped.unwrap_or(value).as_array();
    let rules =
        rules.ok_or(format!("expected a list, or a table that has only the list {list}"))?;
    let mut document = Element::leaf(root, "");
    for (number, rule) in (1..).zip(rules) {
        let mut rule = element(name, rule)?;
        // A lifecycle rule would otherwise get a random ID, and differ on every run.
        if root == LIFECYCLE.root() && rule.child("ID").is_none() {
            rule.children.push(Element::leaf("ID", &format!("rule-{number}")));
        }
        document.children.push(rule);
    }
    if document.to_xml().len() > MAX_BYTES {
        return Err(format!("they can have at most {MAX_BYTES} bytes as XML"));
    }
    Ok(Some(document).filter(|it| !it.children.is_empty()))
}

/// Parses the CORS rules that a gateway applies to buckets that have none of their own.
pub fn default_cors(json: &str) -> Result<DefaultCors, String> {
    super::origins::warn_of_unmatchable("default-cors", json);
    parse(&CORS, json)?.map_or(Ok(DefaultCors::default()), admit_default_cors)
}

/// Converts a JSON value to the XML element `name`. The JSON parser's depth limit bounds the
/// recursion.
fn element(name: &str, value: &Value) -> Result<Element, String> {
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
        let is_list = LISTS.contains(&&**key) || key == WRAPPED_LIST;
        let Some(singular) = key.strip_suffix('s').filter(|_| is_list) else {
            children.push(element(key, member)?);
            continue;
        };
        let items = member.as_array().ok_or(format!("{key} must be a list"))?;
        let items: Vec<_> =
            items.iter().map(|item| element(singular, item)).collect::<Result<_, _>>()?;
        if key == WRAPPED_LIST {
            children.push(Element::parent(key, items));
        } else {
            children.extend(items);
        }
    }
    Ok(Element::parent(name, children))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_declaration_has_a_field_for_each_setting_that_the_table_declares() {
        for setting in SETTINGS {
            let has_field = field_of(&DeclaredBucket::default(), setting).is_some();
            assert_eq!(has_field, setting.declared_as.is_some(), "{}", setting.root());
        }
    }
}
