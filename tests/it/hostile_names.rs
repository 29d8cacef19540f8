//! Names stay names: in advised commands, on terminals, and in the files of a command.
//!
//! `findings` and `commands` have a row for each finding and each command, and fail without it.

mod commands;
mod findings;
#[cfg(target_os = "linux")]
mod temporary_files;

use std::{fs, process::Command};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;

use crate::{
    harness::{Server, eventually},
    http::send,
    process::run,
    site::LIMIT,
};

/// The word by which a hostile name is recognized, however it is escaped.
const MARK: &str = "touch";
/// A name with all that a collection's may contain.
const NAME: &str = "-a'$(touch ran)'  \"`touch ran`\u{202e}%s";
/// A name with all that a file's or a rack's may contain.
const FILE_NAME: &str = "-b\\'$(touch ran)'  \"`touch ran`\u{202e}\u{1b}[2J\u{9b}\tcolumn\nforged";

fn encoded(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}

/// Uploads a file named [`FILE_NAME`] as any visitor can, and returns its fid.
fn submit(server: &Server, collection: &str) -> String {
    let query = format!("replication=000&collection={}", encoded(collection));
    let url = format!("{}/submit?{query}", server.master_url());
    let disposition = format!("attachment; filename*=UTF-8''{}", encoded(FILE_NAME));
    eventually("an upload", LIMIT, || {
        let headers = [("content-type", "text/plain"), ("content-disposition", &*disposition)];
        let answer = send(Method::POST, &url, &headers, b"a visitor's file".to_vec());
        assert!(matches!(answer.status, 201 | 503), "{}", answer.text());
        answer.json()["fid"].as_str().map(str::to_owned)
    })
}

/// The arguments that a shell gives to the program of `command`. Asserts that it runs nothing else.
#[track_caller]
fn arguments_of(command: &str) -> Vec<String> {
    let dir = tempfile::tempdir().unwrap();
    let (_, arguments) = command.split_once(' ').unwrap_or_default();
    let script = format!("printf '%s\\0' {arguments}");
    let output = run(Command::new("sh").args(["-c", &script]).current_dir(&dir));
    assert!(output.status.success(), "{command}: {output:?}");
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0, "a name ran as a command: {command}");
    String::from_utf8(output.stdout).unwrap().split_terminator('\0').map(str::to_owned).collect()
}

/// Asserts that a command's hostile names are intact, and returns whether it has any.
#[track_caller]
fn has_intact_names(command: &str) -> bool {
    let mut names = arguments_of(command);
    names.retain(|argument| argument.contains(MARK));
    for name in &names {
        assert!(name.contains(NAME) || name.contains(FILE_NAME), "{name:?} in {command}");
    }
    !names.is_empty()
}

/// Asserts that no name controls the terminal, reverses text, or begins a line.
#[track_caller]
fn assert_harmless(text: &str) {
    assert!(!text.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{text:?}");
    assert!(!text.contains("\nforged") && !text.contains("\tcolumn"), "{text:?}");
}
