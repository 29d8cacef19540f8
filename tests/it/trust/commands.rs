//! The commands on the cluster ports, as the server's user and as another.

use std::{
    fs,
    os::unix::{fs::FileExt, process::CommandExt},
    process::{Command, Output},
};

use reqwest::Method;

use super::{Files, NOBODY, OWNER, fid_of, has_other_users};
use crate::{
    harness::{Server, dulse, run},
    http::{get, send},
    needles::body,
    process::program,
    s3_client::Caller,
};

/// More than `dulse put` stores in one needle, if it may store a manifest.
const LARGE_BYTES: usize = 33 << 20;

/// Runs a command as another user, from a path that this user can reach.
fn as_other_user(files: &Files, server: &Server, words: &[&str]) -> Output {
    let path = files.0.path().join("dulse");
    if !path.exists() && fs::hard_link(program(), &path).is_err() {
        // Another process copies, because a child of this one could inherit the open file.
        assert!(Command::new("cp").arg(program()).arg(&path).status().unwrap().success());
    }
    let mut command = Command::new(path);
    command.env_clear().uid(NOBODY).gid(NOBODY).current_dir("/");
    run(command.args(words).args(["--master", &server.master_address()]))
}

/// The first word that a successful command has printed.
#[track_caller]
fn printed(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().split_whitespace().next().unwrap().to_owned()
}

#[test]
fn another_local_user_gets_no_key_and_deletes_no_file() {
    if !has_other_users() {
        return;
    }
    let files = Files::new();
    let server = Server::builder().start();
    let secret_key = Caller::of(&server).secret_key;
    let url = OWNER.submit(&server, "", "photo");
    for words in [&["s3", "env"][..], &["s3", "key", "list"], &["delete", fid_of(&url)]] {
        let refused = as_other_user(&files, &server, words);
        assert!(!String::from_utf8_lossy(&refused.stdout).contains(&secret_key));
        let message = String::from_utf8(refused.stderr).unwrap();
        assert!(!refused.status.success(), "{words:?}");
        assert!(message.contains("sudo") && message.contains("--cluster-secret-file"), "{message}");
    }
    assert_eq!(printed(as_other_user(&files, &server, &["get", fid_of(&url)])), "photo");
}

#[test]
#[ignore = "scenario"]
fn scenario_another_user_adds_a_large_file_as_one_needle() {
    if !has_other_users() {
        return;
    }
    let files = Files::new();
    let server = Server::builder().start();
    let content = body(1, LARGE_BYTES);
    let path = files.write("film", &content);
    let fid = printed(as_other_user(&files, &server, &["put", path.to_str().unwrap()]));
    assert!(get(&format!("{}/{fid}?cm=false", server.volume_url())).body == content);
}

#[test]
#[ignore = "scenario"]
fn scenario_another_user_adds_a_file_above_the_largest_needle_through_the_master() {
    if !has_other_users() {
        return;
    }
    let files = Files::new();
    let server = Server::builder().start();
    let path = files.write("film.mp4", b"");
    let file = fs::File::options().write(true).open(&path).unwrap();
    file.write_all_at(b"the end", 256 << 20).unwrap();
    let fid = printed(as_other_user(&files, &server, &["put", path.to_str().unwrap()]));
    let url = format!("{}/{fid}", server.volume_url());
    let end = send(Method::GET, &url, &[("range", "bytes=268435456-")], Vec::new());
    assert_eq!(end.text(), "the end");
    assert_eq!(end.headers["content-type"], "video/mp4");
}

#[test]
#[ignore = "scenario"]
fn scenario_the_commands_use_the_cluster_port_when_the_public_port_refuses_them() {
    let files = Files::new();
    let content = body(1, LARGE_BYTES);
    let path = files.write("film", &content);
    let secret = files.flag("cluster-secret-file", &"secret".repeat(8));
    let keys = [
        files.flag("jwt-signing-key-file", "write"),
        files.flag("jwt-read-signing-key-file", "read"),
    ];
    for (of_server, of_both) in [(&[][..], &[][..]), (&keys[..], &[secret][..])] {
        let flags = of_server.iter().chain(of_both);
        let builder = flags.fold(Server::builder(), |builder, flag| builder.flag(flag));
        let server = builder.flag("--trusted-clients=none").start();
        let command = |words: &[&str]| {
            run(dulse().args(words).args(of_both).args(["--master", &server.master_address()]))
        };
        let fid = printed(command(&["put", path.to_str().unwrap()]));
        assert!(command(&["get", &fid]).stdout == content);
        assert_eq!(printed(command(&["delete", &fid])), fid);
        assert!(!command(&["get", &fid]).status.success());
        let health = get(&format!("{}/cluster/health", server.master_url())).text();
        assert!(!health.contains("UNTRUSTED_CLIENTS"), "{health}");
    }
}
