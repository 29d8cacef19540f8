//! Skips a test whose prerequisites are missing. `tests/rig` includes this file too.

use std::io::Write;

/// Reports that the test is skipped and what it `needs`. The caller must then return. Panics with
/// `DULSE_RIG=require`.
#[track_caller]
pub fn skip(needs: &str) {
    let is_required = std::env::var("DULSE_RIG").is_ok_and(|value| value == "require");
    assert!(!is_required, "DULSE_RIG=require, but this test needs {needs}");
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    // Write directly, because the test runner hides the captured output of a passing test.
    let notice = format!("\n{test} was NOT run: it needs {needs}\n");
    std::io::stderr().write_all(notice.as_bytes()).unwrap();
}
