//! The quirks of MinIO, AWS, SeaweedFS and Garage, simulated by a proxy.

use super::{CUT_OVER, Stores};
use crate::{rewriting_proxy::bare, s3_client::element};

pub(super) fn document(xml: &str) -> String {
    format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{xml}", xml.len())
}

#[test]
#[ignore = "scenario"]
fn scenario_what_a_source_hides_or_dulse_lacks_is_named() {
    let mut stores = Stores::start();
    stores.put("reports", "text");
    stores.source.ok("POST /bucket/open?uploads", &[], "");
    stores.rewrite(|request, response| match request {
        _ if request.contains("encryption=") => document(
            "<ServerSideEncryptionConfiguration><Rule><BucketKeyEnabled>true</BucketKeyEnabled>\
             <BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType></BlockedEncryptionTypes>\
             </Rule></ServerSideEncryptionConfiguration>",
        ),
        _ if request.contains("requestPayment=") => {
            document("<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>")
        }
        _ if request.contains("versions=") => {
            let response = response.replace("STANDARD", "GLACIER_");
            response.replacen("\r\n", "\r\nserver: MinIO\r\n", 1)
        }
        _ => response,
    });
    let warnings = [
        "Keys that MinIO hides",
        "BlockedEncryptionTypes is not copied",
        "requestPayment setting is not copied",
        "storage classes are not copied",
        "unfinished multipart uploads are not copied",
        "5 warnings",
    ];
    stores.expect(&["--verify"], 0, &warnings);
    stores.assert_equal();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_changed_creation_date_has_to_be_accepted_once() {
    let mut stores = Stores::start();
    stores.put("old", "text");
    stores.import(&[]);
    let created = element(&stores.source.text("/"), "CreationDate");
    for year in ["2001", "2002"] {
        let created = created.clone();
        stores.rewrite(move |request, response| {
            if request.starts_with("GET / ") {
                response.replace(&created, &[year, &created[4..]].concat())
            } else {
                response
            }
        });
        stores.expect(&[], 1, &["another creation date"]);
        stores.import(&["bucket", "--same-source"]);
        stores.put(year, "text");
        assert_eq!(stores.import(&[])["copied"], 1);
    }
}

/// Removes the versions under `a-b/` from a listing of versions.
fn without_sibling(response: &str) -> String {
    let xml = &response[response.find("<ListVersionsResult").unwrap()..];
    let entries = xml.split_inclusive("</Version>").map(|entry| {
        if entry.contains("<Key>a-b") { entry.split("<Version>").next().unwrap() } else { entry }
    });
    document(&entries.collect::<String>())
}

#[test]
#[ignore = "scenario"]
fn scenario_keys_that_the_listing_of_versions_skips_are_copied_or_reported() {
    let mut stores = Stores::start();
    stores.source.enable_versioning();
    let oldest = stores.put("a-b/1", "old");
    for key in ["a/1", "a-b/1", "a-b/10", "z"] {
        stores.put(key, "text");
    }
    stores.rewrite(|request, response| {
        if request.contains("versions=") { without_sibling(&response) } else { response }
    });
    stores.expect(&[], 1, &["failed: bucket/a-b/1:", "does not list it as a version", " 2 copied"]);

    stores.rewrite(|request, response| {
        let is_whole_bucket = request.contains("versions=") && !request.contains("prefix=");
        if is_whole_bucket { without_sibling(&response) } else { response }
    });
    stores.expect(CUT_OVER, 0, &["lacked some keys", " 3 copied"]);
    stores.assert_equal();

    stores.put("a-b/10", "newer");
    stores.expect(CUT_OVER, 0, &["6 versions listed", " 1 copied", " 0 deleted"]);
    stores.assert_equal();

    stores.put("a-b/10", "newest");
    stores.delete(&oldest);
    stores.rewrite(|request, response| {
        if request.contains("versions=") { without_sibling(&response) } else { response }
    });
    stores.expect(CUT_OVER, 1, &["does not list it as a version", " 0 deleted"]);
}

fn from_seaweedfs(response: &str) -> String {
    response.replacen("\r\n", "\r\nserver: SeaweedFS 30GB 4.48\r\n", 1)
}

#[test]
#[ignore = "scenario"]
fn scenario_histories_that_seaweedfs_cuts_or_skips_at_the_end_of_a_page_arrive_whole() {
    let mut stores = Stores::start();
    stores.source.enable_versioning();
    for key in ["a/1", "a/2", "a-b/cut", "a-b/cut", "a.b/deleted"] {
        stores.put(key, "text");
    }
    stores.delete("/bucket/a.b/deleted");
    // The first page has one version of `a-b/cut`, and ends with `a/1`.
    let listing = stores.source.text("/bucket?versions");
    let entry = |key: &str| {
        let mut entries = listing.split("<Version>").skip(1);
        let entry = entries.find(|entry| element(entry, "Key") == key).unwrap();
        format!("<Version>{}</Version>", entry.split("</Version>").next().unwrap())
    };
    let first_page = document(&format!(
        "<ListVersionsResult><IsTruncated>true</IsTruncated><NextKeyMarker>a/1</NextKeyMarker>\
         {}{}</ListVersionsResult>",
        entry("a-b/cut"),
        entry("a/1")
    ));
    stores.rewrite(move |request, response| {
        let is_first = request.contains("versions=")
            && !request.contains("prefix=")
            && !request.contains("key-marker=");
        from_seaweedfs(if is_first { &first_page } else { &response })
    });
    for copied in [" 6 copied", " 0 copied"] {
        stores.expect(CUT_OVER, 0, &["6 versions listed", copied, " 1 warnings"]);
        stores.assert_equal();
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_the_default_settings_of_garage_and_seaweedfs_are_not_reported() {
    let mut stores = Stores::start();
    stores.put("key", "text");
    let garage_with = |keys: &[&str]| {
        let grants =
            keys.iter().map(|id| format!("<Grant><Grantee><ID>{id}</ID></Grantee></Grant>"));
        let acl = document(&format!(
            "<AccessControlPolicy><AccessControlList>{}</AccessControlList></AccessControlPolicy>",
            grants.collect::<Vec<_>>().concat()
        ));
        move |request: &str, response: String| match request {
            _ if request.contains("website=") => bare("204 No Content"),
            _ if request.contains("acl=") => acl.clone(),
            _ => response,
        }
    };
    stores.rewrite(garage_with(&["GK1"]));
    stores.expect(&["--verify"], 0, &[" 0 warnings"]);
    stores.rewrite(garage_with(&["GK1", "GK2"]));
    stores.expect(&[], 0, &["the acl setting is not copied"]);

    let enforced = |request: &str, response: String| {
        let setting = "<OwnershipControls><Rule><ObjectOwnership>BucketOwnerEnforced</ObjectOwnership>\
                       </Rule></OwnershipControls>";
        if request.contains("ownershipControls=") { document(setting) } else { response }
    };
    stores.rewrite(move |request, response| from_seaweedfs(&enforced(request, response)));
    stores.expect(&[], 0, &["a directory named .uploads or *.versions", " 1 warnings"]);
    stores.rewrite(enforced);
    stores.expect(&[], 0, &["the ownershipControls setting is not copied"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_source_without_listings_of_versions_is_imported_by_its_keys() {
    let mut stores = Stores::start();
    for key in ["deleted", "kept", "replaced"] {
        stores.put(key, "text");
    }
    stores.rewrite(|request, response| {
        if request.contains("versions=") { bare("501 Not Implemented") } else { response }
    });
    assert_eq!(stores.import(&[])["copied"], 3);
    stores.delete("/bucket/deleted");
    stores.put("replaced", "newer");
    stores.expect(CUT_OVER, 0, &[" 1 copied", " 1 deleted"]);
    stores.assert_equal();
}

#[test]
#[ignore = "scenario"]
fn scenario_an_import_that_may_not_list_keys_copies_its_versions_and_fails() {
    let mut stores = Stores::start();
    stores.put("key", "text");
    stores.rewrite(
        |request, response| {
            if request.contains("list-type=") { bare("403 Forbidden") } else { response }
        },
    );
    stores.expect(&[], 1, &["objects may be missing", " 1 copied"]);
}

#[test]
fn a_source_without_buckets_is_an_error_only_if_no_users_are_copied() {
    const EXPORT: &[u8] = include_bytes!("one_user.zip");
    let respond = async |uri: axum::http::Uri| match uri.path() {
        "/" => &b"<ListAllMyBucketsResult><Buckets/></ListAllMyBucketsResult>"[..],
        _ => EXPORT,
    };
    let mut stores = Stores::start();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    stores.url = format!("http://{}", listener.local_addr().unwrap());
    runtime.spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
    stores.expect(&[], 1, &["lists no bucket"]);
    stores.expect(&["--users"], 0, &["user app: created"]);
}

#[test]
fn an_object_that_the_source_decompresses_is_read_as_it_is_stored() {
    let mut stores = Stores::start();
    stores.source.ok("PUT /bucket/page", &[("content-encoding", "gzip")], "stored");
    let decompress = |head: &str| {
        let is_read = head.starts_with("GET /bucket/page") && !head.contains("tagging=");
        let response =
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 12\r\n\r\ndecompressed";
        (is_read && !head.contains("accept-encoding: gzip")).then(|| response.to_owned())
    };
    stores.url =
        crate::rewriting_proxy::start_refusing(&stores.source.caller.host, decompress, |_, it| it);
    assert_eq!(stores.import(&[])["copied"], 1);
    assert_eq!(stores.local.text("/bucket/page"), "stored");
}

#[test]
fn an_object_with_many_metadata_entries_is_imported() {
    let stores = Stores::start();
    let names: Vec<String> = (0..200).map(|n| format!("x-amz-meta-{n}")).collect();
    let headers: Vec<_> = names.iter().map(|name| (&**name, "v")).collect();
    stores.source.ok("PUT /bucket/a", &headers, "a");
    assert_eq!(stores.import(&["--verify"])["verified"], 1);
}
