//! Any key and any version survives any page boundary.

use super::store::{Store, encode};
use crate::s3_client::{element, elements};

#[test]
#[ignore = "scenario"]
fn scenario_deleting_each_page_of_versions_leaves_none() {
    let store = Store::start();
    store.enable_versioning();
    for page_size in [1, 2, 4] {
        for key in "aaabbbccc".chars() {
            store.ok(&format!("PUT /bucket/{key}"), &[], "");
        }
        let mut markers = Some(String::new());
        let mut count = 0;
        while let Some(query) = markers {
            let page = store.text(&format!("/bucket?versions&max-keys={page_size}{query}"));
            assert_eq!(element(&page, "IsLatest"), "true");
            for (key, id) in elements(&page, "Key").into_iter().zip(elements(&page, "VersionId")) {
                store.ok(&format!("DELETE /bucket/{key}?versionId={id}"), &[], "");
                count += 1;
            }
            let next = elements(&page, "NextKeyMarker").pop();
            markers = next.map(|key| {
                format!(
                    "&key-marker={key}&version-id-marker={}",
                    element(&page, "NextVersionIdMarker")
                )
            });
        }
        assert_eq!(count, 9);
    }
    store.ok("DELETE /bucket", &[], "");
}

#[test]
fn keys_with_control_characters_are_listed_exactly() {
    let store = Store::start();
    let keys = ["!encoded:z", "a\u{1}", "a\n", "a\r", "a ", "a%0D", "a+"].map(encode);
    for key in &keys {
        store.ok(&format!("PUT /bucket/{key}"), &[], "");
    }
    for query in ["", "list-type=2", "versions"] {
        assert!(store.text(&format!("/bucket?{query}")).contains("<Key>a&#13;</Key>"));
    }
    let mut listed = Vec::new();
    let mut next = Some(String::new());
    while let Some(token) = next {
        assert!(token.chars().all(|char| char.is_ascii_graphic() && char != '&'), "{token:?}");
        let page = store.text(&format!(
            "/bucket?list-type=2&encoding-type=url&max-keys=1&continuation-token={}",
            encode(&token)
        ));
        listed.extend(elements(&page, "Key"));
        next = elements(&page, "NextContinuationToken").pop();
    }
    assert_eq!(listed, keys);
}

#[test]
fn uploads_of_one_key_are_listed_oldest_first() {
    let store = Store::start();
    let begun: Vec<String> = (0..8).map(|_| store.begin_upload("/bucket/a", &[])).collect();
    let listed = elements(&store.text("/bucket?uploads"), "UploadId");
    assert!(listed.iter().map(|id| format!("/bucket/a?uploadId={id}")).eq(begun));
}

#[test]
fn a_client_that_decodes_the_prefix_gets_the_one_that_it_sent() {
    let store = Store::start();
    for (prefix, returned) in
        [("c++/", "c%2B%2B/"), ("t=10%3A00/", "t%3D10%253A00/"), ("a é/", "a é/")]
    {
        let page = store.text(&format!("/bucket?encoding-type=url&prefix={}", encode(prefix)));
        assert_eq!(element(&page, "Prefix"), returned);
    }
}

#[test]
fn a_token_needs_no_unescaping_and_an_earlier_one_still_works() {
    let store = Store::start();
    for key in ["R&D<'a'>/1", "R&D<'a'>/2"] {
        store.ok(&format!("PUT /bucket/{}", encode(key)), &[], "");
    }
    let token = element(&store.text("/bucket?list-type=2&max-keys=1"), "NextContinuationToken");
    assert!(!token.contains(['&', '<', '\'']), "{token}");
    for token in [&*token, "R&D<'a'>/1"] {
        let page = store.text(&format!("/bucket?list-type=2&continuation-token={}", encode(token)));
        assert!(
            element(&page, "KeyCount") == "1" && element(&page, "Key").ends_with("/2"),
            "{page}"
        );
    }
}
