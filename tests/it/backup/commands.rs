//! Runs the backup commands, and sets up what several of their tests start from.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
};

use reqwest::Method;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    copies::LIMIT,
    harness::{Server, dulse, eventually, run},
    http::send,
    s3_client::Caller,
    test_database::catalog_variable,
};

pub const ROUND: &str = "backup mirror --once";

/// Asserts an exit code; returns all that was printed.
#[track_caller]
fn exits(code: i32, output: Output) -> String {
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{text}");
    text
}

pub fn command(server: &Server, words: &str) -> Command {
    let mut command = dulse();
    command.args(words.split(' ')).env("DULSE_MASTER", server.master_address());
    command
}

/// A program that will run dulse's commands against this server.
pub fn run_by(server: &Server, program: &str) -> Command {
    let inner = command(server, ROUND);
    let mut outer = Command::new(program);
    for (name, value) in inner.get_envs() {
        match value {
            Some(value) => outer.env(name, value),
            None => outer.env_remove(name),
        };
    }
    outer.envs(catalog_variable(&inner));
    outer
}

/// The contents of a backup's files, without those of an unfinished run.
pub fn published_files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let files = fs::read_dir(dir).unwrap().map(Result::unwrap).filter(|file| file.path().is_file());
    files
        .map(|file| (file.file_name().into_string().unwrap(), fs::read(file.path()).unwrap()))
        .collect()
}

/// Runs `dulse WORDS`, which has to succeed.
#[track_caller]
pub fn administer(server: &Server, words: &str) -> String {
    exits(0, run(&mut command(server, words)))
}

/// Runs `dulse WORDS DIR`, which has to succeed.
#[track_caller]
pub fn succeeds(server: &Server, words: &str, dir: &Path) -> String {
    exits(0, run(command(server, words).arg(dir)))
}

/// Runs `dulse WORDS DIR`, which has to fail with this message.
#[track_caller]
pub fn fails(server: &Server, words: &str, dir: &Path, message: &str) {
    assert_failure(run(command(server, words).arg(dir)), message);
}

#[track_caller]
pub fn assert_failure(output: Output, message: &str) {
    let text = exits(1, output);
    assert!(text.contains(message), "no {message:?} in: {text}");
}

pub fn verify(dir: &Path) -> Output {
    run(dulse().args(["backup", "verify"]).arg(dir))
}

#[track_caller]
pub fn assert_intact(dir: &Path) {
    exits(0, verify(dir));
}

/// `dulse WORDS DIR` in the background. Dropping it kills it.
pub struct Background(Option<Child>);

impl Background {
    pub fn start(server: &Server, words: &str, dir: &Path) -> Self {
        let mut command = command(server, words);
        command.envs(catalog_variable(&command));
        Self(Some(command.arg(dir).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()))
    }

    /// A backup that has exported the catalog and is copying volumes.
    pub fn copying(server: &Server, dir: &Path) -> Self {
        let backup = Self::start(server, "backup create", dir);
        await_file(&dir.join("backup.next/.dulse-part-volume"));
        backup
    }

    pub fn is_running(&mut self) -> bool {
        self.0.as_mut().unwrap().try_wait().unwrap().is_none()
    }

    pub fn wait(mut self) -> Output {
        eventually("the command's end", LIMIT, || (!self.is_running()).then_some(()));
        self.0.take().unwrap().wait_with_output().unwrap()
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }
}

pub fn await_file(path: &Path) {
    eventually(&path.display().to_string(), LIMIT, || path.exists().then_some(()));
}

pub fn copy_of(dir: &Path) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    exits(0, run(Command::new("cp").arg("-r").arg(dir.join(".")).arg(copy.path())));
    copy
}

/// Deletes the older generations, so that a server may start on the directory.
pub fn give_up_history(dir: &Path) {
    fs::remove_dir_all(dir.join("backup.generations")).unwrap();
}

#[track_caller]
pub fn back_up(server: &Server) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    succeeds(server, "backup create", dir.path());
    dir
}

/// A copy of a backup without its older generations, on which a server can start.
pub fn copy_of_latest(dir: &Path) -> TempDir {
    let copy = copy_of(dir);
    if copy.path().join("backup.generations").exists() {
        give_up_history(copy.path());
    }
    copy
}

/// A directory that keeps no generations, as an unnamed backup of release 0.4.0 does.
#[track_caller]
pub fn back_up_without_generations(server: &Server) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    succeeds(server, "backup mirror --once", dir.path());
    dir
}

/// Creates a bucket with the object `/photos/cat`.
pub fn store_cat(server: &Server, data: &[u8]) -> Caller {
    let root = Caller::of(server);
    root.put("/photos", Vec::new());
    root.put("/photos/cat", data.to_vec());
    root
}

/// A caller with the same access key for another server.
pub fn at(server: &Server, caller: &Caller) -> Caller {
    Caller { host: server.s3_url().replace("http://", ""), ..caller.clone() }
}

/// The file in `dir` that contains `data`, and the offset of `data` in it.
pub fn find(dir: &Path, data: &[u8]) -> (PathBuf, usize) {
    let mut paths = fs::read_dir(dir).unwrap().map(|file| file.unwrap().path());
    let offset = |path: &Path| fs::read(path).ok()?.windows(data.len()).position(|w| w == data);
    paths.find_map(|path| offset(&path).map(|offset| (path, offset))).unwrap()
}

/// The id of the volume in a directory that contains these bytes.
pub fn volume_with(dir: &Path, data: &[u8]) -> String {
    find(dir, data).0.file_stem().unwrap().to_str().unwrap().rsplit('_').next().unwrap().to_owned()
}

/// Flips a bit at the position that [`find`] returned.
pub fn flip((path, offset): &(PathBuf, usize)) {
    let mut bytes = fs::read(path).unwrap();
    bytes[*offset] ^= 1;
    fs::write(path, bytes).unwrap();
}

/// Calls a route of the master's cluster port.
pub fn call_master(server: &Server, route: &str, body: &Value) -> Value {
    let url = format!("http://{}{route}", server.master_cluster_address());
    let level = dulse_shared::wire::FeatureLevel::HIGHEST.to_string();
    let headers = [("content-type", "application/json"), ("dulse-feature-level", &level)];
    let response = send(Method::POST, &url, &headers, body.to_string().into());
    assert_eq!(response.status, 200, "{}", response.text());
    response.json()
}
