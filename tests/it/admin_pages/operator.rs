//! Helpers that act as an operator: they read pages, run commands and take actions.

use std::{io::Write, time::Duration};

use reqwest::Method;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::{
    harness::{Server, dulse, eventually, run},
    http::{Answer, get, send},
    needles::{Assigned, body, try_assign},
};

pub const LIMIT: Duration = Duration::from_secs(90);
pub const TOKEN: &str = "a-token-for-these-tests";

/// Writes a token file, and returns it with the flag that names it.
pub fn token_file(token: &str) -> (NamedTempFile, String) {
    let mut file = NamedTempFile::new().unwrap();
    writeln!(file, "{token}").unwrap();
    let flag = format!("--admin-token-file={}", file.path().display());
    (file, flag)
}

pub fn fetch(master: &Server, path: &str) -> Answer {
    get(&format!("{}{path}", master.master_url()))
}

#[track_caller]
pub fn command(master: &Server, line: &str) -> String {
    let output = run(dulse().args(line.split(' ')).env("DULSE_MASTER", master.master_address()));
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

pub fn address(server: &Server) -> String {
    server.volume_url().replace("http://", "")
}

/// Uploads a needle, and returns it with its volume's id.
pub fn upload(master: &Server, query: &str, bytes: usize) -> (Assigned, u32) {
    let needle = eventually("an upload", LIMIT, || {
        let needle = try_assign(master, query).ok()?;
        (send(Method::PUT, &needle.url, &[], body(1, bytes)).status == 201).then_some(needle)
    });
    let volume = needle.fid.split(',').next().unwrap().parse().unwrap();
    (needle, volume)
}

pub fn post(master: &Server, headers: &[(&str, &str)], request: &Value) -> Answer {
    let url = format!("{}/ui/actions", master.master_url());
    send(Method::POST, &url, headers, request.to_string().into_bytes())
}

pub fn post_with_token(master: &Server, request: &Value) -> Answer {
    eventually("a leader", LIMIT, || {
        let answer = post(master, &[("authorization", &format!("Bearer {TOKEN}"))], request);
        (answer.status != 503).then_some(answer)
    })
}

pub fn step(master: &Server, step: &str, action: &Value) -> Answer {
    post_with_token(master, &json!({"step": step, "action": action}))
}

/// Waits for a preview that contains `words`, because previews lag by a heartbeat.
pub fn await_preview(master: &Server, action: &Value, words: &str) -> Value {
    eventually(words, LIMIT, || {
        let preview = step(master, "preview", action).json();
        preview["message"].as_str()?.contains(words).then_some(preview)
    })
}

/// Starts an action and follows it to its end, which must be `state`. Returns its last message.
#[track_caller]
pub fn complete(master: &Server, action: &Value, state: &str) -> String {
    let mut outcome = step(master, "start", action).json();
    let progress = json!({"step": "progress", "action": action, "ticket": outcome["ticket"]});
    if outcome["state"] == "running" {
        outcome = eventually("the action to end", LIMIT, || {
            Some(post_with_token(master, &progress).json()).filter(|it| it["state"] != "running")
        });
    }
    assert_eq!(outcome["state"], state, "{outcome}");
    outcome["message"].as_str().unwrap().to_owned()
}
