//! Repeated rebuilds restore neither a rejected upload nor a deleted object, and every pause can be ended.

use std::{fs, time::Duration};

use reqwest::Method;

use crate::{
    backup::commands::{administer, copy_of},
    harness::{Server, eventually},
    needles::body,
    s3_client::{Caller, s3},
};

const LIMIT: Duration = Duration::from_secs(60);

/// Makes changes, and puts back the master directory from before them.
fn roll_back(server: &mut Server, changes: impl FnOnce()) {
    server.terminate();
    let master = server.dir().join("master");
    let copy = copy_of(&server.dir().join("master"));
    server.restart();
    changes();
    server.terminate();
    fs::remove_dir_all(&master).unwrap();
    fs::rename(copy.path(), &master).unwrap();
    server.restart();
    eventually("the finding", LIMIT, || {
        administer(server, "status").contains("S3_CATALOG_OUTDATED").then_some(())
    });
}

/// Writes enough log entries for their loss to be detected, without creating a needle.
fn churn(caller: &Caller) {
    (0..10).for_each(|n| drop(caller.put(&format!("/lost-{n}"), Vec::new())));
}

fn delete(caller: &Caller, target: &str) {
    assert_eq!(caller.send(Method::DELETE, target, &[], Vec::new()).status, 204);
}

#[test]
#[ignore = "scenario"]
fn scenario_rejected_and_deleted_uploads_stay_away_unless_they_are_undeleted() {
    let mut server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    caller.put("/bucket/deleted", b"deleted".to_vec());
    roll_back(&mut server, || churn(&caller));

    delete(&caller, "/bucket/deleted");
    // Empty, buffered, streamed, and in two needles.
    let sizes = [0, 100, 1 << 20, 9 << 20];
    for size in sizes {
        let wrong = [("content-md5", "AAAAAAAAAAAAAAAAAAAAAA==")];
        let answer = caller.send(Method::PUT, &format!("/bucket/{size}"), &wrong, body(1, size));
        assert!(answer.status == 400 && answer.text().contains("BadDigest"), "{}", answer.text());
    }
    for _ in 0..2 {
        assert!(administer(&server, "s3 rebuild --replace").contains("0 objects were restored"));
    }
    assert_eq!(caller.get("/bucket/deleted").status, 404);
    assert!(administer(&server, "s3 purge").contains("bucket/deleted (deleted or overwritten)"));

    administer(&server, "s3 rebuild --undelete bucket");
    assert_eq!(caller.get("/bucket/deleted").text(), "deleted");
    for size in sizes {
        assert_eq!(caller.get(&format!("/bucket/{size}")).status, 404, "{size}");
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_pause_that_another_buckets_objects_prolong_ends_as_the_output_says() {
    let mut server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    caller.put("/bucket/deleted", b"deleted".to_vec());
    roll_back(&mut server, || {
        caller.put("/bucket/lost", b"lost".to_vec());
        churn(&caller);
    });
    delete(&caller, "/bucket/deleted");
    delete(&caller, "/bucket");
    caller.put("/bucket", Vec::new());
    caller.put("/bucket/live", b"live".to_vec());

    let (is_success, output) = s3(&server, &["rebuild", "--replace"]);
    assert!(!is_success && output.contains("dulse s3 rebuild --restore-nothing"), "{output}");
    administer(&server, "s3 rebuild --restore-nothing");
    administer(&server, "s3 rebuild --replace");
    assert!(administer(&server, "s3 purge --yes").contains("2 needles were released"));
    assert_eq!(["/bucket/deleted", "/bucket/lost"].map(|key| caller.get(key).status), [404; 2]);
    assert_eq!(caller.get("/bucket/live").text(), "live");
}
