//! The packaged binary does not inherit the shortcuts that make a release build quick.

use toml::Table;

/// Each setting that `release` overrides for a package, and `dist` does not set back to its own value.
fn violations(manifest: &str) -> Vec<String> {
    let manifest: Table = manifest.parse().unwrap();
    let (release, dist) = (&manifest["profile"]["release"], &manifest["profile"]["dist"]);
    let mut found = Vec::new();
    for (package, overrides) in release["package"].as_table().unwrap() {
        for setting in overrides.as_table().unwrap().keys() {
            let wanted = dist.get(setting).or_else(|| release.get(setting));
            let actual = dist.get("package").and_then(|all| all.get(package)?.get(setting));
            if actual.is_none() || actual != wanted {
                found.push(format!(
                    "Cargo.toml: reset {package}.{setting} under [profile.dist.package]"
                ));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{assert_tidy, source::root};

    #[test]
    fn the_packaged_binary_is_fully_optimized() {
        assert_tidy(violations(&std::fs::read_to_string(root().join("Cargo.toml")).unwrap()));
    }

    #[test]
    fn an_inherited_override_is_found() {
        let manifest = r#"
            [profile.release.package]
            a.opt-level = "s"
            b.opt-level = "s"
            [profile.dist]
            opt-level = 3
            package.a.opt-level = 3
        "#;
        assert_eq!(
            violations(manifest),
            ["Cargo.toml: reset b.opt-level under [profile.dist.package]"]
        );
    }
}
