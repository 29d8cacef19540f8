//! An action needs the admin token or an administrator's key, and must not come from another origin.

use dulse_shared::{clock::Clock, net::admin_key::AdminKey};
use reqwest::Method;
use serde_json::{Value, json};

use super::operator::{LIMIT, TOKEN, address, command, fetch, post, token_file};
use crate::{
    harness::{Server, eventually},
    http::send,
    s3_identity::{Team, declaration},
    several_disks::Disks,
};

fn maintenance(server: &str) -> Value {
    json!({"step": "start", "action": {"do": "maintenance", "server": server, "secs": 600}})
}

fn sign(access_key: &str, secret: &str, age_secs: u64, request: &Value) -> String {
    let at_secs = Clock::System.wall_secs() - age_secs;
    let text = AdminKey::string_to_sign(at_secs, request.to_string().as_bytes());
    format!("{at_secs}:{}:{access_key}", AdminKey::derive(secret).sign(&text))
}

#[test]
fn nothing_runs_without_the_token_or_from_another_origin() {
    let (_file, flag) = token_file(TOKEN);
    let server = Server::builder().flag(flag).start();
    let request = maintenance(&address(&server));
    let bearer = format!("Bearer {TOKEN}");
    let signature = sign("", TOKEN, 0, &request);
    let bearer = ("authorization", &*bearer);
    let signed = ("x-dulse-signature", &*signature);
    post(&server, &[], &request).error(401, "unauthorized");
    for headers in [
        &[("authorization", "Bearer wrong")][..],
        &[bearer, ("origin", "http://other.example")],
        &[signed, ("sec-fetch-site", "same-site")],
        &[(signed.0, "nonsense")],
        &[(signed.0, &sign("", "wrong", 0, &request))],
        &[(signed.0, &sign("", TOKEN, 3_600, &request))],
        &[(signed.0, &sign("", TOKEN, 0, &maintenance("another server")))],
    ] {
        post(&server, headers, &request).error(403, "forbidden");
    }
    assert!(!command(&server, "status").contains("in maintenance"));
    // A proxy has replaced the host.
    assert_eq!(post(&server, &[signed, ("origin", "http://proxy.example")], &request).status, 200);
    assert!(command(&server, "status").contains("in maintenance"));

    fetch(&server, "/vol/vacuum").error(401, "unauthorized");
    let url = format!("{}/vol/vacuum", server.master_url());
    assert_eq!(send(Method::GET, &url, &[bearer], Vec::new()).status, 200);
}

#[test]
fn a_short_token_is_refused_at_the_start() {
    let (_file, flag) = token_file("short");
    let output = Server::builder().flag(flag).run_to_exit();
    assert!(String::from_utf8_lossy(&output.stderr).contains("16 to 1024"), "{output:?}");
}

#[test]
#[ignore = "scenario"]
fn scenario_only_an_administrators_key_works_with_several_disks_and_s3_only() {
    let disks = Disks::choose();
    let server = disks.server(&[1, 2, 3]).flag("--s3-only").start();
    let request = maintenance(&disks.address(2));
    let add_key = |flags: &str| -> Value {
        serde_json::from_str(&command(&server, &format!("s3 key add --json {flags}"))).unwrap()
    };
    let status_with = |key: &Value| {
        let [access, secret] = ["access_key", "secret_key"].map(|it| key[it].as_str().unwrap());
        let signature = sign(access, secret, 0, &request);
        eventually("a gateway's verdict", LIMIT, || {
            let status = post(&server, &[("x-dulse-signature", &signature)], &request).status;
            (status != 503).then_some(status)
        })
    };
    let policy = tempfile::NamedTempFile::new().unwrap();
    let deny = json!({"Effect": "Deny", "Action": "*", "Resource": "*"});
    std::fs::write(&policy, json!({"Version": "2012-10-17", "Statement": [deny]}).to_string())
        .unwrap();
    let path = policy.path().display();
    command(&server, &format!("s3 user add suspended --bucket * --right all --policy {path}"));
    let administrator = add_key("--bucket * --right all");
    for key in [
        add_key("--bucket * --right write"),
        add_key("--bucket films --right all"),
        add_key("--user suspended"),
        json!({"access_key": administrator["access_key"], "secret_key": "wrong"}),
        json!({"access_key": "unknown", "secret_key": ""}),
        json!({"access_key": "", "secret_key": ""}),
    ] {
        assert_eq!(status_with(&key), 403, "{key}");
    }
    assert!(!command(&server, "status").contains("in maintenance"));
    assert_eq!(status_with(&administrator), 200);
    assert!(command(&server, "status").contains("in maintenance"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_roles_session_works_once_it_may_manage_the_cluster() {
    let server = Server::builder().start();
    let file = declaration();
    command(&server, &format!("s3 apply {}/s3.toml", file.path().display()));
    let team = Team::sign_in(&server);
    let request = maintenance(&address(&server));
    let signature = sign(&team.writer.access_key, &team.writer.secret_key, 0, &request);
    let headers = [("x-dulse-signature", &*signature), ("x-dulse-session-token", &*team.token)];
    let await_status = |headers: &[(&str, &str)], status: u16| {
        eventually("a gateway's verdict", LIMIT, || {
            (post(&server, headers, &request).status == status).then_some(())
        });
    };
    await_status(&headers, 403);
    assert!(!command(&server, "status").contains("in maintenance"));
    command(&server, "s3 policy attach AdministratorAccess --role writer");
    await_status(&headers, 200);
    await_status(&headers[..1], 403);
}
