//! Spellings that AWS or MinIO accept mean what the documented ones do.

use ring::digest::{SHA256, digest};

use super::store::{FIRST_PART, Store, refused};
use crate::s3_client::{element, elements, hex};

const LOCKED: (&str, &str) = ("x-amz-bucket-object-lock-enabled", "true");

#[test]
fn an_upload_is_completed_as_older_clients_do_it() {
    let store = Store::start();
    for list in [
        FIRST_PART.replace("Complete", "Completed"),
        FIRST_PART.replace('<', "<ns0:").replace("<ns0:/", "</ns0:"),
        FIRST_PART.replace(">1<", ">\n  1\n<"),
        FIRST_PART.replace("<Part>", "<Part><Size>4</Size><ChecksumCRC32/>"),
        format!("\u{feff}{FIRST_PART}"),
    ] {
        let upload = store.begin_upload("/bucket/a", &[]);
        store.ok(&format!("PUT {upload}&partNumber=1"), &[], &list);
        store.ok(&format!("POST {upload}"), &[], &list);
        assert_eq!(store.ok("GET /bucket/a", &[], "").body, list.as_bytes());
    }
}

#[test]
fn a_retention_date_without_a_zone_is_in_utc() {
    let store = Store::start();
    store.ok("PUT /locked", &[LOCKED], "");
    for date in [
        "2200-01-02T00:00:00",
        "2200-01-02T00:00:00.000000",
        "2200-01-02",
        "2200-01-02T01:30:00+0130",
        "Thu, 02 Jan 2200 00:00:00 GMT",
    ] {
        store.ok("PUT /locked/a", &[], "");
        let retention = format!(
            "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{date}</RetainUntilDate></Retention>"
        );
        store.ok("PUT /locked/a?retention", &[], &retention);
        let headers = [
            ("x-amz-object-lock-mode", "governance"),
            ("x-amz-object-lock-retain-until-date", date),
        ];
        store.ok("PUT /locked/b", &headers, "");
        for key in ["a", "b"] {
            let stored = store.text(&format!("/locked/{key}?retention"));
            assert_eq!(element(&stored, "RetainUntilDate"), "2200-01-02T00:00:00.000Z", "{date}");
        }
    }
}

#[test]
fn a_policy_judges_every_spelling_alike() {
    let store = Store::start();
    store.ok("PUT /locked", &[LOCKED], "");
    let policy = r#"{"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::locked/*"},
        {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::locked/*",
         "Condition": {"StringEquals": {"s3:object-lock-mode": "COMPLIANCE"}}},
        {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::locked/*",
         "Condition": {"DateGreaterThan": {"s3:object-lock-retain-until-date": "2201-01-01T00:00:00Z"}}}]}"#;
    store.ok("PUT /locked?policy", &[], policy);
    for (mode, date, status) in [
        ("governance", "2200-01-01", 200),
        ("compliance", "2200-01-01", 403),
        ("governance", "2202-01-01", 403),
    ] {
        let headers =
            [("x-amz-object-lock-mode", mode), ("x-amz-object-lock-retain-until-date", date)];
        assert_eq!(store.unsigned("PUT /locked/a", &headers, "").status, status, "{mode} {date}");
        let retention = format!(
            "<ObjectLockRetention><Mode>{}</Mode><RetainUntilDate>{date}</RetainUntilDate>\
             </ObjectLockRetention>",
            mode.to_uppercase()
        );
        assert_eq!(store.unsigned("PUT /locked/a?retention", &[], &retention).status, status);
    }
}

#[test]
fn settings_are_read_in_the_spellings_of_older_clients() {
    let store = Store::start();
    let region = "<LocationConstraint>EU</LocationConstraint>";
    let configuration = format!("<CreateBucketConstraint>{region}</CreateBucketConstraint>");
    store.ok("PUT /locked", &[(LOCKED.0, "TRUE")], &configuration);
    store.ok("PUT /locked/a", &[], "");
    let rule = "<Rule><ID></ID><Status>Enabled</Status><Filter/>\
        <Expiration><Days> 30 </Days><ExpiredObjectAllVersions>false</ExpiredObjectAllVersions></Expiration>\
        <NoncurrentVersionExpiration><MaxNoncurrentVersions>5</MaxNoncurrentVersions></NoncurrentVersionExpiration></Rule>";
    for (target, root, content, name, expected) in [
        ("/locked/a?legal-hold", "ObjectLockLegalHold", "<Status>ON</Status>", "Status", "ON"),
        (
            "/bucket?lifecycle",
            "BucketLifecycleConfiguration",
            &*rule.repeat(2),
            "NewerNoncurrentVersions",
            "5",
        ),
        (
            "/bucket?versioning",
            "VersioningConfiguration",
            "<Status>Enabled</Status><MFADelete>Disabled</MFADelete><ExcludeFolders>false</ExcludeFolders>",
            "Status",
            "Enabled",
        ),
        (
            "/bucket?publicAccessBlock",
            "PublicAccessBlockConfiguration",
            "<BlockPublicAcls>True</BlockPublicAcls>",
            "BlockPublicAcls",
            "true",
        ),
    ] {
        store.ok(&format!("PUT {target}"), &[], &format!("<{root}>{content}</{root}>"));
        assert_eq!(element(&store.text(target), name), expected);
    }
}

#[test]
fn listing_options_are_read_in_any_case_and_may_be_empty() {
    let store = Store::start();
    store.ok("PUT /bucket/a%25", &[], "");
    let listed = store.text("/bucket?encoding-type=Url&fetch-owner=True&list-type=2&max-keys=");
    assert_eq!(elements(&listed, "Key"), ["a%25"]);
    assert!(listed.contains("<Owner>"), "{listed}");
}

/// The request of `mc watch`.
#[test]
fn a_repeated_parameter_may_be_signed_in_the_order_in_which_it_is_sent() {
    let store = Store::start();
    let query = "events=s3%3AObjectRemoved%3A%2A&events=s3%3AObjectCreated%3A%2A&ping=0&prefix=";
    let (credential, date) = store.credential(time::Duration::ZERO);
    let host = &store.caller.host;
    let scope = credential.split_once('/').unwrap().1;
    let sha256 = |text: &str| hex(digest(&SHA256, text.as_bytes()).as_ref());
    let names = "host;x-amz-date";
    let request =
        format!("GET\n/bucket\n{query}\nhost:{host}\nx-amz-date:{date}\n\n{names}\n{}", sha256(""));
    let text = format!("AWS4-HMAC-SHA256\n{date}\n{scope}\n{}", sha256(&request));
    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={names}, Signature={}",
        store.sign_v4(&credential, &text)
    );
    let headers = [("x-amz-date", &*date), ("authorization", &authorization)];
    let send = |query: &str| store.unsigned(&format!("GET /bucket?{query}"), &headers, "");
    // The invalid value is noticed after the signature, and saves reading an endless response.
    assert!(refused(send(query), 400, "InvalidArgument").contains("ping"));
    refused(send(&query.replace("Removed", "Accessed")), 403, "SignatureDoesNotMatch");
}

#[test]
fn an_empty_content_md5_is_refused_only_with_a_body() {
    let store = Store::start();
    let empty = [("content-md5", "")];
    refused(store.signed("PUT /bucket/a", &empty, "text"), 400, "InvalidDigest");
    store.ok("DELETE /bucket/a", &empty, "");
}
