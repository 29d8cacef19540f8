//! Checks the build settings: the tests reuse the libraries of `cargo build`, `--release` optimizes
//! everything, and no example in a doc comment goes untested.

use std::{collections::BTreeSet, process::Command};

use toml::Table;

use crate::source::{TextFile, root};

/// Each package that these arguments to `cargo tree` select, with its version and its enabled features.
fn resolved_packages(arguments: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--prefix=none", "--format={p} [{f}]"])
        .args(arguments)
        .current_dir(root())
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let listing = String::from_utf8(output.stdout).unwrap();
    listing.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

/// Cargo compiles a library again if its features differ, and with it everything that depends on it.
fn recompiled(program: &BTreeSet<String>, tests: &BTreeSet<String>) -> Vec<String> {
    let describe = |package| {
        format!(
            "Cargo.toml: the tests enable more features of {package}: enable them for the program too, \
             or for neither"
        )
    };
    program.difference(tests).map(describe).collect()
}

fn package_overrides(manifest: &Table) -> Vec<String> {
    let profiles = manifest["profile"].as_table().unwrap();
    profiles
        .iter()
        .filter(|(name, profile)| *name != "dev" && profile.get("package").is_some())
        .map(|(name, _)| format!("Cargo.toml: remove [profile.{name}.package]"))
        .collect()
}

/// Whether a doc comment has a code block that rustdoc would compile.
fn has_doctest(text: &str) -> bool {
    let comments = text.lines().filter_map(|line| {
        let line = line.trim_start();
        line.strip_prefix("///").or_else(|| line.strip_prefix("//!"))
    });
    let fences = comments.filter_map(|comment| comment.trim().strip_prefix("```"));
    fences.step_by(2).any(|language| language != "text")
}

/// Most crates set `doctest = false`, because rustdoc takes seconds to find that a crate has no example.
fn skipped_doctest(file: &TextFile) -> Option<String> {
    let (dir, _) = file.path.split_once("/src/").filter(|_| has_doctest(&file.text))?;
    let manifest = std::fs::read_to_string(root().join(dir).join("Cargo.toml")).unwrap();
    let is_skipped = manifest.contains("doctest = false");
    is_skipped.then(|| format!("{}: remove `doctest = false` from {dir}/Cargo.toml", file.path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{assert_tidy, source::text_files};

    #[test]
    fn the_tests_reuse_every_library_of_the_program() {
        let program = resolved_packages(&["--edges=normal,build"]);
        let tests = resolved_packages(&["--edges=normal,build,dev", "--workspace"]);
        assert!(program.len() > 100, "only {} packages were listed", program.len());
        assert_tidy(recompiled(&program, &tests));
    }

    #[test]
    fn a_feature_that_only_the_tests_enable_is_found() {
        let program = ["a v1 [std]", "b v1 []"].map(str::to_owned).into();
        let tests = ["a v1 [std,testing]", "b v1 []", "c v1 []"].map(str::to_owned).into();
        assert_eq!(recompiled(&program, &tests).len(), 1);
    }

    #[test]
    fn a_release_build_optimizes_every_package() {
        let manifest = std::fs::read_to_string(root().join("Cargo.toml")).unwrap();
        assert_tidy(package_overrides(&manifest.parse().unwrap()));
    }

    #[test]
    fn an_override_in_a_release_build_is_found() {
        let manifest = "[profile.dev.package]
                        a.opt-level = 3
                        [profile.release.package]
                        a.opt-level = 0";
        assert_eq!(
            package_overrides(&manifest.parse().unwrap()),
            ["Cargo.toml: remove [profile.release.package]"]
        );
    }

    #[test]
    fn every_example_in_a_doc_comment_is_tested() {
        assert_tidy(text_files(".rs").iter().filter_map(skipped_doctest).collect());
    }

    #[test]
    fn an_example_in_a_crate_without_doctests_is_found() {
        for (path, language, is_found) in [
            ("cli/roles/src/routing/mod.rs", "", true),
            ("cli/roles/src/routing/mod.rs", "no_run", true),
            ("cli/roles/src/routing/mod.rs", "text", false),
            ("shared/codec/src/lib.rs", "", false),
        ] {
            let text = format!("/// ```{language}\n/// a();\n/// ```\n");
            let file = TextFile { path: path.to_owned(), text };
            assert_eq!(skipped_doctest(&file).is_some(), is_found, "{path}: {language}");
        }
    }
}
