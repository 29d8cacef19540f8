//! Long names in `/ui/files`. Without a browser, this checks that the page and its style rule still match.

use crate::{harness::Server, http::get};

#[test]
fn the_name_column_may_wrap_anywhere() {
    let server = Server::builder().start();
    let page = |path: &str| get(&format!("{}/ui/{path}", server.master_url())).text();
    let files = page("files");
    let style = page("style.css");
    assert!(files.contains("<tr><th>Name</th>") && files.contains("<tbody id=\"rows\">"));
    let rule = style.lines().find(|line| line.starts_with("#rows td:first-child"));
    assert!(rule.is_some_and(|rule| rule.contains("overflow-wrap: anywhere")), "{rule:?}");
}
