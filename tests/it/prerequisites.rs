//! What a test does on a machine that cannot run it. `tests/rig` is compiled with this file too.

use std::io::Write;

/// Fails with `DULSE_RIG=require`. Otherwise it tells the developer what the test `needs`, and the caller returns.
#[track_caller]
pub fn skip(needs: &str) {
    let is_required = std::env::var("DULSE_RIG").is_ok_and(|value| value == "require");
    assert!(!is_required, "DULSE_RIG=require, but this test needs {needs}");
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    // Past the test runner, which hides the output of a test that passes.
    let notice = format!("\n{test} was NOT run: it needs {needs}\n");
    std::io::stderr().write_all(notice.as_bytes()).unwrap();
}
