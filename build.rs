//! Adds the commit to the program's version, from `DULSE_COMMIT` or else from git, and sets
//! `cfg(unoptimized)` in builds without optimization.
//!
//! Only this package has a build script, so that a new commit recompiles no library.

use std::{env, path::Path, process::Command};

/// The maximum length of a commit id, which is that of a full SHA-256 object name.
const MAX_COMMIT_BYTES: usize = 64;

fn main() {
    println!("cargo::rustc-check-cfg=cfg(unoptimized)");
    if env::var("OPT_LEVEL").is_ok_and(|level| level == "0") {
        println!("cargo::rustc-cfg=unoptimized");
    }
    println!("cargo::rerun-if-env-changed=DULSE_COMMIT");
    let given = env::var("DULSE_COMMIT").ok().filter(|commit| !commit.is_empty());
    let suffix = match given.or_else(checked_out) {
        Some(commit) if is_valid(&commit) => format!(" ({commit})"),
        Some(commit) => {
            println!(
                "cargo::error=invalid DULSE_COMMIT {commit:?}: expected up to {MAX_COMMIT_BYTES} \
                 letters, digits and .+-_"
            );
            return;
        }
        None => String::new(),
    };
    println!("cargo::rustc-env=BUILD_VERSION={}{suffix}", env!("CARGO_PKG_VERSION"));
}

fn is_valid(commit: &str) -> bool {
    commit.len() <= MAX_COMMIT_BYTES
        && commit.chars().all(|letter| letter.is_ascii_alphanumeric() || ".+-_".contains(letter))
}

fn checked_out() -> Option<String> {
    // Unpacked sources may lie inside another project's repository.
    if !Path::new(".git").exists() {
        return None;
    }
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    // A packed branch has no file, but the reflog changes with every commit.
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        // Cargo would rerun this script at every build for a missing file.
        let path = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists());
        if let Some(path) = path {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
