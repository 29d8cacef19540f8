//! Groups, roles and sessions through the command line, a backup and a promotion. `dulse-s3` tests the rules.

use std::{fs, time::Duration};

use reqwest::Method;
use serde_json::json;

use crate::{
    backup::commands::{administer, at, back_up, copy_of, store_cat, succeeds},
    harness::{Server, eventually},
    s3_client::{Caller, element, s3},
};

const LIMIT: Duration = Duration::from_secs(30);
const SECRET: &str = "the-secret-of-alice";

/// The group `readers` may read `photos`, and its member `alice` may assume the role `writer`.
const DECLARATION: &str = r#"
[[policies]]
name = "read-photos"
document = { Version = "2012-10-17", Statement = [
  { Effect = "Allow", Action = "s3:GetObject", Resource = "arn:aws:s3:::photos/*" },
] }

[[groups]]
name = "readers"
managed-policies = ["read-photos"]

[[users]]
name = "alice"
secret-key-file = "alice.secret"
groups = ["readers"]

[[roles]]
name = "writer"
managed-policies = ["writeonly"]
trust = { Version = "2012-10-17", Statement = [
  { Effect = "Allow", Action = "sts:AssumeRole", Principal = { AWS = "arn:aws:iam::000000000000:user/alice" } },
] }
"#;

/// Writes [`DECLARATION`] as `s3.toml`, next to its secret.
pub fn declaration() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("s3.toml"), DECLARATION).unwrap();
    fs::write(dir.path().join("alice.secret"), SECRET).unwrap();
    dir
}

/// The user and a session of the role of [`DECLARATION`].
pub struct Team {
    alice: Caller,
    pub writer: Caller,
    pub token: String,
}

impl Team {
    pub fn sign_in(server: &Server) -> Self {
        let alice = Caller::new(server, &json!({"access_key": "alice", "secret_key": SECRET}));
        let form = "Action=AssumeRole&Version=2011-06-15&RoleSessionName=test\
            &RoleArn=arn:aws:iam::000000000000:role/writer";
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        let response = eventually("a session", LIMIT, || {
            let response = alice.send(Method::POST, "/", &headers, form.into());
            (response.status == 200).then(|| response.text())
        });
        let writer = Caller {
            access_key: element(&response, "AccessKeyId"),
            secret_key: element(&response, "SecretAccessKey"),
            ..alice.clone()
        };
        Self { alice, writer, token: element(&response, "SessionToken") }
    }

    /// The statuses of a read and a write by the user, and then by the session.
    fn statuses(&self, server: &Server) -> [u16; 4] {
        let alice = at(server, &self.alice);
        let writer = at(server, &self.writer);
        let token = [("x-amz-security-token", &*self.token)];
        [
            alice.get("/photos/cat").status,
            alice.send(Method::PUT, "/photos/new", &[], Vec::new()).status,
            writer.send(Method::GET, "/photos/cat", &token, Vec::new()).status,
            writer.send(Method::PUT, "/photos/new", &token, Vec::new()).status,
        ]
    }

    #[track_caller]
    fn await_statuses(&self, server: &Server, expected: [u16; 4]) {
        let what = format!("the statuses {expected:?}");
        eventually(&what, LIMIT, || (self.statuses(server) == expected).then_some(()));
    }

    /// Waits until the declared permissions apply. The object `/photos/cat` must exist.
    #[track_caller]
    pub fn await_declared_access(&self, server: &Server) {
        self.await_statuses(server, [200, 403, 403, 200]);
    }
}

fn start_with_team() -> (Server, Team) {
    let server = Server::builder().start();
    store_cat(&server, b"a cat");
    succeeds(&server, "s3 apply", &declaration().path().join("s3.toml"));
    let team = Team::sign_in(&server);
    team.await_declared_access(&server);
    (server, team)
}

#[test]
#[ignore = "scenario"]
fn scenario_commands_revoke_what_a_declaration_gave() {
    let (server, team) = start_with_team();
    let (is_success, output) = s3(&server, &["policy", "delete", "read-photos"]);
    assert!(!is_success && output.contains("attached"), "{output}");

    administer(&server, "s3 group disable readers");
    team.await_statuses(&server, [403, 403, 403, 200]);
    administer(&server, "s3 group enable readers");
    administer(&server, "s3 policy detach writeonly --role writer");
    team.await_statuses(&server, [200, 403, 403, 403]);

    succeeds(&server, "s3 apply", &declaration().path().join("s3.toml"));
    team.await_declared_access(&server);
    administer(&server, "s3 user disable alice");
    team.await_statuses(&server, [403; 4]);
}

#[test]
fn identities_and_sessions_survive_a_restore_and_a_promotion() {
    let (source, team) = start_with_team();
    let backup = back_up(&source);
    drop(source);

    let copy = copy_of(backup.path());
    team.await_declared_access(&Server::builder().dir(copy.path()).start());

    let restored = Server::builder().start();
    administer(&restored, "s3 group add strangers");
    succeeds(&restored, "backup restore-cluster", backup.path());
    team.await_declared_access(&restored);
    let groups = administer(&restored, "s3 group list");
    assert!(groups.contains("readers") && !groups.contains("strangers"), "{groups}");
}
