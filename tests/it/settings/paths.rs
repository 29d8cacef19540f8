//! Paths that no shell has expanded.

use std::fs;

use crate::{
    harness::{Role, Server},
    needles::stopped_server,
};

#[test]
fn a_tilde_is_the_home_directory_unless_the_literal_path_exists() {
    let scratch = tempfile::tempdir().unwrap();
    let home = scratch.path();
    let text = scratch.path().to_str().unwrap();
    fs::write(home.join("dulse.toml"), "dir = \"~/data\"").unwrap();
    fs::create_dir_all(home.join("~/old")).unwrap();
    let builder = || Server::builder().run_by(&["env", "-C", text]).env("HOME", text).no_dir();
    let server = builder().flag("--config=~/dulse.toml").start();
    let _volume =
        builder().role(Role::Volume).master_of(&server).flag("--dir=~/a:ssd , ~/b,~/old").start();
    for dir in ["data", "a", "b", "~/old"] {
        assert!(home.join(dir).join("dulse.json").exists(), "{dir}");
    }
}

#[test]
fn a_list_a_range_or_a_variable_does_not_become_a_directory_name() {
    let scratch = tempfile::tempdir().unwrap();
    for (role, name, reason) in [
        (Role::Master, "a,/b", "several directories"),
        (Role::Server, "d{1...4}", "several directories"),
        (Role::Volume, "d{1..4}", "several directories"),
        (Role::Server, "$HOME/data", "not expanded"),
    ] {
        let output = Server::builder().role(role).dir(scratch.path().join(name)).run_to_exit();
        assert_eq!(output.status.code(), Some(2), "{name}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(reason), "{output:?}");
    }
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
}

#[test]
fn an_existing_directory_opens_whatever_its_name() {
    let (old, needles) = stopped_server();
    let dir = old.dir().with_file_name("a,d{1...4}");
    fs::rename(old.dir(), &dir).unwrap();
    needles.assert_kept(&Server::builder().dir(dir).start());
}
