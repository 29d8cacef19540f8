//! Exhaustive tests, which `cargo test` leaves to `scripts/check exhaustive`.
//!
//! The attribute keeps such a test out of the default run, and the check selects it by name. With
//! the attribute alone it would silently never run. With the name alone, the check would select a
//! test that is ignored for another reason.

use crate::source::TextFile;

const ATTRIBUTE: &str = "#[ignore = \"exhaustive\"]";
const PREFIX: &str = "exhaustive_";

/// A function is named [`PREFIX`]`…` if and only if [`ATTRIBUTE`] is on the line above it.
fn attributes_match_names(file: &TextFile) -> Vec<String> {
    let lines: Vec<&str> = file.text.lines().map(str::trim).collect();
    let mut found = Vec::new();
    for (index, (above, line)) in lines.iter().zip(lines.iter().skip(1)).enumerate() {
        let name = line.trim_start_matches("async ").strip_prefix("fn ");
        let is_named = name.is_some_and(|name| name.starts_with(PREFIX));
        let is_marked = above.starts_with("#[ignore") && above.contains("exhaustive");
        if (is_named || is_marked) && !(is_named && *above == ATTRIBUTE) {
            found.push(format!(
                "{}:{}: name an exhaustive test `{PREFIX}…`, and put {ATTRIBUTE} directly above it",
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
    fn every_exhaustive_test_is_selected_by_the_check() {
        assert_tidy(text_files(".rs").iter().flat_map(attributes_match_names).collect());
        let check = std::fs::read_to_string(root().join("scripts/checks/exhaustive.sh")).unwrap();
        assert!(check.contains(&format!("--ignored {PREFIX}\n")), "the check does not run them");
    }

    #[test]
    fn an_attribute_or_a_name_alone_is_found() {
        for (above, function, violations) in [
            (ATTRIBUTE, "fn exhaustive_a() {}", 0),
            (ATTRIBUTE, "async fn exhaustive_a() {}", 0),
            ("#[ignore = \"needs a database\"]", "fn a() {}", 0),
            (ATTRIBUTE, "fn a() {}", 1),
            ("#[ignore = \"exhaustive: minutes\"]", "fn a() {}", 1),
            ("#[ignore = \"needs a database\"]", "fn exhaustive_a() {}", 1),
            ("#[test]", "fn exhaustive_a() {}", 1),
        ] {
            let text = format!("{above}\n{function}\n");
            let file = TextFile { path: "a/src/b.rs".to_owned(), text };
            assert_eq!(attributes_match_names(&file).len(), violations, "{}", file.text);
        }
    }
}
