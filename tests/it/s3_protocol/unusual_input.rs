//! Input is stored so that a client can read it back, or else is refused with a short error.

use super::store::{Store, refused};

fn lifecycle(content: &str) -> String {
    format!(
        "<LifecycleConfiguration><Rule><Status>Enabled</Status>{content}</Rule></LifecycleConfiguration>"
    )
}

const EXPIRATION: &str = "<Expiration><Days>1</Days></Expiration>";

#[test]
fn an_attribute_cannot_widen_a_filter() {
    let store = Store::start();
    let with = |filter: &str| lifecycle(&format!("{filter}{EXPIRATION}"));
    let by_default =
        r#"<!DOCTYPE LifecycleConfiguration [<!ATTLIST Filter Prefix CDATA "logs/">]>"#;
    for body in [with(r#"<Filter Prefix="logs/"/>"#), by_default.to_owned() + &with("<Filter/>")] {
        refused(store.signed("PUT /bucket?lifecycle", &[], &body), 400, "MalformedXML");
    }
    store.ok("PUT /bucket?lifecycle", &[], &with(r#"<Filter xmlns="" xmlns:a="b"/>"#));
}

#[test]
fn a_tag_that_xml_cannot_return_is_refused() {
    let store = Store::start();
    for tags in ["job=%1B", "%01=a", "job=%EF%BF%BF"] {
        refused(store.signed("PUT /bucket/key", &[("x-amz-tagging", tags)], ""), 400, "InvalidTag");
    }
}

#[test]
fn metadata_in_another_character_set_is_stored_as_it_was_sent() {
    let store = Store::start();
    let subject = "=?ISO-8859-1?Q?caf=E9?=";
    store.ok("PUT /bucket/key", &[("x-amz-meta-subject", subject)], "");
    assert_eq!(
        store.ok("HEAD /bucket/key", &[], "").header("x-amz-meta-subject").unwrap(),
        subject
    );
}

#[test]
fn an_error_does_not_repeat_all_of_a_long_input() {
    let store = Store::start();
    let long = "é".repeat(200_000);
    for (subresource, body) in [
        ("tagging", format!("<Tagging><TagSet><Tag><Key>{long}</Key></Tag></TagSet></Tagging>")),
        ("lifecycle", lifecycle(&format!("<ID>{long}</ID><Filter/>{EXPIRATION}"))),
    ] {
        let error = store.signed(&format!("PUT /bucket?{subresource}"), &[], &body);
        assert!(
            error.status == 400 && error.body.len() < 20_000,
            "{subresource}: {}",
            error.body.len()
        );
    }
}
