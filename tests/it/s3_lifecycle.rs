//! Lifecycle rules expire what they name, and nothing else.

use std::time::Duration;

use reqwest::Method;

use crate::{
    harness::{Server, eventually},
    s3_client::{Caller, elements},
};

const EXPIRED: &str = "<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>";

fn put_rule(caller: &Caller, rule: &str) -> u16 {
    let rules = format!(
        "<LifecycleConfiguration><Rule><Status>Enabled</Status>{rule}</Rule></LifecycleConfiguration>"
    );
    caller.send(Method::PUT, "/bucket?lifecycle", &[], rules.into()).status
}

/// Which of three objects survive a rule. The one that should expire comes last in key order.
fn survivors(filter: &str) -> Vec<String> {
    let mut server = Server::builder().env("DULSE_S3_GC_GRACE", "1s").start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    for (key, tags) in [("other-tag", "a=b"), ("other-value", "temp=1"), ("tmp/a", "temp=")] {
        let (target, tags) = (format!("/bucket/{key}"), [("x-amz-tagging", tags)]);
        assert_eq!(caller.send(Method::PUT, &target, &tags, Vec::new()).status, 200);
    }
    assert_eq!(put_rule(&caller, &format!("<Filter>{filter}</Filter>{EXPIRED}")), 200);
    server.terminate();
    server.restart();
    eventually("an object expires", Duration::from_secs(30), || {
        Some(elements(&caller.get("/bucket").text(), "Key")).filter(|keys| keys.len() < 3)
    })
}

#[test]
fn a_tag_filter_without_a_value_matches_only_the_empty_tag() {
    assert_eq!(survivors("<Tag><Key>temp</Key></Tag>"), ["other-tag", "other-value"]);
}

#[test]
fn a_prefix_in_cdata_applies() {
    assert_eq!(survivors("<Prefix><![CDATA[tmp/]]></Prefix>"), ["other-tag", "other-value"]);
}

#[test]
fn an_incomplete_or_ambiguous_rule_is_refused() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    for rule in [
        "<Filter/><NoncurrentVersionExpiration/>".to_owned(),
        format!("<Filter>tmp/</Filter>{EXPIRED}"),
        format!("<Filter><prefix>tmp/</prefix></Filter>{EXPIRED}"),
    ] {
        assert_eq!(put_rule(&caller, &rule), 400, "{rule}");
    }
    assert_eq!(caller.get("/bucket?lifecycle").status, 404);
}
