//! Fills S3 with every kind of state, and reads all of it back as clients see it.

use std::collections::BTreeMap;

use reqwest::Method;

use crate::{
    backup::commands::{administer, at},
    harness::Server,
    http::{Answer, get},
    needles::body,
    s3_client::{Caller, PART_BYTES, element, elements},
};

const TAGS: &str =
    "<Tagging><TagSet><Tag><Key>team</Key><Value>blue</Value></Tag></TagSet></Tagging>";
const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const CORS: &str = "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod>\
    <AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>";
const WEBSITE: &str = "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix>\
    </IndexDocument></WebsiteConfiguration>";
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><ID>old</ID><Filter><Prefix>tmp/</Prefix></Filter>\
    <Status>Enabled</Status><Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>";
const RETENTION: &str = "<Retention><Mode>COMPLIANCE</Mode>\
    <RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>";
const LEGAL_HOLD: &str = "<LegalHold><Status>ON</Status></LegalHold>";

const USER_POLICY: &str =
    r#"{"Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}}"#;
const BUCKET_POLICY: &str = r#"{"Statement":{"Effect":"Deny","Principal":{"AWS":"app"},
    "Action":"s3:*","Resource":"arn:aws:s3:::plain/private"}}"#;

/// Responses by request.
pub type S3State = BTreeMap<String, String>;

/// Fills S3 with every kind of state. Tags, ACLs and locks change after the upload, so that only
/// the catalog has them.
pub fn populate(server: &Server) -> Caller {
    let root = Caller::of(server);
    let send = |method, target: &str, headers: &[(&str, &str)], body: &str| {
        let response = root.send(method, target, headers, body.into());
        assert!(response.status < 300, "{target}: {}", response.text());
        response.text()
    };
    let put = |target: &str, body: &str| send(Method::PUT, target, &[], body);
    administer(server, "s3 key add --bucket plain --right read");
    put("/plain", "");
    put("/plain?tagging", TAGS);
    administer(server, "s3 user add app --bucket versions --right read");
    administer(server, "s3 key add --user app --expires-in 30d");
    administer(server, "s3 set-quota plain --versions 1000");
    let policy =
        format!("Action=PutUserPolicy&UserName=app&PolicyName=p&PolicyDocument={USER_POLICY}");
    send(Method::POST, "/", &[], &policy);
    put("/plain?policy", BUCKET_POLICY);
    put("/plain?cors", CORS);
    put("/plain?website", WEBSITE);
    put("/plain?lifecycle", LIFECYCLE);
    send(Method::PUT, "/empty", &[("x-amz-acl", "public-read")], "");
    send(Method::PUT, "/plain/private", &[("x-amz-acl", "public-read")], "once public");
    send(Method::PUT, "/plain/private?acl", &[("x-amz-acl", "private")], "");
    send(Method::PUT, "/plain/public", &[("x-amz-meta-colour", "red")], "once private");
    send(Method::PUT, "/plain/public?acl", &[("x-amz-acl", "public-read")], "");
    put("/plain/public?tagging", TAGS);
    put("/plain/zero", "");
    put("/plain/deleted", "gone");
    send(Method::DELETE, "/plain/deleted", &[], "");
    let rejected = root.send(Method::PUT, "/plain/public", &[("if-none-match", "*")], "no".into());
    assert_eq!(rejected.status, 412);
    root.put_parts("/plain/parts", &[body(1, PART_BYTES), body(2, 100)]);
    let source = ("x-amz-copy-source", "plain/parts");
    let amend = [source, ("x-amz-metadata-directive", "REPLACE"), ("x-amz-meta-colour", "green")];
    send(Method::PUT, "/plain/parts", &amend, "");
    let upload = element(&send(Method::POST, "/plain/open?uploads", &[], ""), "UploadId");
    put(&format!("/plain/open?partNumber=1&uploadId={upload}"), "first part");
    put("/versions", "");
    put("/versions/doc", "the null version");
    put("/versions?versioning", VERSIONING);
    put("/versions/doc", "second");
    send(Method::DELETE, "/versions/doc", &[], "");
    put("/versions/doc", "third");
    put("/versions/hidden", "behind a marker");
    send(Method::DELETE, "/versions/hidden", &[], "");
    send(Method::PUT, "/locked", &[("x-amz-bucket-object-lock-enabled", "true")], "");
    put("/locked/retained", "for decades");
    put("/locked/retained?retention", RETENTION);
    put("/locked/held", "until released");
    put("/locked/held?legal-hold", LEGAL_HOLD);
    root
}

fn describe(response: &Answer) -> String {
    assert!(response.status < 500, "{}", response.text());
    if response.status != 200 {
        return response.status.to_string();
    }
    let headers = response.headers.iter().map(|(name, value)| (name.as_str(), value));
    let headers: BTreeMap<_, _> = headers
        .filter(|(name, _)| !["date", "x-amz-id-2"].contains(name) && !name.contains("request-id"))
        .collect();
    let start = String::from_utf8_lossy(&response.body[..response.body.len().min(2000)]);
    format!("200 {headers:?} {:08x} {start}", crc32c::crc32c(&response.body))
}

/// Reads all S3 state except the contents of the bucket `busy`.
pub fn observe(server: &Server, root: &Caller) -> S3State {
    let root = at(server, root);
    let listed =
        |name: &str| (name.to_owned(), administer(server, &format!("s3 {name} list --json")));
    let mut state = S3State::from(["key", "user"].map(listed));
    let mut read = |target: String| {
        let signed = root.get(&target);
        let anonymous = get(&format!("{}{target}", server.s3_url()));
        state.insert(format!("anonymous {target}"), anonymous.status.to_string());
        state.insert(target, describe(&signed));
        signed.text()
    };
    for bucket in elements(&read("/".to_owned()), "Name").iter().filter(|name| *name != "busy") {
        for setting in [
            "acl",
            "cors",
            "lifecycle",
            "list-type=2",
            "object-lock",
            "policy",
            "tagging",
            "usage",
            "versioning",
            "website",
        ] {
            read(format!("/{bucket}?{setting}"));
        }
        let versions = read(format!("/{bucket}?versions"));
        for (key, version) in
            elements(&versions, "Key").iter().zip(elements(&versions, "VersionId"))
        {
            read(format!("/{bucket}/{key}"));
            for property in ["", "acl&", "legal-hold&", "retention&", "tagging&"] {
                read(format!("/{bucket}/{key}?{property}versionId={version}"));
            }
        }
        let uploads = read(format!("/{bucket}?uploads"));
        for (key, upload) in elements(&uploads, "Key").iter().zip(elements(&uploads, "UploadId")) {
            read(format!("/{bucket}/{key}?uploadId={upload}"));
        }
    }
    state
}

/// Asserts that a cluster has the state that [`populate`] left, and that it enforces and can change it.
pub fn assert_restored(server: &Server, root: &Caller, expected: &S3State) {
    let found = observe(server, root);
    let root = at(server, root);
    for (request, response) in expected {
        assert_eq!(found.get(request), Some(response), "{request}");
    }
    assert_eq!(found["anonymous /plain/private"], "403");
    assert_eq!(found["anonymous /plain/public"], "200");
    let mut keys =
        found["key"].lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
    let app = Caller::new(server, &keys.find(|key| key["user"] == "app").unwrap());
    assert_eq!(["/plain/zero", "/plain/private"].map(|target| app.get(target).status), [200, 403]);
    for locked in ["/locked/retained", "/locked/held"] {
        let version = root.get(locked).header("x-amz-version-id").unwrap();
        let target = format!("{locked}?versionId={version}");
        assert_eq!(root.send(Method::DELETE, &target, &[], Vec::new()).status, 403);
    }
    let upload = format!("/plain/open?uploadId={}", element(&found["/plain?uploads"], "UploadId"));
    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
        element(&found[&upload], "ETag")
    );
    assert_eq!(root.send(Method::POST, &upload, &[], parts.into()).status, 200);
    assert_eq!(root.get("/plain/open").text(), "first part");
    root.put("/plain/new", "written afterwards".into());
    assert_eq!(root.get("/plain/new").text(), "written afterwards");
}
