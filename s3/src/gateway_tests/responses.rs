//! Responses have what clients parse in AWS's: the order of elements, and the elements and messages of errors.

use dulse_s3_store::metadata::xml::Element;

use super::memory_gateway::{Answer, FIRST_PART, MemoryGateway, Pairs};

const PRECONDITION_FAILED: &str = "At least one of the pre-conditions you specified did not hold";

fn root(answer: &Answer) -> Element {
    Element::parse(answer.text.as_bytes()).unwrap()
}

async fn send(cluster: &MemoryGateway, request: &str, headers: Pairs<'_>) -> Answer {
    cluster.send(&cluster.root, request, headers, "").await
}

#[tokio::test]
async fn versions_and_delete_markers_are_interleaved_by_key_and_newest_first() {
    let cluster = MemoryGateway::new().await;
    cluster.enable_versioning().await;
    let mut expected = Vec::new();
    for (key, methods) in [("z", "PUT DELETE"), ("m", "PUT DELETE PUT"), ("a", "DELETE PUT")] {
        for method in methods.split(' ') {
            let answer = cluster.as_root(&format!("{method} /bucket/{key}"), "").await;
            let id = answer.headers["x-amz-version-id"].to_str().unwrap();
            let kind = if method == "PUT" { "Version" } else { "DeleteMarker" };
            expected.insert(0, format!("{kind} {key} {id}"));
        }
    }
    for query in ["versions", "versions&metadata=true"] {
        let listing = root(&cluster.as_root(&format!("GET /bucket?{query}"), "").await);
        let listed = listing.children.iter().filter_map(|entry| {
            Some(format!(
                "{} {} {}",
                entry.name,
                entry.text_of("Key")?,
                entry.text_of("VersionId")?
            ))
        });
        assert_eq!(listed.collect::<Vec<_>>(), expected);
    }
}

#[tokio::test]
async fn an_unsatisfiable_range_reports_the_size_of_the_object() {
    let cluster = MemoryGateway::new().await;
    for (text, range) in [("", "bytes=0-9"), ("four", "bytes=4-")] {
        cluster.as_root("PUT /bucket/a", text).await;
        let answer = send(&cluster, "GET /bucket/a", &[("range", range)]).await;
        let answer = answer.refused(416, "InvalidRange");
        assert_eq!(answer.element("ActualObjectSize"), text.len().to_string());
        assert_eq!(answer.element("RangeRequested"), range);
    }
}

#[tokio::test]
async fn a_failed_precondition_is_named_and_has_the_standard_message() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/a", "text").await;
    let upload = cluster.begin_upload(&cluster.root, "/bucket/a", &[]).await;
    cluster.as_root(&format!("PUT {upload}&partNumber=1"), "part").await;
    let past = "Tue, 01 Jan 2019 00:00:00 GMT";
    let future = "Tue, 01 Jan 2199 00:00:00 GMT";
    for (request, body, condition, value) in [
        ("PUT /bucket/a", "new", "If-None-Match", "*"),
        ("PUT /bucket/a", "new", "If-Match", "other"),
        (&format!("POST {upload}"), FIRST_PART, "If-None-Match", "*"),
        ("DELETE /bucket/a", "", "If-Match", "other"),
        ("GET /bucket/a", "", "If-Match", "other"),
        ("GET /bucket/a", "", "If-Unmodified-Since", past),
        ("PUT /bucket/b", "", "x-amz-copy-source-If-Match", "other"),
        ("PUT /bucket/b", "", "x-amz-copy-source-If-None-Match", "*"),
        ("PUT /bucket/b", "", "x-amz-copy-source-If-Unmodified-Since", past),
        ("PUT /bucket/b", "", "x-amz-copy-source-If-Modified-Since", future),
    ] {
        let mut headers = vec![(condition, value)];
        headers.extend(condition.contains("copy").then_some(("x-amz-copy-source", "bucket/a")));
        let answer = cluster.send(&cluster.root, request, &headers, body).await;
        let answer = answer.refused(412, "PreconditionFailed");
        assert_eq!(answer.element("Condition"), condition);
        assert_eq!(answer.element("Message"), PRECONDITION_FAILED);
    }
}

#[tokio::test]
async fn what_is_missing_is_named_and_the_message_is_exactly_that_of_aws() {
    let cluster = MemoryGateway::new().await;
    let version = "0000000000000001";
    for (request, message, element, text) in [
        ("GET /other/a", "The specified bucket does not exist", "BucketName", "other"),
        ("GET /bucket/a", "The specified key does not exist.", "Key", "a"),
        ("GET /bucket?tagging", "The TagSet does not exist", "BucketName", "bucket"),
        (
            &format!("GET /bucket/a?versionId={version}"),
            "The specified version does not exist.",
            "VersionId",
            version,
        ),
        (
            "DELETE /bucket/a?uploadId=gone",
            "The specified upload does not exist. The upload ID may be invalid, or the upload may \
             have been aborted or completed.",
            "UploadId",
            "gone",
        ),
    ] {
        let answer = send(&cluster, request, &[]).await;
        assert_eq!(answer.status, 404, "{answer:?}");
        assert_eq!((answer.element("Message"), answer.element(element)), (message, text));
    }
}

#[tokio::test]
async fn an_explanation_follows_the_standard_message() {
    let cluster = MemoryGateway::new().await;
    let denied = cluster.plain(&None, "GET /bucket").await.denied();
    let message = denied.element("Message");
    assert!(
        message.starts_with("Access Denied: ") && message.contains("s3:ListBucket"),
        "{message}"
    );
    let malformed = cluster.send(&cluster.root, "PUT /bucket?tagging", &[], "<Tagging>").await;
    let message = malformed.element("Message");
    assert!(message.starts_with("The XML you provided was not well-formed"), "{message}");
    assert!(message.contains("incomplete"), "{message}");
}

/// The calls of Terraform's AWS provider when it deletes a user with `force_destroy`.
#[tokio::test]
async fn listings_of_what_cannot_exist_are_empty_so_that_a_user_can_be_destroyed() {
    let cluster = MemoryGateway::new().await;
    let stranger = cluster.user("stranger", &[]).await;
    let user = [("UserName", "bob")];
    cluster.call(&cluster.root, "CreateUser", &user).await.ok();
    for (action, parameters, list) in [
        ("ListGroupsForUser", user, "Groups"),
        ("ListAttachedUserPolicies", user, "AttachedPolicies"),
        ("ListSSHPublicKeys", user, "SSHPublicKeys"),
        ("ListVirtualMFADevices", [("AssignmentStatus", "Assigned")], "VirtualMFADevices"),
        ("ListMFADevices", user, "MFADevices"),
        ("ListSigningCertificates", user, "Certificates"),
        ("ListServiceSpecificCredentials", user, "ServiceSpecificCredentials"),
    ] {
        let answer = cluster.call(&cluster.root, action, &parameters).await.ok();
        let expected = format!("<{action}Result><{list}></{list}><IsTruncated>false<");
        assert!(answer.text.contains(&expected), "{answer:?}");
        cluster.call(&stranger, action, &parameters).await.denied();
    }
    cluster.call(&cluster.root, "DeleteLoginProfile", &user).await.refused(404, "NoSuchEntity");
    cluster.call(&cluster.root, "DeleteUser", &user).await.ok();
    cluster.call(&cluster.root, "ListGroupsForUser", &user).await.refused(404, "NoSuchEntity");
    cluster.call(&cluster.root, "CreateLoginProfile", &[]).await.refused(501, "NotImplemented");
}

/// The names of an element's children, and in brackets of theirs.
fn outline(element: &Element) -> String {
    let children = element.children.iter().map(|child| {
        if child.children.is_empty() {
            child.name.clone()
        } else {
            format!("{}({})", child.name, outline(child))
        }
    });
    children.collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn elements_are_in_the_order_of_aws() {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket/a", "text").await;
    let upload = cluster.begin_upload(&cluster.root, "/bucket/b", &[]).await;
    cluster.as_root(&format!("PUT {upload}&partNumber=1"), "part").await;
    for (request, body, expected) in [
        ("GET /", "", "Owner(ID DisplayName) Buckets(Bucket(Name CreationDate BucketRegion))"),
        (
            "GET /bucket?acl",
            "",
            "Owner(ID DisplayName) AccessControlList(Grant(Grantee(ID DisplayName) Permission))",
        ),
        (
            "GET /bucket?list-type=2&delimiter=%2F",
            "",
            "Name Prefix KeyCount MaxKeys Delimiter IsTruncated \
             Contents(Key LastModified ETag Size StorageClass)",
        ),
        (
            "GET /bucket?versions",
            "",
            "Name Prefix KeyMarker VersionIdMarker MaxKeys IsTruncated Version(Key VersionId \
             IsLatest LastModified ETag Size Owner(ID DisplayName) StorageClass)",
        ),
        (
            "GET /bucket?uploads",
            "",
            "Bucket KeyMarker UploadIdMarker NextKeyMarker NextUploadIdMarker Prefix MaxUploads \
             IsTruncated Upload(Key UploadId Initiator(ID DisplayName) Owner(ID DisplayName) \
             StorageClass Initiated)",
        ),
        (
            &format!("GET {upload}"),
            "",
            "Bucket Key UploadId Initiator(ID DisplayName) Owner(ID DisplayName) StorageClass \
             PartNumberMarker NextPartNumberMarker MaxParts IsTruncated \
             Part(PartNumber LastModified ETag Size)",
        ),
        (&format!("POST {upload}"), FIRST_PART, "Location Bucket Key ETag"),
    ] {
        assert_eq!(outline(&root(&cluster.as_root(request, body).await)), expected, "{request}");
    }
}

#[tokio::test]
async fn settings_that_cannot_be_set_read_as_those_of_a_new_bucket() {
    let cluster = MemoryGateway::new().await;
    for (name, document, content) in [
        ("accelerate", "AccelerateConfiguration", ""),
        ("logging", "BucketLoggingStatus", ""),
        ("requestPayment", "RequestPaymentConfiguration", "Payer"),
    ] {
        let setting = root(&cluster.as_root(&format!("GET /bucket?{name}"), "").await);
        assert_eq!((&*setting.name, &*outline(&setting)), (document, content));
        send(&cluster, &format!("PUT /bucket?{name}"), &[]).await.refused(501, "NotImplemented");
        send(&cluster, &format!("GET /other?{name}"), &[]).await.refused(404, "NoSuchBucket");
    }
    send(&cluster, "GET /bucket?website", &[]).await.refused(404, "NoSuchWebsiteConfiguration");
    let replication = send(&cluster, "GET /bucket?replication", &[]).await;
    replication.refused(404, "ReplicationConfigurationNotFoundError");
}

#[tokio::test]
async fn an_error_names_the_input_that_caused_it() {
    let cluster = MemoryGateway::new().await;
    let long_key = format!("PUT /bucket/{}", "k".repeat(1_025));
    let large = "v".repeat(2_048);
    let none = ("accept", "*/*");
    for (request, header, element, text) in [
        ("PUT /bucket/a", ("x-amz-copy-source", "bucket/source"), "Key", "source"),
        ("PUT /bucket/a", ("x-amz-copy-source", "other/source"), "BucketName", "other"),
        ("PUT /bucket/a", ("x-amz-tagging", "a=1&a=2"), "TagKey", "a"),
        ("PUT /bucket/a", ("x-amz-meta-a", &large), "Size", "2049"),
        ("PUT /bucket/a", ("x-amz-checksum-crc32", "AAAAAQ=="), "CalculatedDigest", "AAAAAA=="),
        ("PUT /bucket/a", ("content-md5", "short"), "Content-MD5", "short"),
        ("PUT /bucket/a", ("x-amz-storage-class", "FAST"), "StorageClassRequested", "FAST"),
        ("PUT /bucket/a", ("x-amz-not-invented", "1"), "Header", "x-amz-not-invented"),
        (&long_key, none, "Size", "1025"),
        ("PUT /a_b", none, "BucketName", "a_b"),
        ("GET /bucket?max-keys=-1", none, "ArgumentName", "max-keys"),
        ("GET /bucket?encoding-type=%3C", none, "ArgumentValue", "&lt;"),
    ] {
        assert_eq!(send(&cluster, request, &[header]).await.element(element), text);
    }
}

#[tokio::test]
async fn a_part_that_is_too_small_is_named() {
    let cluster = MemoryGateway::new().await;
    let upload = cluster.begin_upload(&cluster.root, "/bucket/a", &[]).await;
    for number in [1, 2] {
        cluster.as_root(&format!("PUT {upload}&partNumber={number}"), "part").await;
    }
    let both = FIRST_PART.replace("</Part>", "</Part><Part><PartNumber>2</PartNumber></Part>");
    let answer = cluster.send(&cluster.root, &format!("POST {upload}"), &[], &both).await;
    let answer = answer.refused(400, "EntityTooSmall");
    let found = ["PartNumber", "ProposedSize", "MinSizeAllowed"].map(|name| answer.element(name));
    assert_eq!(found, ["1", "4", "5242880"]);
}

#[tokio::test]
async fn a_response_without_the_object_still_describes_its_version() {
    let cluster = MemoryGateway::new().await;
    cluster.enable_versioning().await;
    let stored = cluster.as_root("PUT /bucket/a", "text").await;
    let unchanged = send(&cluster, "GET /bucket/a", &[("if-none-match", "*")]).await;
    assert_eq!(unchanged.status, 304);
    assert_eq!(unchanged.headers["x-amz-version-id"], stored.headers["x-amz-version-id"]);
    let deleted = cluster.as_root("DELETE /bucket/a", "").await;
    let id = deleted.headers["x-amz-version-id"].to_str().unwrap();
    let marker = send(&cluster, &format!("GET /bucket/a?versionId={id}"), &[]).await;
    let marker = marker.refused(405, "MethodNotAllowed");
    assert_eq!((marker.element("Method"), marker.element("ResourceType")), ("GET", "DeleteMarker"));
    assert!(marker.headers["allow"] == "DELETE" && marker.headers.contains_key("last-modified"));
}

#[tokio::test]
async fn a_read_returns_the_tags_to_those_who_ask_and_may_see_them() {
    let cluster = MemoryGateway::new().await;
    cluster.send(&cluster.root, "PUT /bucket/key", &[("x-amz-tagging", "a=b%20c")], "").await.ok();
    let reader = cluster.user("reader", &["Allow s3:GetObject bucket/*"]).await;
    let asks = [("x-amz-tagging-directive", "ACCESS")];
    for (caller, headers, expected) in [
        (&cluster.root, &asks[..], Some("a=b%20c")),
        (&cluster.root, &[], None),
        (&reader, &asks, None),
    ] {
        let answer = cluster.send(caller, "GET /bucket/key", headers, "").await.ok();
        assert_eq!(answer.headers.get("x-amz-tagging").map(|it| it.to_str().unwrap()), expected);
    }
    cluster.send(&cluster.root, "PUT /bucket/key", &asks, "").await.refused(400, "InvalidArgument");
}
