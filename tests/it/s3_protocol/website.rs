//! The website port of a real server. `s3/src/gateway_tests/website.rs` has the rules of its pages.

use std::{fs, time::Duration};

use reqwest::Method;

use super::store::{Pairs, Store};
use crate::{
    harness::{Server, eventually},
    http::send,
};

const DECLARATION: &str = r#"
[[buckets]]
name = "docs"
cors = [{ AllowedOrigins = ["https://app.example"], AllowedMethods = ["GET"] }]
policy = '''{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject",
    "Resource": "arn:aws:s3:::docs/*", "Condition": {"NotIpAddress": {"aws:SourceIp": "192.0.2.0/24"}}}}'''

[buckets.website]
IndexDocument.Suffix = "index.html"
RoutingRules = [{ Condition.KeyPrefixEquals = "old/", Redirect.ReplaceKeyPrefixWith = "" }]
"#;

#[test]
fn a_declared_website_is_served_with_ranges_cors_proxies_and_a_log() {
    let scratch = tempfile::tempdir().unwrap();
    let declaration = scratch.path().join("s3.toml");
    let log = scratch.path().join("access.log");
    fs::write(&declaration, DECLARATION).unwrap();
    let store = Store::with(
        Server::builder()
            .flag("--s3-website=0")
            .flag("--s3-website-domain=https://sites.example,localhost")
            .flag("--trusted-proxies=127.0.0.1")
            .flag(format!("--s3-apply={}", declaration.display()))
            .flag(format!("--s3-access-log={}", log.display())),
    );
    let stdout = store.server.stdout();
    let url = stdout.lines().find_map(|line| line.strip_prefix("websites")).expect(&stdout);
    let url = url.split_whitespace().next().unwrap();
    let visit = |method: Method, path: &str, headers: Pairs| {
        let headers = [&[("host", "docs.sites.example")], headers].concat();
        send(method, &format!("{url}{path}"), &headers, Vec::new())
    };
    let described = |header| store.ok("GET /docs?website", &[], "").header(header).unwrap();
    assert_eq!(described("x-dulse-website-url"), "https://docs.sites.example/");
    assert_eq!(described("x-dulse-website-status"), "404");
    store.ok("PUT /docs/index.html", &[("content-type", "text/html")], "<h1>Home</h1>");
    assert_eq!(described("x-dulse-website-status"), "200");

    // The S3 port refuses the first header and the second. A site has an origin of its own, and no login.
    let home =
        visit(Method::GET, "/", &[("service-worker", "script"), ("authorization", "Basic YTpi")]);
    assert_eq!((home.status, home.text()), (200, "<h1>Home</h1>".to_owned()));
    assert_eq!(home.header("content-type").unwrap(), "text/html");
    let part = visit(Method::GET, "/", &[("range", "bytes=4-7")]);
    assert_eq!((part.status, part.text()), (206, "Home".to_owned()));
    assert_eq!(visit(Method::GET, "/healthz", &[]).status, 404);

    let origin = ("origin", "https://app.example");
    let preflight = [origin, ("access-control-request-method", "GET")];
    for answer in [visit(Method::OPTIONS, "/", &preflight), visit(Method::GET, "/none", &[origin])]
    {
        assert_eq!(answer.header("access-control-allow-origin").unwrap(), origin.1);
    }
    let moved = visit(Method::HEAD, "/old/a", &[("x-forwarded-proto", "https")]);
    assert_eq!(moved.header("location").unwrap(), "/a");
    assert_eq!(visit(Method::GET, "/a", &[("x-forwarded-for", "192.0.2.5")]).status, 403);

    let line = eventually("the visitor in the log", Duration::from_secs(30), || {
        fs::read_to_string(&log)
            .unwrap()
            .lines()
            .find(|it| it.contains("192.0.2.5"))
            .map(str::to_owned)
    });
    let line: serde_json::Value = serde_json::from_str(&line).unwrap();
    let fields = ["operation", "bucket", "key", "error"].map(|name| line[name].as_str().unwrap());
    assert_eq!(fields, ["GetWebsitePage", "docs", "a", "AccessDenied"]);
}

#[test]
fn a_website_domain_without_a_port_or_with_a_path_is_refused_at_the_start() {
    for (domain, phrase) in
        [("sites.example", "requires --s3-website"), ("https://sites.example/a", "without a path")]
    {
        let output = Server::builder().flag(format!("--s3-website-domain={domain}")).run_to_exit();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && text.contains(phrase), "{text}");
    }
}
