//! The responses that browsers get from the S3 port of `dulse minio`.

use reqwest::Method;

use super::site::Site;
use crate::harness::free_port;

const APP: &str = "https://app.example";
const OTHER: &str = "https://other.test";
const BROWSER: (&str, &str) = ("user-agent", "Mozilla/5.0");

/// Whether a page of this origin may post to the bucket, and read the response.
fn allows(site: &Site, bucket: &str, origin: &str) -> bool {
    let asked = [("origin", origin), ("access-control-request-method", "POST")];
    let is_allowed = site.unsigned(Method::OPTIONS, bucket, &asked).status == 200;
    let response = site.unsigned(Method::POST, bucket, &asked[..1]);
    assert_eq!(
        response.header("access-control-allow-origin").as_deref(),
        is_allowed.then_some(origin)
    );
    is_allowed
}

#[test]
fn minios_origins_hold_for_every_bucket_without_rules_of_its_own() {
    let site = Site::start(&[]);
    site.root.put("/photos", Vec::new());
    site.root.put("/photos/public", b"cat".to_vec());
    site.root.send(Method::PUT, "/photos/public?acl=", &[("x-amz-acl", "public-read")], Vec::new());
    site.root.put("/photos/private", Vec::new());
    let read = site.unsigned(Method::GET, "/photos/public", &[("origin", OTHER)]);
    assert_eq!(read.text(), "cat");
    assert_eq!(read.header("access-control-allow-origin").unwrap(), OTHER);
    assert!(read.header("access-control-expose-headers").unwrap().contains("ETag"));
    assert_eq!(site.unsigned(Method::GET, "/photos/public", &[]).header("vary").unwrap(), "Origin");
    assert_eq!(site.unsigned(Method::GET, "/photos/private", &[("origin", OTHER)]).status, 403);
    assert!(allows(&site, "/photos", OTHER) && allows(&site, "/absent", OTHER));

    let site = site
        .restart(&[("MINIO_API_CORS_ALLOW_ORIGIN", "http://localhost:3000, https://*.example")]);
    assert!(allows(&site, "/photos", APP) && !allows(&site, "/photos", OTHER));
    let own = format!(
        "<CORSConfiguration><CORSRule><AllowedOrigin>{OTHER}</AllowedOrigin>\
         <AllowedMethod>POST</AllowedMethod></CORSRule></CORSConfiguration>"
    );
    site.root.put("/photos?cors=", own.into());
    assert!(!allows(&site, "/photos", APP) && allows(&site, "/photos", OTHER));
}

#[test]
fn only_a_browsers_visit_is_sent_to_the_console() {
    let address = format!(":{}", free_port());
    let console = ("MINIO_CONSOLE_ADDRESS", &*address);
    let visit = |site: &Site| site.unsigned(Method::GET, "/", &[BROWSER]);
    let site = Site::start(&[console]);
    assert_eq!(visit(&site).status, 307);
    assert_eq!(visit(&site).header("location").unwrap(), format!("http://127.0.0.1{address}/"));
    assert_eq!(site.unsigned(Method::GET, "/", &[]).status, 403);
    assert_eq!(site.unsigned(Method::GET, "/bucket", &[BROWSER]).header("location"), None);
    assert_eq!(site.root.send(Method::GET, "/", &[BROWSER], Vec::new()).status, 200);

    let site = site.restart(&[console, ("MINIO_BROWSER_REDIRECT_URL", APP)]);
    assert_eq!(visit(&site).header("location").unwrap(), APP);
    let site = site.restart(&[console, ("MINIO_BROWSER_REDIRECT", "off")]);
    assert_eq!(visit(&site).status, 403);
}
