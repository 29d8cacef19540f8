//! Servers in containers and under orchestrators, and their routine care.

mod addresses;
mod declarations;
mod defaults;
pub mod minio;
pub mod minio_data;
pub mod minio_quirks;
mod rolling_restart;
mod settings;
mod uploads;

use std::time::Duration;

use crate::harness::{dulse, run};

const LIMIT: Duration = Duration::from_secs(90);

/// The exit code of a command, and all that it printed.
fn command(words: &[&str]) -> (i32, String) {
    let output = run(dulse().args(words));
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

#[track_caller]
fn succeed(words: &[&str]) -> String {
    let (code, text) = command(words);
    assert_eq!(code, 0, "{words:?}: {text}");
    text
}
