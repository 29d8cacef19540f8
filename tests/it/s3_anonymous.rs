//! The policy of `mc anonymous set download` exposes one prefix. `dulse-s3` tests each operation.

use serde_json::{Value, json};

use crate::{
    http::raw,
    s3_client::elements,
    s3_protocol::store::{Store, refused},
};

const PRIVATE_KEYS: [&str; 6] =
    ["prefix2/a", "prefix", "prefixa", "Prefix/a", "other/prefix/a", "private"];

/// The policy that `mc` writes for `bucket/prefix/`.
fn download_policy() -> Value {
    let everyone = json!({"AWS": ["*"]});
    json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": everyone, "Sid": "", "Action": ["s3:GetBucketLocation"],
         "Resource": ["arn:aws:s3:::bucket"]},
        {"Effect": "Allow", "Principal": everyone, "Sid": "", "Action": ["s3:ListBucket"],
         "Resource": ["arn:aws:s3:::bucket"], "Condition": {"StringEquals": {"s3:prefix": ["prefix/"]}}},
        {"Effect": "Allow", "Principal": everyone, "Sid": "", "Action": ["s3:GetObject"],
         "Resource": ["arn:aws:s3:::bucket/prefix/*"]},
    ]})
}

fn store_with_public_prefix() -> Store {
    let store = Store::start();
    store.ok("PUT /bucket/prefix/a", &[], "public");
    for key in PRIVATE_KEYS {
        store.ok(&format!("PUT /bucket/{key}"), &[], "secret content");
    }
    store.ok("PUT /bucket?policy", &[], &download_policy().to_string());
    store
}

#[test]
fn the_download_policy_of_mc_exposes_its_prefix_and_is_returned_as_it_was_written() {
    let store = store_with_public_prefix();
    // `mc anonymous get` recognizes the policy by its statements.
    assert_eq!(store.ok("GET /bucket?policy", &[], "").json(), download_policy());
    assert_eq!(store.unsigned("GET /bucket/prefix/a", &[], "").text(), "public");
    for query in ["prefix=prefix/", "list-type=2&prefix=prefix%2F"] {
        let listing = store.unsigned(&format!("GET /bucket?{query}"), &[], "").text();
        assert_eq!(elements(&listing, "Key"), ["prefix/a"]);
    }
    for key in PRIVATE_KEYS {
        refused(store.unsigned(&format!("GET /bucket/{key}"), &[], ""), 403, "AccessDenied");
    }
}

/// Each may be refused in any way, or be answered from within the prefix.
#[test]
fn an_ambiguous_request_reveals_nothing_outside_a_public_prefix() {
    let store = store_with_public_prefix();
    for target in [
        "/bucket/prefix/../private",
        "/bucket/prefix/%2E%2E/private",
        "/bucket/prefix%2F..%2Fprivate",
        "/bucket?prefix=prefix/&prefix=",
        "/bucket?prefix=&prefix=prefix/",
        "/bucket?prefix=prefix/&marker=other",
        "/bucket?list-type=2&prefix=prefix/&start-after=prefix/z",
    ] {
        // An HTTP library would resolve the dots itself.
        let host = &store.caller.host;
        let request = format!("GET {target} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
        let response = raw(host, [request.into_bytes()]);
        assert!(
            response.starts_with("HTTP/1.1 2") || response.starts_with("HTTP/1.1 4"),
            "{response}"
        );
        assert!(!response.contains("secret content"), "{target}");
        let keys = elements(&response, "Key");
        assert!(keys.iter().all(|key| !PRIVATE_KEYS.contains(&key.as_str())), "{target}: {keys:?}");
    }
}
