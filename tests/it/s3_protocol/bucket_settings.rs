//! What clients expect to read back from lifecycle, CORS and tag settings.

use super::store::Store;
use crate::s3_client::element;

#[test]
fn lifecycle_rules_show_in_responses() {
    const MINIMUM: &str = "x-amz-transition-default-minimum-object-size";
    let store = Store::start();
    let rules = "<LifecycleConfiguration><Rule><ID>old logs</ID><Status>Enabled</Status><Filter><Prefix>log</Prefix>\
        </Filter><Expiration><Date>2200-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";
    for (sent, expected) in
        [("", "all_storage_classes_128K"), ("varies_by_storage_class", "varies_by_storage_class")]
    {
        store.ok("PUT /bucket?lifecycle", &[(MINIMUM, sent)], rules);
        assert_eq!(store.ok("GET /bucket?lifecycle", &[], "").headers[MINIMUM], expected);
    }
    for method in ["PUT", "GET", "HEAD"] {
        let expiration =
            |key| store.ok(&format!("{method} /bucket/{key}"), &[], "").header("x-amz-expiration");
        assert_eq!(
            expiration("log").unwrap(),
            r#"expiry-date="Wed, 01 Jan 2200 00:00:00 GMT", rule-id="old%20logs""#
        );
        assert_eq!(expiration("other"), None);
    }
}

#[test]
fn only_a_named_origin_may_send_credentials() {
    let store = Store::start();
    let rules = "<CORSConfiguration><CORSRule><AllowedMethod>PUT</AllowedMethod><AllowedOrigin>*</AllowedOrigin>\
        <AllowedOrigin>https://app.test</AllowedOrigin></CORSRule></CORSConfiguration>";
    store.ok("PUT /bucket?cors", &[], rules);
    for (origin, expected) in [("https://app.test", Some("true")), ("https://other.test", None)] {
        for request in ["OPTIONS /bucket/a", "OPTIONS /bucket/a?X-Amz-Signature=0"] {
            let answer = store.unsigned(
                request,
                &[("origin", origin), ("access-control-request-method", "PUT")],
                "",
            );
            assert_eq!(
                (answer.status, answer.header("access-control-allow-credentials").as_deref()),
                (200, expected)
            );
        }
    }
}

#[test]
fn the_method_that_a_request_names_selects_the_cors_rule() {
    let store = Store::start();
    let rules = "<CORSConfiguration><CORSRule><AllowedMethod>PUT</AllowedMethod><AllowedOrigin>*</AllowedOrigin>\
        </CORSRule></CORSConfiguration>";
    store.ok("PUT /bucket?cors", &[], rules);
    let headers = [("origin", "https://app.test"), ("access-control-request-method", "PUT")];
    let allowed = |headers| {
        store.unsigned("GET /bucket/a", headers, "").header("access-control-allow-methods")
    };
    assert_eq!((allowed(&headers[..1]), allowed(&headers)), (None, Some("PUT".to_owned())));
}

#[test]
fn a_bucket_can_be_created_with_tags() {
    let store = Store::start();
    let tags = "<Tags><Tag><Key>k</Key><Value>v</Value></Tag></Tags>";
    store.ok(
        "PUT /tagged",
        &[],
        &format!("<CreateBucketConfiguration>{tags}</CreateBucketConfiguration>"),
    );
    assert_eq!(element(&store.text("/tagged?tagging"), "Value"), "v");
}

#[test]
fn an_upload_names_the_rule_that_will_abort_it() {
    let store = Store::start();
    let rules = "<LifecycleConfiguration><Rule><ID>old uploads</ID><Status>Enabled</Status><Prefix>tmp</Prefix>\
        <AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation>\
        </AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>";
    store.ok("PUT /bucket?lifecycle", &[], rules);
    let list_parts = format!("GET {}", store.begin_upload("/bucket/tmp", &[]));
    for request in ["POST /bucket/tmp?uploads", &list_parts] {
        let response = store.ok(request, &[], "");
        assert_eq!(response.header("x-amz-abort-rule-id").unwrap(), "old uploads");
        assert!(response.header("x-amz-abort-date").unwrap().ends_with("GMT"));
    }
    assert!(store.ok("POST /bucket/kept?uploads", &[], "").header("x-amz-abort-date").is_none());
}
