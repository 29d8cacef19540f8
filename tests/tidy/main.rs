//! Enforces the repository's structural rules: the layout of source files, the allowed
//! dependencies, and valid references in the documents.
//!
//! Each rule is a function from files to violations. It runs over the repository, and has a test on
//! a synthetic bad input to show that it can fail. A violation is one line that names the file, the
//! line and the remedy.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod borders;
mod builds;
mod crates;
mod cycles;
mod documents;
mod layers;
mod layout;
mod messages;
mod methods;
mod modules;
mod paths;
mod platforms;
mod source;
mod tiers;

/// Fails if there are violations, and prints one per line.
#[track_caller]
fn assert_tidy(violations: Vec<String>) {
    assert!(
        violations.is_empty(),
        "{} untidy place(s):\n{}\n",
        violations.len(),
        violations.join("\n")
    );
}

/// One test runs all rules for Rust files, because parsing takes most of the time.
#[test]
fn the_code_follows_every_rule() {
    assert_tidy(source::check_each_directory(|files| {
        let rules = layout::RULES
            .iter()
            .chain(&borders::RULES)
            .chain(&platforms::RULES)
            .chain(&messages::RULES);
        let mut found: Vec<String> = rules.flat_map(|rule| files.iter().flat_map(rule)).collect();
        found.extend(methods::violations(files));
        found.extend(layers::violations(files));
        found.extend(cycles::violations(files));
        found
    }));
}
