//! Only callers with a key see the names of buckets.

use super::LIMIT;
use crate::{
    harness::{Server, eventually},
    http::get,
    s3_client::{Caller, s3},
};

const PUBLIC_PAGES: [&str; 13] = [
    "/",
    "/metrics",
    "/ui/status.json",
    "/ui/history.json",
    "/ui/s3-history.json",
    "/ui/collections",
    "/ui/events",
    "/ui/s3",
    "/cluster/health",
    "/cluster/events",
    "/cluster/collections",
    "/vol/status",
    "/status",
];

#[test]
fn no_public_page_of_a_server_names_a_bucket() {
    let server = Server::builder().flag("--s3-gc-grace=2s").flag("--s3-buckets=payroll").start();
    Caller::of(&server).put("/payroll/salaries", b"text".to_vec());
    assert!(s3(&server, &["set-quota", "payroll", "--size=1MB"]).0);
    // The buckets' gauges would be refreshed before the totals.
    eventually("the object is counted", LIMIT, || {
        get(&server.master_url()).text().contains("<b>1</b> object").then_some(())
    });
    for port in [server.master_url(), server.volume_url(), server.s3_url()] {
        for page in PUBLIC_PAGES {
            let text = get(&format!("{port}{page}")).text();
            assert!(!text.contains("payroll"), "{port}{page}: {text}");
        }
    }
}
