//! The manual's queries, as the page prints them.

use std::{fs, process::Command};

use serde_json::{Value, json};

use crate::{
    harness::{Server, run},
    prerequisites::skip,
    readme::{all_shell_blocks, document},
    s3_protocol::store::Store,
};

const VERSIONING: &str =
    "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

#[test]
fn the_manuals_queries_find_deletions_and_changes_on_standard_output() {
    if Command::new("jq").arg("--version").output().is_err() {
        return skip("jq");
    }
    let mut store = Store::with(Server::builder().flag("--s3-access-log=-"));
    for request in ["PUT /photos", "PUT /bucket/report.pdf", "DELETE /bucket/report.pdf"] {
        store.ok(request, &[], "");
    }
    store.ok(&format!("DELETE {}", store.begin_upload("/photos/report.pdf", &[])), &[], "");
    store.ok("PUT /photos/report.pdf", &[], "first");
    store.ok("PUT /photos/report.pdf", &[], "second");
    store.ok("POST /photos?delete", &[], "<Delete><Object><Key>report.pdf</Key></Object></Delete>");
    store.ok("PUT /photos?versioning", &[], VERSIONING);
    store.ok("PUT /photos/report.pdf", &[], "third");
    let marker = store.ok("DELETE /photos/report.pdf", &[], "").header("x-amz-version-id").unwrap();
    store.ok(&format!("DELETE /photos/report.pdf?versionId={marker}"), &[], "");
    assert!(store.server.terminate().success());

    let dir = tempfile::tempdir().unwrap();
    assert!(store.server.stdout().contains("\nready\n"));
    fs::write(dir.path().join("s3-access.log"), store.server.stdout()).unwrap();
    let answer = |query: &String| {
        let output = run(Command::new("sh").args(["-ec", query]).current_dir(dir.path()));
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let mut found: Vec<_> = lines.map(|it| json!([it["operation"], it["user"]])).collect();
        found.sort_by_key(Value::to_string);
        found
    };
    let queries = all_shell_blocks(&document("docs/reference/s3-access-log.md"));
    let user = &store.caller.access_key;
    let expected = [["DeleteObject", "DeleteObjects"], ["CreateBucket", "PutBucketVersioning"]];
    let expected = expected.map(|names| Vec::from(names.map(|name| json!([name, user]))));
    assert_eq!(queries.iter().map(answer).collect::<Vec<_>>(), expected);
}
