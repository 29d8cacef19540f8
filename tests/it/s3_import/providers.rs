//! Sources that lack a part of S3's API, or refuse a request, simulated by a proxy.

use std::sync::atomic::{AtomicBool, Ordering};

use super::{CUT_OVER, Stores, other_stores::document, put_parts};
use crate::{rewriting_proxy::bare, s3_client::PART_BYTES};

fn error(status: &str, fields: &str) -> String {
    document(&format!("<Error>{fields}</Error>")).replace("200 OK", status)
}

fn without_headers(response: &str, prefix: &str) -> String {
    response.split_inclusive("\r\n").filter(|line| !line.starts_with(prefix)).collect()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_checksum_without_its_part_count_or_type_is_imported() {
    let mut stores = Stores::start();
    let parts = [(1, PART_BYTES), (2, 3)];
    let algorithm = ("x-amz-checksum-algorithm", "CRC32");
    put_parts(&stores.source, "composite", &[algorithm], parts);
    stores.rewrite(|_, response| {
        without_headers(&response, "x-amz-checksum-type").replace("==-2\r\n", "==\r\n")
    });
    stores.expect(CUT_OVER, 0, &[" 1 copied", " 0 warnings"]);
    stores.assert_equal();

    put_parts(&stores.source, "whole", &[algorithm, ("x-amz-checksum-type", "FULL_OBJECT")], parts);
    stores.expect(CUT_OVER, 0, &["whole (version null): its ETag matches", " 2 verified"]);
}

#[test]
fn a_listing_in_place_of_a_subresource_means_that_it_is_not_supported() {
    let mut stores = Stores::start();
    stores.source.enable_versioning();
    stores.put("key", "old");
    stores.put("key", "new");
    stores.rewrite(|request, response| {
        let is_known = ["list-type=", "versioning="].iter().any(|it| request.contains(it));
        if request.starts_with("GET /bucket?") && !is_known {
            document(
                "<?xml version=\"1.0\"?>\n<ListBucketResult><Name>bucket</Name></ListBucketResult>",
            )
        } else {
            response
        }
    });
    stores.expect(&[], 0, &["only the current objects are copied", " 1 copied", " 1 warnings"]);
    assert_eq!(stores.local.text("/bucket/key"), "new");
}

#[test]
fn a_source_without_versions_gets_no_version_id() {
    let mut stores = Stores::start();
    for key in ["deleted", "kept", "too"] {
        stores.put(key, "text");
    }
    stores.rewrite(|request, response| {
        if request.contains("version") { bare("501 Not Implemented") } else { response }
    });
    stores.expect(&[], 0, &[" 3 copied"]);
    stores.delete("/bucket/deleted");
    stores.expect(CUT_OVER, 0, &[" 1 deleted; 2 already here, 0 left out", " 0 warnings"]);
}

#[test]
fn a_denied_request_is_named_with_its_permission() {
    let mut stores = Stores::start();
    stores.put("key", "text");
    for (denied, phrases) in [
        ("GET / ", &["ListBuckets, which needs s3:ListAllMyBuckets"][..]),
        ("versioning=", &["GetBucketVersioning, which needs s3:GetBucketVersioning"]),
        ("versions=", &["ListObjectVersions, which needs s3:ListBucketVersions"]),
        ("key?versionId", &["needs s3:GetObjectVersion", " 1 left out", "repeat the command"]),
    ] {
        stores.rewrite(move |request, response| {
            let refusal = error("403 Forbidden", "<Code>AccessDenied</Code>");
            if request.contains(denied) { refusal } else { response }
        });
        stores.expect(&[], 1, phrases);
    }
}

#[test]
fn a_key_without_a_latest_version_is_not_revived() {
    let mut stores = Stores::start();
    stores.source.enable_versioning();
    stores.put("deleted", "text");
    stores.put("served", "text");
    stores.rewrite(|request, response| match response.find("<ListVersionsResult") {
        Some(start) => document(&response[start..].replace("<IsLatest>true", "<IsLatest>false")),
        None if request.starts_with("GET /bucket/deleted ") => bare("404 Not Found"),
        None => response,
    });
    stores.expect(&[], 1, &["failed: bucket/deleted: ", "would revive it", " 1 left out"]);
    assert_eq!(stores.local_keys(), ["served"]);
}

#[test]
fn verification_finds_uncounted_tags_and_unknown_locks() {
    let mut stores = Stores::start();
    stores.source.ok("PUT /bucket/key", &[("x-amz-tagging", "a=b")], "text");
    stores.rewrite(|_, response| without_headers(&response, "x-amz-tagging"));
    stores.import(&["--verify"]);
    stores.assert_equal();

    let hold = "\r\nx-amz-object-lock-event-hold: ON\r\n";
    stores.rewrite(|_, response| response.replacen("\r\n", hold, 1));
    stores.expect(&["--verify"], 1, &["its lock x-amz-object-lock-event-hold is not copied"]);
}

#[test]
fn every_page_of_buckets_is_imported() {
    let mut stores = Stores::start();
    stores.put("key", "text");
    stores.source.ok("PUT /first", &[], "");
    let listing = stores.source.text("/");
    stores.rewrite(move |request, response| {
        let page = |name: &str, token: &str| {
            let mut entries =
                listing.split("<Bucket>").map(|it| it.split("</Bucket>").next().unwrap());
            let entry = entries.find(|it| it.contains(&format!("<Name>{name}<"))).unwrap();
            document(&format!(
                "<ListAllMyBucketsResult><Buckets><Bucket>{entry}</Bucket></Buckets>\
                 <ContinuationToken>{token}</ContinuationToken></ListAllMyBucketsResult>"
            ))
        };
        match request.split(' ').nth(1) {
            Some("/") => page("first", "next"),
            Some("/?continuation-token=next") => page("bucket", ""),
            _ => response,
        }
    });
    stores.import(&[]);
    stores.assert_equal();
    stores.local.ok("HEAD /first", &[], "");
}

#[test]
fn a_first_request_that_is_throttled_is_retried_and_another_region_is_named() {
    let mut stores = Stores::start();
    stores.put("key", "text");
    let is_first = AtomicBool::new(true);
    stores.rewrite(move |_, response| {
        let throttled = error("503 Service Unavailable", "<Code>SlowDown</Code>");
        if is_first.swap(false, Ordering::Relaxed) { throttled } else { response }
    });
    stores.expect(&[], 0, &[" 1 copied"]);

    let fields = "<Code>AuthorizationHeaderMalformed</Code><Region>eu-west-3</Region>";
    stores.rewrite(|_, _| error("400 Bad Request", fields));
    stores.expect(&[], 1, &["the region is eu-west-3"]);
}

#[test]
fn a_website_rule_with_a_leading_slash_is_imported_and_loads() {
    let website = "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument>\
        <RoutingRules><RoutingRule><Condition><KeyPrefixEquals>/old/</KeyPrefixEquals></Condition>\
        <Redirect><ReplaceKeyPrefixWith>/new/</ReplaceKeyPrefixWith></Redirect></RoutingRule>\
        </RoutingRules></WebsiteConfiguration>";
    let mut stores = Stores::start();
    stores.rewrite(
        |request, response| if request.contains("website=") { document(website) } else { response },
    );
    stores.expect(&[], 0, &[" 0 warnings"]);
    assert!(stores.local.text("/bucket?website").contains("/new/"));
}

#[test]
fn tags_that_the_source_does_not_count_or_tell_are_never_removed() {
    let mut stores = Stores::start();
    stores.source.ok("PUT /bucket/key", &[("x-amz-tagging", "a=b")], "text");
    stores.import(&[]);
    stores.rewrite(|_, response| without_headers(&response, "x-amz-tagging"));
    stores.expect(&["bucket", "--overwrite"], 0, &[" 0 copied"]);
    for status in ["400 Bad Request", "405 Method Not Allowed"] {
        stores.rewrite(move |request, response| {
            let refusal = error(status, "<Code>InvalidRequest</Code>");
            let uncounted = without_headers(&response, "x-amz-tagging");
            if request.contains("/key?") && request.contains("tagging") {
                refusal
            } else {
                uncounted
            }
        });
        stores.expect(&["--verify"], 0, &["cannot verify the objects' tags", " 1 verified"]);
        stores.expect(&["bucket", "--overwrite"], 0, &[" 0 copied"]);
    }
    stores.assert_equal();
}

#[test]
fn versions_of_an_earlier_import_are_not_counted_as_left_out() {
    let stores = Stores::start();
    stores.source.enable_versioning();
    stores.put("key", "old");
    stores.put("key", "new");
    stores.import(&[]);
    stores.expect(&["bucket", "--overwrite"], 0, &["2 already here, 0 left out"]);
    stores.local.ok("PUT /bucket/key", &[], "local");
    stores.expect(&[], 1, &["2 already here, 0 left out", "also written here"]);
}
