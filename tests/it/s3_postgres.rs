//! The catalog in PostgreSQL: its URL, its faults, and migrations. The other S3 tests run on it too.

use std::{process::Output, time::Duration};

use reqwest::Method;

use crate::{
    harness::{Server, ServerBuilder, dulse, eventually, free_port, run},
    http::get,
    s3_client::{Caller, PART_BYTES},
    s3_garbage::await_deleted,
    s3_identity::{Team, declaration},
    test_database::{new_schema, sql},
};

pub const LIMIT: Duration = Duration::from_secs(60);
pub const URL: &str = "DULSE_CATALOG_URL";
/// Selects the embedded catalog.
pub const NO_URL: &str = "";

pub fn server(url: &str) -> ServerBuilder {
    Server::builder().env(URL, url).flag("--s3-gc-grace=1s")
}

fn text(output: &Output) -> String {
    String::from_utf8([&*output.stdout, &*output.stderr].concat()).unwrap()
}

/// Runs `dulse s3 …`, asserts its exit code, and returns its output.
#[track_caller]
pub fn s3(server: &Server, url: &str, words: &str, code: i32) -> String {
    let mut command = dulse();
    command.arg("s3").args(words.split(' ')).env("DULSE_MASTER", server.master_address());
    let output = run(command.env(URL, url));
    assert_eq!(output.status.code(), Some(code), "{words}: {}", text(&output));
    text(&output)
}

pub fn caller(server: &Server, url: &str) -> Caller {
    let keys = s3(server, url, "key list --json", 0);
    Caller::new(server, &serde_json::from_str(keys.lines().next().unwrap()).unwrap())
}

#[track_caller]
pub fn await_finding(server: &Server, code: &str, is_expected: bool) {
    eventually(code, LIMIT, || {
        let health = get(&format!("{}/cluster/health", server.master_url())).text();
        (health.contains(code) == is_expected).then_some(())
    });
}

#[test]
fn an_invalid_url_is_a_usage_error_that_does_not_repeat_the_password() {
    let dir = tempfile::tempdir().unwrap();
    let url = "postgres://me:hunter2@127.0.0.1:1/db?sslmode=maybe";
    let file = dir.path().join("url");
    std::fs::write(&file, format!("\u{feff}{url}\r\n")).unwrap();
    let in_file = server("overridden").flag(format!("--catalog-url-file={}", file.display()));
    for builder in [server(url), server(NO_URL).flag(format!("--catalog-url={url}")), in_file] {
        let output = builder.run_to_exit();
        assert_eq!(output.status.code(), Some(2));
        assert!(text(&output).contains("sslmode must be") && !text(&output).contains("hunter2"));
    }
    for misplaced in [
        &["user", "list"][..],
        &["catalog", "migrate", "--to"],
        &["user", "list", "--catalog-url-file"],
    ] {
        let output = text(&run(dulse()
            .arg("s3")
            .args(misplaced)
            .arg(url)
            .env("DULSE_MASTER", "127.0.0.1:1")));
        assert!(output.contains("postgres://…") && !output.contains("hunter2"), "{output}");
    }
    let help = text(&run(dulse().args(["server", "--help"]).env(URL, url)));
    assert!(help.contains(URL) && !help.contains("hunter2"));
}

#[test]
#[ignore = "scenario"]
fn scenario_an_unreachable_database_gives_503_and_a_finding_while_files_are_served() {
    let url = format!("postgres://me:hunter2@127.0.0.1:{}/db", free_port());
    let server = server(&url).env("RUST_LOG", "debug,openraft=error").start();
    let response = get(&format!("{}/bucket/key", server.s3_url()));
    assert_eq!(response.status, 503);
    assert!(response.text().contains("database is unavailable)</Message>"), "{}", response.text());
    assert_eq!(get(&format!("{}/readyz", server.s3_url())).status, 503);
    await_finding(&server, "S3_CATALOG_UNAVAILABLE", true);
    assert_eq!(get(&format!("{}/dir/assign", server.master_url())).status, 200);
    for output in [server.stderr(), s3(&server, &url, "key list", 1)] {
        assert!(output.contains("Connection refused") && !output.contains("hunter2"), "{output}");
    }
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn a_catalog_migrates_there_and_back_once_its_gateway_has_the_url() {
    let dir = tempfile::tempdir().unwrap();
    let url = new_schema();
    // At a new address, the migration would first wait for the old registration to expire.
    let port = free_port();
    let start = |url: &str| server(url).port("s3-port", port).dir(dir.path()).start();
    let mut running = start(NO_URL);
    caller(&running, NO_URL).put("/bucket", Vec::new());
    caller(&running, NO_URL).put("/photos", Vec::new());
    caller(&running, NO_URL).put("/photos/cat", Vec::new());
    let file = declaration();
    s3(&running, NO_URL, &format!("apply {}/s3.toml", file.path().display()), 0);
    let team = Team::sign_in(&running);
    let refused = s3(&running, &url, "catalog migrate --to postgres", 1);
    assert!(refused.contains("have not reached the database"), "{refused}");
    caller(&running, NO_URL).put("/bucket/refused", "refused".into());
    assert!(running.terminate().success());

    running = start(&url);
    let mut stored = vec!["refused".to_owned()];
    for (to, from_url, to_url) in [("postgres", NO_URL, &*url), ("embedded", &*url, NO_URL)] {
        let before = caller(&running, from_url);
        let mut store = |key: String| {
            before.put(&format!("/bucket/{key}"), key.clone().into());
            stored.push(key);
        };
        store(format!("before-{to}"));
        s3(&running, to_url, "key list", i32::from(to_url == NO_URL));
        let migrated = s3(&running, &url, &format!("catalog migrate --to {to}"), 0);
        assert!(migrated.contains("digest"), "{migrated}");
        store(format!("after-{to}"));
        if to_url != NO_URL {
            assert!(running.terminate().success());
            running = start(NO_URL);
            await_finding(&running, "S3_CATALOG_REFUSED", true);
            assert_eq!(get(&format!("{}/bucket/refused", running.s3_url())).status, 503);
        }
        assert!(running.terminate().success());

        running = start(to_url);
        s3(&running, &url, "catalog prune", 1);
        s3(&running, &url, "catalog prune --yes", 0);
        let after = caller(&running, to_url);
        stored.iter().for_each(|key| assert_eq!(after.get(&format!("/bucket/{key}")).text(), *key));
        assert!(
            s3(&running, &url, "catalog status --json", 0)
                .contains(&format!(r#""current":"{to}""#))
        );
        s3(&running, to_url, "check", 0);
        team.await_declared_access(&running);
    }
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn a_rolled_back_database_deletes_no_needle_and_a_rebuild_restores_what_it_lost() {
    let url = new_schema();
    let server = server(&url).start();
    let caller = caller(&server, &url);
    caller.put("/bucket", Vec::new());
    caller.put("/bucket/old", b"old".to_vec());
    let epoch = || sql(&url, "SELECT value FROM dulse_rows WHERE key = '#link'");
    sql(&url, "CREATE TABLE dump AS SELECT * FROM dulse_rows");
    let parts = [vec![7; PART_BYTES], vec![8; 10]];
    caller.put_parts("/bucket/lost", &parts);
    // An anchor changes the row twice, and the masters get their copy in between.
    for _ in 0..3 {
        let before = epoch();
        eventually("the next epoch", LIMIT, || (epoch() != before).then_some(()));
    }
    sql(&url, "LOCK dulse_rows; DELETE FROM dulse_rows; INSERT INTO dulse_rows SELECT * FROM dump");
    await_finding(&server, "S3_CATALOG_OUTDATED", true);
    assert_eq!(caller.send(Method::DELETE, "/bucket/old", &[], Vec::new()).status, 204);
    assert!(s3(&server, &url, "purge --yes", 1).contains("older than the volumes"));
    // Several grace periods.
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(await_deleted(&server, 0), 0);

    s3(&server, &url, "rebuild --replace", 0);
    assert!(caller.get("/bucket/lost").body == parts.concat());
    await_finding(&server, "S3_CATALOG_OUTDATED", false);
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn an_emptied_database_is_refused_until_it_is_replaced_and_rebuilt() {
    let url = new_schema();
    let server = server(&url).start();
    let before = caller(&server, &url);
    before.put("/bucket", Vec::new());
    before.put("/bucket/key", b"kept".to_vec());
    sql(&url, "DROP TABLE dulse_rows, dulse_schema");
    await_finding(&server, "S3_CATALOG_REFUSED", true);
    assert_eq!(before.get("/bucket/key").status, 503);
    for command in ["check --quarantine", "purge --yes", "rebuild"] {
        assert!(s3(&server, &url, command, 1).contains("has no S3 catalog"));
    }
    s3(&server, &url, "catalog replace --with postgres", 1);
    s3(&server, &url, "catalog replace --with postgres --yes", 0);
    await_finding(&server, "S3_CATALOG_OUTDATED", true);
    s3(&server, &url, "rebuild --replace", 0);
    await_finding(&server, "S3_CATALOG_", false);
    s3(&server, &url, "key add --bucket * --permission all", 0);
    let after = caller(&server, &url);
    eventually("the object", LIMIT, || (after.get("/bucket/key").text() == "kept").then_some(()));
    assert_eq!(await_deleted(&server, 0), 0);
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn a_restore_refuses_the_old_clusters_database_and_works_with_an_empty_one() {
    let backup = tempfile::tempdir().unwrap();
    let cluster = |server: &Server, url: &str, verb: &str| {
        let mut command = dulse();
        command.args(["backup", verb]).arg(backup.path());
        run(command.env("DULSE_MASTER", server.master_address()).env(URL, url))
    };
    let old_url = new_schema();
    let mut old = server(&old_url).start();
    let writer = caller(&old, &old_url);
    writer.put("/bucket", Vec::new());
    writer.put("/bucket/key", b"backed up".to_vec());
    let backed_up = cluster(&old, &old_url, "create");
    assert!(backed_up.status.success(), "{}", text(&backed_up));
    assert!(old.terminate().success());
    let rows = || sql(&old_url, "SELECT key, value FROM dulse_rows ORDER BY key");
    let old_rows = rows();

    let dir = tempfile::tempdir().unwrap();
    let mut new = server(&old_url).dir(dir.path()).start();
    let refused = cluster(&new, &old_url, "restore-cluster");
    assert_eq!(refused.status.code(), Some(1), "{}", text(&refused));
    assert!(text(&refused).contains("belongs to another cluster"), "{}", text(&refused));
    assert!(new.terminate().success());
    assert_eq!(rows(), old_rows);

    let empty_url = new_schema();
    let new = server(&empty_url).dir(dir.path()).start();
    let restored = cluster(&new, &empty_url, "restore-cluster");
    assert!(restored.status.success(), "{}", text(&restored));
    let reader = caller(&new, &empty_url);
    eventually("the object is served", LIMIT, || {
        (reader.get("/bucket/key").text() == "backed up").then_some(())
    });
}
