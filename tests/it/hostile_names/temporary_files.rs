//! A command's temporary files are private and have no names, so no signal leaves one behind.

use std::{
    fs,
    io::Write,
    os::unix::fs::MetadataExt,
    path::Path,
    process::{Child, Command, Stdio},
};

use rustix::process::Signal;

use super::submit;
use crate::{
    backup::commands::{command, run_by},
    harness::{Server, eventually, run},
    process::program,
    site::LIMIT,
};

/// The files in `dir` that a process has open, with or without a name.
fn open_files(child: &Child, dir: &Path) -> Vec<fs::Metadata> {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", child.id())).unwrap().flatten();
    let is_inside =
        |it: &fs::DirEntry| fs::read_link(it.path()).is_ok_and(|it| it.starts_with(dir));
    descriptors.filter(is_inside).filter_map(|it| fs::metadata(it.path()).ok()).collect()
}

/// Kills a command once it has a temporary file in `dir`, and returns that file's mode.
fn kill_at_work(command: &mut Command, dir: &Path) -> u32 {
    let mut child = command.env("TMPDIR", dir).stdin(Stdio::piped()).spawn().unwrap();
    // The input stays open, so a command that reads it cannot end.
    child.stdin.as_mut().unwrap().write_all(b"1,01637037d6\n").unwrap();
    let names = || Vec::from_iter(fs::read_dir(dir).unwrap().map(|it| it.unwrap().file_name()));
    let files = eventually("a temporary file", LIMIT, || {
        let files = open_files(&child, dir);
        (!files.is_empty() || !names().is_empty()).then_some(files)
    });
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(names().is_empty(), "{command:?} has left {:?}", names());
    files[0].mode() & 0o777
}

#[test]
fn a_spool_is_private_and_does_not_outlive_its_command() {
    let server = Server::builder().start();
    for words in ["ls --compare -", "put -"] {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(kill_at_work(&mut command(&server, words), dir.path()), 0o600, "{words}");
    }
}

#[test]
fn a_killed_download_leaves_no_file() {
    let server = Server::builder().start();
    let fid = submit(&server, "");
    let dir = tempfile::tempdir().unwrap();
    server.signal(Signal::STOP);
    kill_at_work(command(&server, &format!("get {fid} -o")).arg(dir.path()), dir.path());
    server.signal(Signal::CONT);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_download_of_more_files_than_can_be_open_is_complete() {
    let server = Server::builder().start();
    let fids: Vec<String> = (0..300).map(|_| submit(&server, "")).collect();
    let dir = tempfile::tempdir().unwrap();
    let mut shell = run_by(&server, "sh");
    shell.args(["-c", "ulimit -n 200 && exec \"$@\"", "sh"]).arg(program());
    let output = run(shell.arg("get").args(&fids).arg("-o").arg(dir.path()));
    assert!(output.status.success(), "{output:?}");
    assert_eq!(fs::read_dir(&dir).unwrap().count(), fids.len());
}
