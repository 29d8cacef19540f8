//! Input over a limit gets a 4xx, without the server waiting for the rest of it.

use super::store::Store;
use crate::http::raw;

#[test]
#[ignore = "scenario"]
fn scenario_an_oversized_body_is_refused_before_it_ends() {
    let store = Store::start();
    store.ok("PUT /bucket?acl", &[("x-amz-acl", "public-read-write")], "");
    let form = "Content-Type: multipart/form-data; boundary=b\r\nContent-Length";
    let chunked =
        "Content-Encoding: aws-chunked\r\nx-amz-decoded-content-length: 1\r\nContent-Length";
    for (request, headers, sent_bytes, code) in [
        ("POST /bucket?delete", "Content-Length: 17000000\r\n", 0, "MaxMessageLengthExceeded"),
        (
            "POST /bucket?delete",
            "Transfer-Encoding: chunked\r\n\r\nffffff",
            (8 << 20) + 1,
            "MaxMessageLengthExceeded",
        ),
        ("PUT /bucket/a", "Content-Length: 6000000000\r\n", 0, "EntityTooLarge"),
        ("PUT /bucket/a", &format!("{chunked}: 999999\r\n"), 5_000, "IncompleteBody"),
        ("POST /bucket", &format!("{form}: 70000000\r\n"), 0, "EntityTooLarge"),
        (
            "POST /bucket",
            &format!("{form}: 999999\r\n"),
            70_000,
            "MaxPostPreDataLengthExceededError",
        ),
    ] {
        let head = format!("{request} HTTP/1.1\r\n{headers}\r\n");
        let response = raw(&store.server.s3_url(), [head.into_bytes(), vec![b'0'; sent_bytes]]);
        assert!(
            response.starts_with("HTTP/1.1 400") && response.contains(code),
            "{headers}: {response}"
        );
    }
}

#[test]
fn a_document_that_is_too_large_or_not_utf_8_is_refused_with_its_cause() {
    let store = Store::start();
    let rule = |n| {
        format!(
            "<Rule><ID>rule-{n}</ID><Filter><Prefix>logs/{n}/</Prefix></Filter>\
        <Status>Enabled</Status><Expiration><Days>30</Days></Expiration></Rule>"
        )
    };
    let rules: String = (1_000..2_000).map(rule).collect();
    let rules = format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>");
    assert!(store.signed("PUT /bucket?lifecycle", &[], &rules).text().contains("128 KiB"));
    let utf_16 = "\u{feff}<Delete><Object><Key>a</Key></Object></Delete>".encode_utf16();
    let body = utf_16.flat_map(u16::to_le_bytes).collect();
    let refusal = store.caller.send(reqwest::Method::POST, "/bucket?delete", &[], body);
    assert!(refusal.status == 400 && refusal.text().contains("UTF-16"), "{}", refusal.text());
}
