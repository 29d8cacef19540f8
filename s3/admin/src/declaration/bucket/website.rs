//! Converts a website configuration from the AWS CLI's JSON to S3's XML, which is then validated
//! like the body of a request.

use dulse_s3_gateway::api::foreign::admit_setting;
use dulse_s3_store::{
    auth::registry::invalid,
    error::Error,
    metadata::{rows::Bucket, store::Store, website::SETTING, xml::Element},
};
use serde_json::Value;

use crate::declaration::rules::element;

pub(super) fn of(bucket: &Bucket) -> Option<&String> {
    bucket.settings.get(SETTING)
}

pub(super) fn set(store: &Store, bucket: &mut Bucket, json: Option<&str>) -> Result<(), Error> {
    match json {
        None => {}
        Some("") => _ = bucket.settings.remove(SETTING),
        Some(json) => {
            let xml = document(json).and_then(|document| admit_setting(store, document));
            let xml = xml.map_err(|cause| invalid(format!("cannot set the website: {cause}")))?;
            bucket.settings.insert(SETTING.to_owned(), xml);
        }
    }
    Ok(())
}

fn document(json: &str) -> Result<Element, String> {
    let value: Value = serde_json::from_str(json).map_err(|error| error.to_string())?;
    let members = value.as_object().ok_or("expected a table, or \"\" to remove it")?;
    let mut children = Vec::new();
    for (name, member) in members {
        children.push(if name == "RoutingRules" {
            let rules = member.as_array().ok_or("RoutingRules must be a list")?;
            let rules = rules.iter().map(|rule| element("RoutingRule", rule));
            Element::parent(name, rules.collect::<Result<Vec<_>, _>>()?)
        } else {
            element(name, member)?
        });
    }
    Ok(Element::parent(SETTING, children))
}
