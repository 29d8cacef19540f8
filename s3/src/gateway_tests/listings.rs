//! A listing reveals nothing about keys outside its prefix or inside a common prefix, whatever its marker.

use super::memory_gateway::{Caller, MemoryGateway};

/// Each listing, up to the value of its marker.
const LISTINGS: [&str; 8] = [
    "marker=",
    "list-type=2&start-after=",
    "list-type=2&continuation-token=",
    "versions&key-marker=",
    "versions&version-id-marker=null&key-marker=",
    "versions&version-id-marker=0000000000000000&key-marker=",
    "uploads&key-marker=",
    "uploads&upload-id-marker=0&key-marker=",
];

/// A bucket with this key among others, and a user who may list only one level of `prefix`.
async fn bucket_with(hidden: &str, prefix: &str) -> (MemoryGateway, Caller) {
    let cluster = MemoryGateway::new().await;
    for key in ["a/1", hidden, "z/1/1"] {
        cluster.as_root(&format!("PUT /bucket/{key}"), "").await;
        cluster.begin_upload(&cluster.root, &format!("/bucket/{key}"), &[]).await;
    }
    cluster.enable_versioning().await;
    cluster.as_root(&format!("PUT /bucket/{hidden}"), "").await;
    let condition = format!(r#"{{"StringEquals":{{"s3:prefix":"{prefix}","s3:delimiter":"/"}}}}"#);
    let user = cluster.user("bob", &[&format!("Allow s3:ListBucket* bucket {condition}")]).await;
    (cluster, user)
}

#[tokio::test]
async fn a_listing_is_the_same_whatever_the_hidden_keys_are() {
    let markers =
        ["b", "finance", "finance/", "finance/a", "finance/k", "finance/m%00", "finance/z"];
    for prefix in ["", "z/"] {
        let worlds =
            [bucket_with("finance/a", prefix).await, bucket_with("finance/x", prefix).await];
        for (listing, marker) in LISTINGS.iter().flat_map(|it| markers.map(|marker| (it, marker))) {
            for limit in [1, 1_000] {
                let size = if listing.starts_with("uploads") { "max-uploads" } else { "max-keys" };
                let request = format!(
                    "GET /bucket?prefix={prefix}&delimiter=%2F&{size}={limit}&{listing}{marker}"
                );
                let mut answers = Vec::new();
                for (cluster, user) in &worlds {
                    let answer = cluster.plain(user, &request).await;
                    assert!(answer.status == 200 || marker.contains("%00"), "{answer:?}");
                    answers.push((answer.status == 200).then_some(answer.text));
                }
                assert_eq!(answers[0], answers[1], "{request}");
            }
        }
    }
}

#[tokio::test]
async fn a_common_prefix_is_listed_only_if_it_sorts_after_the_marker() {
    let (cluster, user) = bucket_with("finance/x", "").await;
    for listing in LISTINGS {
        for (marker, first) in [("finance", "finance/"), ("finance/", "z/"), ("finance/k", "z/")] {
            let request = format!("GET /bucket?prefix=&delimiter=%2F&{listing}{marker}");
            let text = cluster.plain(&user, &request).await.ok().text;
            let (_, listed) = text.split_once("<CommonPrefixes><Prefix>").unwrap();
            assert!(listed.starts_with(first), "{request}: {text}");
        }
    }
}
