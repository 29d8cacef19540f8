//! Lifecycle rules expire what they name, and nothing else.

use std::time::Duration;

use reqwest::Method;

use crate::{
    harness::{Server, eventually},
    s3_client::{Caller, elements},
    s3_protocol::store::Store,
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
        let target = format!("/bucket/{key}");
        let tags = [("x-amz-tagging", tags)];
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

fn keep_newer(count: u32) -> String {
    format!(
        "<Filter><Prefix>tmp/</Prefix></Filter><NoncurrentVersionExpiration>\
         <NewerNoncurrentVersions>{count}</NewerNoncurrentVersions></NoncurrentVersionExpiration>"
    )
}

/// The rule of `mc ilm rule add --noncurrent-expire-newer 3`.
#[test]
fn a_rule_without_days_keeps_the_current_and_the_newest_noncurrent_versions() {
    let mut store = Store::with(Server::builder().env("DULSE_S3_GC_GRACE", "1s"));
    store.enable_versioning();
    let put = |key| store.ok(&format!("PUT /bucket/{key}"), &[], "").header("x-amz-version-id");
    let mut expected = Vec::new();
    for (key, count, kept) in [("other", 6, 6), ("tmp/few", 4, 4), ("tmp/many", 7, 4)] {
        let versions: Vec<_> = (0..count).map(|_| put(key).unwrap()).collect();
        expected.extend(versions.into_iter().rev().take(kept));
    }
    assert_eq!(put_rule(&store.caller, &keep_newer(3)), 200);
    assert!(!store.text("/bucket?lifecycle").contains("NoncurrentDays"));
    store.server.terminate();
    store.server.restart();
    let left = eventually("versions expire", Duration::from_secs(90), || {
        let listed = store.caller.get("/bucket?versions");
        let versions = elements(&listed.text(), "VersionId");
        (listed.status == 200 && versions.len() <= expected.len()).then_some(versions)
    });
    assert_eq!(left, expected);
}

#[test]
fn an_incomplete_or_ambiguous_rule_is_refused() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    for rule in [
        "<Filter/><NoncurrentVersionExpiration/>".to_owned(),
        "<Filter/>".to_owned(),
        "<Filter/><Expiration/>".to_owned(),
        "<Filter/><Expiration><Days>1e3</Days></Expiration>".to_owned(),
        "<Filter/><Expiration><Date>0001-01-01T00:00:00Z</Date></Expiration>".to_owned(),
        keep_newer(0),
        keep_newer(101),
        format!("<Filter><And>{0}{0}</And></Filter>{EXPIRED}", "<Tag><Key>a</Key></Tag>"),
        format!(
            "<Filter><And><ObjectSizeGreaterThan>9</ObjectSizeGreaterThan>\
             <ObjectSizeLessThan>5</ObjectSizeLessThan></And></Filter>{EXPIRED}"
        ),
        format!("<Filter>tmp/</Filter>{EXPIRED}"),
        format!("<Filter><prefix>tmp/</prefix></Filter>{EXPIRED}"),
    ] {
        assert_eq!(put_rule(&caller, &rule), 400, "{rule}");
    }
    assert_eq!(caller.get("/bucket?lifecycle").status, 404);
}
