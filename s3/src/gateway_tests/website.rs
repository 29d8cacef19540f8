//! Static websites: their configuration, what visitors get, and what they never get.

use std::{
    collections::BTreeMap,
    fs,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use futures_util::FutureExt;
use serde_json::json;

use super::{
    fixture::cluster_with,
    interposed::{Call, Interposed},
    memory_gateway::{Answer, MemoryGateway, Pairs, tagging},
};
use crate::declaration::{Declaration, DeclaredBucket};

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/s3-website-1.json");
const INDEX: &str = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>";
const ERROR: &str = "<ErrorDocument><Key>404.html</Key></ErrorDocument>";
const REDIRECT_ALL: &str = "<RedirectAllRequestsTo><HostName>www.example.org</HostName>\
    <Protocol>https</Protocol></RedirectAllRequestsTo>";
const PUBLIC: &str = "Allow to * s3:GetObject bucket/*";
const REDIRECT: &str = "x-amz-website-redirect-location";

fn website(parts: &[&str]) -> String {
    format!("<WebsiteConfiguration>{}</WebsiteConfiguration>", parts.concat())
}

/// From conditions and redirects, each written as `NAME=TEXT` with spaces between them.
fn rules(rules: Pairs<'_>) -> String {
    let elements = |parent: &str, fields: &str| {
        let fields = fields.split(' ').filter_map(|field| field.split_once('='));
        let fields: String =
            fields.map(|(name, text)| format!("<{name}>{text}</{name}>")).collect();
        format!("<{parent}>{fields}</{parent}>")
    };
    let rule = |(condition, redirect): &(&str, &str)| {
        let parts = [elements("Condition", condition), elements("Redirect", redirect)];
        format!("<RoutingRule>{}</RoutingRule>", parts.concat())
    };
    format!("<RoutingRules>{}</RoutingRules>", rules.iter().map(rule).collect::<String>())
}

/// A public site whose objects contain their own keys.
async fn site(parts: &[&str], keys: &[&str]) -> MemoryGateway {
    let cluster = MemoryGateway::new().await;
    cluster.as_root("PUT /bucket?website", &website(parts)).await;
    cluster.set_policy(&[PUBLIC]).await;
    for key in keys {
        cluster.as_root(&format!("PUT /bucket/{key}"), key).await;
    }
    cluster
}

async fn page(cluster: &MemoryGateway, target: &str) -> Answer {
    cluster.visit("bucket.localhost:8334", &format!("GET {target}"), &[]).await
}

/// The status, and the location, the code of a built-in error page, or the text.
fn summary(answer: &Answer) -> String {
    let code = answer.text.split_once("<li>Code: ").and_then(|(_, rest)| rest.split_once('<'));
    let location = answer.headers.get("location").map(|it| it.to_str().unwrap());
    format!("{} {}", answer.status, location.or(code.map(|it| it.0)).unwrap_or(&answer.text))
}

async fn assert_pages(cluster: &MemoryGateway, expected: Pairs<'_>) {
    for (target, expected) in expected {
        assert_eq!(summary(&page(cluster, target).await), *expected, "{target}");
    }
}

#[tokio::test]
async fn a_configuration_is_read_back_and_deleted() {
    let cluster = MemoryGateway::new().await;
    let lister = cluster.user("lister", &["Allow s3:ListBucket bucket"]).await;
    cluster.plain(&lister, "GET /bucket?website").await.refused(404, "NoSuchWebsiteConfiguration");
    assert_pages(&cluster, &[("/", "404 NoSuchWebsiteConfiguration")]).await;

    let listed = rules(&[
        ("KeyPrefixEquals=z", "ReplaceKeyPrefixWith="),
        ("KeyPrefixEquals=a", "HostName=a&#46;example"),
    ]);
    cluster.as_root("PUT /bucket?website", &website(&[&listed, ERROR, INDEX])).await;
    let stored = cluster.as_root("GET /bucket?website", "").await;
    let expected = [INDEX, ERROR, &listed.replace("&#46;", ".")].concat();
    assert!(stored.text.ends_with(&format!(">{expected}</WebsiteConfiguration>")), "{stored:?}");
    assert_eq!(stored.headers["x-dulse-website-status"], "403");
    cluster.plain(&lister, "GET /bucket?website").await.denied();

    for _ in 0..2 {
        assert_eq!(cluster.as_root("DELETE /bucket?website", "").await.status, 204);
    }
    assert_pages(&cluster, &[("/", "404 NoSuchWebsiteConfiguration")]).await;
    assert_eq!(summary(&cluster.visit("other.localhost", "GET /", &[]).await), "404 NoSuchBucket");
}

#[tokio::test]
async fn a_configuration_that_cannot_be_served_is_refused() {
    let cluster = MemoryGateway::new().await;
    let rule = |condition, redirect| website(&[INDEX, &rules(&[(condition, redirect)])]);
    let many = |count, redirect| website(&[INDEX, &rules(&vec![("", redirect); count])]);
    let long = format!("ReplaceKeyWith={}", "k".repeat(1_000));
    for (document, phrase) in [
        (website(&[ERROR]), "requires IndexDocument"),
        (website(&[INDEX, REDIRECT_ALL]), "cannot be combined"),
        (website(&[&INDEX.replace("index", "a/index")]), "without a slash"),
        (website(&[INDEX, &ERROR.replace("404.html", "")]), "must not be empty"),
        (rule("KeyPrefixEquals=a", ""), "is empty"),
        (rule("KeyPrefix=a", "Protocol=https"), "unexpected content"),
        (rule("HttpErrorCodeReturnedEquals=200", "Protocol=https"), "400 to 599"),
        (rule("", "Protocol=ftp"), "http or https"),
        (rule("", "HttpRedirectCode=300"), "301 to 305"),
        (rule("", "HostName=https://a.example"), "invalid HostName"),
        (rule("", "HostName=a.example&#13;&#10;Set-Cookie:a"), "invalid HostName"),
        (rule("", "ReplaceKeyWith=a ReplaceKeyPrefixWith=b"), "not both"),
        (rule("KeyPrefixEquals=/old/", "ReplaceKeyPrefixWith=new/"), "no leading slash"),
        (rule("KeyPrefixEquals=old/", "ReplaceKeyPrefixWith=/new/"), "no leading slash"),
        (rule("", "ReplaceKeyWith=/new"), "no leading slash"),
        (many(51, "Protocol=https"), "at most 50"),
        (many(40, &long), "at most 32768 bytes"),
    ] {
        let answer = cluster.send(&cluster.root, "PUT /bucket?website", &[], &document).await;
        assert!(answer.status == 400 && answer.text.contains(phrase), "{phrase}: {answer:?}");
    }
    assert_eq!(cluster.plain(&cluster.root, "GET /bucket?website").await.status, 404);
    cluster.as_root("PUT /bucket?website", &many(50, "Protocol=https")).await;
}

#[tokio::test]
async fn directories_have_index_documents_and_errors_their_document() {
    let cluster = site(&[INDEX], &["index.html", "a/index.html", "a/b%20c", "404.html"]).await;
    let expected = [
        ("/", "200 index.html"),
        ("/a/?v=1", "200 a/index.html"),
        ("/a/b%20c", "200 a/b%20c"),
        ("/a?v=1", "302 /a/?v=1"),
        ("/b", "404 NoSuchKey"),
        ("/b/", "404 NoSuchKey"),
        ("/%ff", "400 InvalidURI"),
    ];
    assert_pages(&cluster, &expected).await;
    let own_name = cluster.visit("bucket", "HEAD /", &[]).await;
    assert_eq!(summary(&own_name), "200 ");
    assert_eq!(own_name.headers["content-length"], "10");

    let other = INDEX.replace("index.html", "b c");
    cluster.as_root("PUT /bucket?website", &website(&[&other, ERROR])).await;
    assert_pages(&cluster, &[("/a/", "200 a/b%20c"), ("/", "404 404.html")]).await;
    let etag = page(&cluster, "/404.html").await.headers["etag"].to_str().unwrap().to_owned();
    for (target, header, expected) in [
        ("GET /404.html", ("if-none-match", &*etag), "304 "),
        ("GET /404.html", ("if-match", "\"other\""), "412 PreconditionFailed"),
        ("GET /404.html", ("range", "bytes=99-"), "416 InvalidRange"),
        ("GET /missing", ("if-none-match", &etag), "404 404.html"),
        ("GET /missing", ("range", "bytes=0-1"), "404 404.html"),
    ] {
        assert_eq!(summary(&cluster.visit("bucket", target, &[header]).await), expected);
    }
}

#[tokio::test]
async fn rules_and_objects_redirect() {
    let listed = rules(&[
        ("KeyPrefixEquals=docs/", "ReplaceKeyPrefixWith=documents/"),
        ("KeyPrefixEquals=docs/old", "ReplaceKeyWith=never"),
        ("KeyPrefixEquals=setup", "ReplaceKeyWith=guide.html#install?"),
        ("KeyPrefixEquals=pay", "Protocol=https HttpRedirectCode=307"),
        ("KeyPrefixEquals=gone/", "HostName=a.example:81 ReplaceKeyWith=why?page=1"),
        ("HttpErrorCodeReturnedEquals=404 KeyPrefixEquals=app/", "ReplaceKeyPrefixWith=#!/"),
    ]);
    let cluster = site(&[INDEX, &listed], &["docs/a", "app/main.js"]).await;
    for (key, location) in [("old", "/new"), ("away/index.html", "https://a.example/<a> x")] {
        let request = format!("PUT /bucket/{key}");
        cluster.send(&cluster.root, &request, &[(REDIRECT, location)], "").await.ok();
    }
    let expected = [
        ("/docs/a", "301 /documents/a"),
        ("/docs/old%3F?a=b", "301 /documents/old%3F?a=b"),
        ("/setup?utm_source=mail", "301 /guide.html?utm_source=mail#install?"),
        ("/payment", "307 https://bucket.localhost/payment"),
        ("/gone/a?b", "301 http://a.example:81/why?page=1&b"),
        ("/app/main.js", "200 app/main.js"),
        ("/app/users/7", "301 /#!/users/7"),
        ("/old", "301 /new"),
        ("/away/", "301 https://a.example/%3Ca%3E%20x"),
    ];
    assert_pages(&cluster, &expected).await;
    assert_eq!(cluster.plain(&None, "GET /bucket/old").await.ok().headers[REDIRECT], "/new");
    for location in ["new", "javascript:alert(1)", &"/".repeat(2_049)] {
        let put = cluster.send(&cluster.root, "PUT /bucket/a", &[(REDIRECT, location)], "").await;
        put.refused(400, "InvalidRedirectLocation");
    }

    cluster.as_root("PUT /bucket?website", &website(&[REDIRECT_ALL])).await;
    let expected =
        [("/", "301 https://www.example.org/"), ("/old?a", "301 https://www.example.org/old?a")];
    assert_pages(&cluster, &expected).await;
}

#[tokio::test]
async fn a_visitor_gets_only_what_an_anonymous_request_may_read() {
    let keys = ["open/a", "open/hidden", "closed/index.html", "404.html"];
    let cluster = site(&[INDEX, ERROR], &keys).await;
    cluster.enable_versioning().await;
    cluster.as_root("PUT /bucket/open/a", "newer").await;
    cluster.as_root("PUT /bucket/open/hidden?tagging", &tagging("a", "b")).await;
    cluster.send(&cluster.root, "PUT /bucket/moved", &[(REDIRECT, "/secret")], "").await.ok();
    let statements = [
        "Allow to * s3:Get* bucket/open/*",
        r#"Deny to * s3:GetObject bucket/* {"StringEquals":{"s3:ExistingObjectTag/a":"b"}}"#,
    ];
    cluster.set_policy(&statements).await;
    let expected = [
        ("/open/a?versionId=null&tagging&response-content-type=text/html", "200 newer"),
        ("/closed/", "403 AccessDenied"),
        ("/closed", "403 AccessDenied"),
        ("/moved", "403 AccessDenied"),
    ];
    assert_pages(&cluster, &expected).await;
    // Nothing tells a hidden object from none.
    for [hidden, missing] in [["/open/hidden", "/open/none"], ["/404.html", "/none"]] {
        let text = page(&cluster, hidden).await.text.replace(&hidden[1..], &missing[1..]);
        assert_eq!(text, page(&cluster, missing).await.text);
    }

    // The signature is valid for this host on the S3 port.
    let signed = cluster.request(&cluster.root, "GET /404.html", &[], "");
    let headers = signed.headers().iter().filter(|(name, _)| *name != "host");
    let headers: Vec<_> = headers.map(|(name, it)| (name.as_str(), it.to_str().unwrap())).collect();
    let answer = cluster.visit("bucket", "GET /404.html", &headers).await;
    assert_eq!(summary(&answer), "403 AccessDenied");

    cluster.set_policy(&["Allow to * s3:* bucket,bucket/*"]).await;
    let before = cluster.catalog.snapshot();
    for method in ["PUT", "POST", "DELETE"] {
        let answer = cluster.visit("bucket", &format!("{method} /open/a"), &[]).await;
        assert_eq!(summary(&answer), "405 MethodNotAllowed");
    }
    assert!(cluster.catalog.snapshot() == before);
    assert_pages(&cluster, &[("/?list-type=2", "404 404.html"), ("/open/", "404 404.html")]).await;
}

#[tokio::test]
async fn a_site_that_is_public_by_acls_has_missing_pages() {
    let listed = rules(&[
        ("HttpErrorCodeReturnedEquals=403 KeyPrefixEquals=app/", "ReplaceKeyWith=denied"),
        ("HttpErrorCodeReturnedEquals=404 KeyPrefixEquals=app/", "ReplaceKeyWith=missing"),
        ("HttpErrorCodeReturnedEquals=403 KeyPrefixEquals=old/", "ReplaceKeyWith=denied"),
    ]);
    let cluster = site(&[INDEX, ERROR, &listed], &["private"]).await;
    cluster.as_root("DELETE /bucket?policy", "").await;
    let public = [("x-amz-acl", "public-read")];
    cluster.send(&cluster.root, "PUT /bucket/404.html", &public, "404.html").await.ok();
    assert_pages(&cluster, &[("/none", "403 404.html")]).await;
    cluster.send(&cluster.root, "PUT /bucket/index.html", &public, "").await.ok();
    let expected = [
        ("/none", "404 404.html"),
        ("/private", "404 404.html"),
        ("/app/none", "301 /missing"),
        ("/old/none", "301 /denied"),
    ];
    assert_pages(&cluster, &expected).await;
}

#[tokio::test]
async fn a_page_without_a_type_gets_that_of_its_extension() {
    let cluster = site(&[INDEX], &["index.html", "README"]).await;
    for (key, stored) in [("a.css", "binary/octet-stream"), ("a.js", "application/octet-stream")] {
        let request = format!("PUT /bucket/{key}");
        cluster.send(&cluster.root, &request, &[("content-type", stored)], "").await.ok();
    }
    for (target, expected) in [
        ("/", "text/html"),
        ("/a.css", "text/css"),
        ("/a.js", "application/octet-stream"),
        ("/README", "binary/octet-stream"),
    ] {
        assert_eq!(page(&cluster, target).await.headers["content-type"], expected, "{target}");
    }
    let through_s3 = cluster.plain(&None, "GET /bucket/index.html").await;
    assert_eq!(through_s3.headers["content-type"], "binary/octet-stream");
}

#[tokio::test]
async fn the_error_document_may_be_written_as_a_path() {
    let cluster = site(&[INDEX, &ERROR.replace("404", "/404")], &["404.html"]).await;
    assert_pages(&cluster, &[("/none", "404 404.html")]).await;
}

#[tokio::test]
async fn a_request_or_a_key_injects_nothing() {
    let listed = rules(&[("KeyPrefixEquals=old", "ReplaceKeyPrefixWith=")]);
    let keys = ["/a.example/index.html", "%5Ca.example/index.html", "a%0D%0AX%3A1/index.html"];
    let cluster = site(&[INDEX, &listed], &keys).await;
    let expected = [
        ("//a.example", "302 /%2Fa.example/"),
        ("/%5Ca.example", "302 /%5Ca.example/"),
        ("/a%0D%0AX:1", "302 /a%0D%0AX%3A1/"),
        ("/old@a.example%0D%0A", "301 /%40a.example%0D%0A"),
        ("/old/a.example", "301 /%2Fa.example"),
        ("/old%5Ca.example", "301 /%5Ca.example"),
        ("/old%09/a.example", "301 /%09/a.example"),
    ];
    assert_pages(&cluster, &expected).await;
    let error = page(&cluster, "/%3Cscript%3E").await;
    assert!(error.text.contains("<li>Key: &lt;script&gt;</li>"), "{error:?}");
    assert_eq!(error.headers["content-type"], "text/html; charset=utf-8");
    for host in ["bucket.localhost:1@a.example", "<script>"] {
        let answer = cluster.visit(host, "GET /old", &[]).await;
        assert_eq!(summary(&answer), "400 InvalidBucketName");
        assert!(!answer.text.contains(host));
    }
}

#[tokio::test]
async fn a_page_takes_one_read_of_the_catalog() {
    let cluster = site(&[INDEX, ERROR], &["index.html", "a.css"]).await;
    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let count = move |_: Call<'_>| {
        counted.fetch_add(1, Ordering::Relaxed);
        async {}.boxed()
    };
    let cluster = cluster.gateway_through(Interposed::new(&cluster.catalog, count));
    page(&cluster, "/").await.ok();
    for target in ["/", "/a.css"] {
        calls.store(0, Ordering::Relaxed);
        page(&cluster, target).await.ok();
        assert_eq!(calls.load(Ordering::Relaxed), 1, "{target}");
    }
}

async fn declare(cluster: &MemoryGateway, website: Option<&str>) -> Result<String, String> {
    let bucket = DeclaredBucket {
        name: "bucket".to_owned(),
        website: website.map(str::to_owned),
        ..DeclaredBucket::default()
    };
    let declaration = Declaration { buckets: vec![bucket], ..Declaration::default() };
    let mut lines = String::new();
    let applied = cluster.admin.apply(&declaration, false, |line| lines += &line).await;
    applied.map(|()| lines).map_err(|problem| problem.message)
}

#[tokio::test]
async fn a_declaration_sets_keeps_and_removes_a_website() {
    let cluster = site(&[REDIRECT_ALL], &["home.html"]).await;
    let declared = json!({
        "IndexDocument": {"Suffix": "home.html"},
        "RoutingRules": [{"Condition": {"HttpErrorCodeReturnedEquals": 404}, "Redirect": {"ReplaceKeyWith": ""}}],
    })
    .to_string();
    assert!(declare(&cluster, Some(&declared)).await.unwrap().contains("set website"));
    assert!(declare(&cluster, Some(&declared)).await.unwrap().contains("unchanged"));
    assert!(declare(&cluster, None).await.unwrap().contains("kept: policy, website"));
    let misspelled = declare(&cluster, Some(&declared.replace("Condition", "If"))).await;
    assert!(misspelled.unwrap_err().contains("RoutingRule/If"));
    assert_pages(&cluster, &[("/", "200 home.html"), ("/a", "301 /")]).await;
    declare(&cluster, Some("")).await.unwrap();
    assert_pages(&cluster, &[("/", "404 NoSuchWebsiteConfiguration")]).await;
}

#[tokio::test]
async fn the_stored_websites_keep_their_meaning() {
    let (rows, written_ns): (BTreeMap<String, Arc<str>>, u64) =
        serde_json::from_slice(&fs::read(FIXTURE).unwrap()).unwrap();
    let stored = rows["bbucket"].clone();
    let cluster = cluster_with(rows, written_ns).await;
    let expected = [("/docs/a", "302 https://a.example/b/a"), ("/a", "301 /c")];
    assert_pages(&cluster, &expected).await;
    let apex = cluster.visit("example.org", "GET /a", &[]).await;
    assert_eq!(summary(&apex), "301 https://www.example.org/a");
    let document = cluster.as_root("GET /bucket?website", "").await;
    assert_eq!([document.element("Suffix"), document.element("Key")], ["index.html", "404.html"]);
    cluster.as_root("DELETE /bucket?website", "").await;
    cluster.as_root("PUT /bucket?website", &document.text).await;
    assert!(stored.starts_with("6{") && cluster.catalog.snapshot()["bbucket"].value == stored);
}

#[tokio::test]
#[ignore = "writes the fixture of a new format, and never replaces one"]
async fn write_the_fixture_of_websites() {
    let listed = rules(&[
        (
            "KeyPrefixEquals=docs/",
            "HostName=a.example Protocol=https HttpRedirectCode=302 ReplaceKeyPrefixWith=b/",
        ),
        ("HttpErrorCodeReturnedEquals=404", "ReplaceKeyWith=c"),
    ]);
    let cluster = site(&[INDEX, ERROR, &listed], &[]).await;
    cluster.as_root("PUT /example.org", "").await;
    cluster.as_root("PUT /example.org?website", &website(&[REDIRECT_ALL])).await;
    let rows =
        cluster.catalog.snapshot().into_iter().map(|(key, row)| (key.to_string(), row.value));
    let fixture = (rows.collect::<BTreeMap<_, _>>(), cluster.clock.wall_ns());
    serde_json::to_writer_pretty(fs::File::create_new(FIXTURE).unwrap(), &fixture).unwrap();
}
