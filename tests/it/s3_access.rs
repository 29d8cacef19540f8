//! Users, policies and quotas through the command line and real connections. `dulse-s3` tests the rules.

use std::{fs, time::Duration};

use reqwest::Method;
use serde_json::json;

use crate::{
    harness::{Server, eventually},
    http::get,
    s3_client::{Caller, s3},
};

const LIMIT: Duration = Duration::from_secs(30);

#[track_caller]
fn ok(server: &Server, words: &[&str]) -> String {
    let (is_success, output) = s3(server, words);
    assert!(is_success, "{words:?}: {output}");
    output
}

fn new_key(server: &Server, words: &[&str]) -> Caller {
    Caller::new(server, &serde_json::from_str(&ok(server, &[words, &["--json"]].concat())).unwrap())
}

#[test]
#[ignore = "scenario"]
fn scenario_the_command_line_confines_a_user_explains_decisions_and_rotates_keys() {
    let server = Server::builder().start();
    let scratch = tempfile::tempdir().unwrap();
    let root = Caller::of(&server);
    let file = scratch.path().join("app.json");
    root.put("/photos", Vec::new());
    // As Notepad saves it.
    let policy = "\u{feff}{\"Version\": \"2012-10-17\",\r\n\"Statement\": {\"Sid\": \"Home\", \"Effect\": \
        \"Allow\", \"Action\": \"s3:*Object\", \"Resource\": \"arn:aws:s3:::photos/${aws:username}/*\",\r\n\
        \"Condition\": {\"IpAddress\": {\"aws:SourceIp\": \"127.0.0.0/8\"}}}}\r\n";
    fs::write(&file, policy.replace("s3:*Object", "s3:GetObjekt")).unwrap();
    let add_user = ["user", "add", "app", "--policy", file.to_str().unwrap()];
    let (is_success, output) = s3(&server, &add_user);
    assert!(!is_success && output.contains("statement 1: the action \"s3:GetObjekt\""), "{output}");
    fs::write(&file, policy).unwrap();
    ok(&server, &add_user);
    assert_eq!(ok(&server, &["user", "list"]).trim(), "app  policy default");

    let old = new_key(&server, &["key", "add", "--user", "app"]);
    old.put("/photos/app/a", b"text".to_vec());
    assert_eq!(old.send(Method::PUT, "/photos/other", &[], Vec::new()).status, 403);
    let question = ["can-i", "--user", &old.access_key, "s3:GetObject", "photos/app/a"];
    assert!(!s3(&server, &question).0);
    let verdict = ok(&server, &[&question[..], &["--context", "aws:SourceIp=127.0.0.1"]].concat());
    assert!(verdict.contains("statement 1 (\"Home\") of the user policy default"), "{verdict}");

    assert!(s3(&server, &["can-i", "s3:GetObject", "/photos/a"]).1.contains("invalid resource"));
    for bucket in ["photos/app", "photos*"] {
        assert!(s3(&server, &["key", "add", "--bucket", bucket]).1.contains("requires a policy"));
    }

    let new = new_key(&server, &["key", "rotate", &old.access_key, "--grace", "0"]);
    assert_eq!(new.get("/photos/app/a").text(), "text");
    // The rotated root key must not be the one that `env` hands out.
    let successor = new_key(&server, &["key", "rotate", &root.access_key]);
    assert!(ok(&server, &["env"]).contains(&successor.secret_key));
    eventually("the old key expires", LIMIT, || {
        (old.get("/photos/app/a").status == 403).then_some(())
    });
}

#[test]
fn usage_and_quotas_are_in_the_command_line_and_the_metrics_and_survive_a_crash() {
    let mut server = Server::builder().flag("--s3-gc-grace=2s").flag("--s3-bucket-metrics").start();
    let root = Caller::of(&server);
    root.put("/photos", Vec::new());
    ok(&server, &["set-quota", "photos", "--size", "1KiB", "--versions", "5"]);
    root.put("/photos/a", vec![0; 1_000]);
    server.kill9();
    server.restart();
    root.put("/photos/b", vec![0; 20]);
    assert_eq!(root.send(Method::PUT, "/photos/c", &[], vec![0; 5]).status, 403);
    let expected = serde_json::json!({
        "bucket": "photos", "bytes": 1_020, "objects": 2, "versions": 2,
        "quota_bytes": 1_024, "quota_versions": 5,
    });
    for words in [&["usage", "--json"][..], &["usage", "photos", "--recount", "--json"]] {
        assert_eq!(
            serde_json::from_str::<serde_json::Value>(&ok(&server, words)).unwrap(),
            expected
        );
    }
    let metrics = || get(&format!("{}/metrics", server.master_url())).text();
    for line in ["bytes{bucket=\"photos\"} 1020", "quota_bytes{bucket=\"photos\"} 1024"] {
        eventually(line, LIMIT, || {
            metrics().contains(&format!("dulse_s3_bucket_{line}")).then_some(())
        });
    }
    for target in ["/photos/a", "/photos/b", "/photos"] {
        assert_eq!(root.send(Method::DELETE, target, &[], Vec::new()).status, 204);
    }
    eventually("the series go", LIMIT, || (!metrics().contains("photos")).then_some(()));
}

#[test]
fn a_denied_listing_names_only_the_prefixes_that_its_caller_may_list() {
    let server = Server::builder().start();
    Caller::of(&server).put("/photos", Vec::new());
    let listing = |effect, bucket, prefixes: &[&str]| {
        json!({"Effect": effect, "Action": "s3:ListBucket", "Resource": format!("arn:aws:s3:::{bucket}"),
               "Condition": {"StringLike": {"s3:prefix": prefixes}}})
    };
    let policy = json!({"Version": "2012-10-17", "Statement": [
        listing("Allow", "photos", &["home/${aws:username}/*", "shared/*", "revoked/*"]),
        listing("Deny", "photos", &["revoked/*"]),
        listing("Allow", "films", &["elsewhere/*"]),
    ]});
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, policy.to_string()).unwrap();
    ok(&server, &["user", "add", "app", "--policy", file.path().to_str().unwrap()]);
    let app = new_key(&server, &["key", "add", "--user", "app"]);

    let denial = app.get("/photos?list-type=2").text().replace("&quot;", "\"");
    assert!(denial.contains(r#"It may list the prefixes ["home/app/","shared/"]<"#), "{denial}");
    assert_eq!(app.get("/photos?list-type=2&prefix=home%2Fapp%2F").status, 200);
}
