//! The two tiers of tests that `cargo test` leaves to other commands: scenarios and exhaustive tests.
//!
//! The attribute keeps such a test out of the default run, and the tier's command selects it by name. With
//! the attribute alone it would silently never run. With the name alone, the command would select a
//! test that is ignored for another reason.

use crate::source::TextFile;

/// Each tier, and the script that runs it.
const TIERS: [(&str, &str); 2] =
    [("scenario", ".ci/run"), ("exhaustive", "scripts/checks/exhaustive.sh")];

/// A function is named `TIER_…` if and only if `#[ignore = "TIER"]` is on the line above it.
fn attributes_match_names(tier: &str, file: &TextFile) -> Vec<String> {
    let attribute = format!("#[ignore = \"{tier}\"]");
    let prefix = format!("{tier}_");
    let lines: Vec<&str> = file.text.lines().map(str::trim).collect();
    let mut found = Vec::new();
    for (index, (above, line)) in lines.iter().zip(lines.iter().skip(1)).enumerate() {
        let name = line.trim_start_matches("async ").strip_prefix("fn ");
        let is_named = name.is_some_and(|name| name.starts_with(&prefix));
        let is_marked = above.starts_with("#[ignore") && above.contains(tier);
        if (is_named || is_marked) && !(is_named && *above == attribute) {
            found.push(format!(
                "{}:{}: name such a test `{prefix}…`, and put {attribute} directly above it",
                file.path,
                index + 2
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        assert_tidy,
        source::{root, text_files},
    };

    #[test]
    fn every_test_of_a_tier_is_selected_by_its_command() {
        let files = text_files(".rs");
        for (tier, script) in TIERS {
            assert_tidy(files.iter().flat_map(|file| attributes_match_names(tier, file)).collect());
            let text = std::fs::read_to_string(root().join(script)).unwrap();
            assert!(text.contains(&format!("--ignored {tier}_\n")), "{script} does not run them");
        }
    }

    #[test]
    fn an_attribute_or_a_name_alone_is_found() {
        let attribute = "#[ignore = \"exhaustive\"]";
        for (above, function, violations) in [
            (attribute, "fn exhaustive_a() {}", 0),
            (attribute, "async fn exhaustive_a() {}", 0),
            ("#[ignore = \"needs a database\"]", "fn a() {}", 0),
            (attribute, "fn a() {}", 1),
            (attribute, "fn scenario_a() {}", 1),
            ("#[ignore = \"exhaustive: minutes\"]", "fn a() {}", 1),
            ("#[ignore = \"needs a database\"]", "fn exhaustive_a() {}", 1),
            ("#[test]", "fn exhaustive_a() {}", 1),
        ] {
            let text = format!("{above}\n{function}\n");
            let file = TextFile { path: "a/src/b.rs".to_owned(), text };
            let found = attributes_match_names("exhaustive", &file);
            assert_eq!(found.len(), violations, "{}", file.text);
        }
    }
}
