//! Ranges and conditions follow RFC 9110.

use super::store::{FIRST_PART, Store};

#[test]
fn a_range_is_served_only_if_it_is_single_valid_and_current() {
    let store = Store::start();
    let etag = store.ok("PUT /bucket/a", &[], "012345").header("etag").unwrap();
    for (range, if_range, expected) in [
        ("bytes=1-2", &*etag, (206, "12")),
        ("bytes=1-2", "\"stale\"", (200, "012345")),
        ("bytes=1-2", "Tue, 01 Jan 2019 00:00:00 GMT", (200, "012345")),
        ("bytes=0-1, 4-5", &etag, (200, "012345")),
        ("bytes=4-1", &etag, (200, "012345")),
        ("bytes=4-99999999999999999999", &etag, (206, "45")),
    ] {
        let read = store.ok("GET /bucket/a", &[("range", range), ("if-range", if_range)], "");
        assert_eq!((read.status, &*read.text()), expected, "{range} {if_range}");
    }
}

#[test]
fn conditions_take_lists_and_every_spelling_of_a_date() {
    let store = Store::start();
    let etag = store.ok("PUT /bucket/a", &[], "text").header("etag").unwrap();
    let list = format!("\"other\", {etag}");
    let weak = format!("W/{etag}");
    for (method, header, status) in [
        ("GET", ("if-match", &*list), 200),
        ("GET", ("if-match", etag.trim_matches('"')), 200),
        ("GET", ("if-match", &weak), 412),
        ("GET", ("if-none-match", &weak), 304),
        ("GET", ("if-modified-since", "yesterday"), 200),
        ("GET", ("if-unmodified-since", "Tue, 1 Jan 2019 00:00:00 GMT"), 412),
        ("GET", ("if-unmodified-since", "Tuesday, 01-Jan-19 00:00:00 GMT"), 412),
        ("PUT", ("if-none-match", &list), 412),
        ("PUT", ("if-match", ""), 400),
        ("DELETE", ("if-match", &list), 204),
    ] {
        assert_eq!(
            store.signed(&format!("{method} /bucket/a"), &[header], "").status,
            status,
            "{header:?}"
        );
    }
}

#[test]
fn the_head_of_a_part_is_partial_content() {
    let store = Store::start();
    let upload = store.begin_upload("/bucket/a", &[]);
    store.ok(&format!("PUT {upload}&partNumber=1"), &[], "text");
    store.ok(&format!("POST {upload}"), &[], FIRST_PART);
    let head = store.ok("HEAD /bucket/a?partNumber=1", &[], "");
    assert_eq!((head.status, &*head.header("content-range").unwrap()), (206, "bytes 0-3/4"));
}
