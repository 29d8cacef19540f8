//! The order of the crates. No import runs upward, between top-level folders or within one.

use std::collections::BTreeSet;

use toml::Table;

use crate::source::root;

/// Each library's directory and those directly beneath it. A library may also depend on what is
/// beneath those. The binary is above them all.
pub(crate) const CRATES: &[(&str, &[&str])] = &[
    ("cli/commands", &["cli/roles"]),
    ("cli/roles", &["backup", "master", "catalog/postgres"]),
    ("backup", &["volume", "s3", "client"]),
    ("client", &["shared"]),
    ("master", &["master/core", "client"]),
    ("master/core", &["master/raft", "image"]),
    ("master/raft", &["catalog"]),
    ("s3", &["s3/gateway"]),
    ("s3/gateway", &["s3/store", "s3/minio", "image"]),
    ("s3/minio", &[]),
    ("s3/store", &["catalog", "shared/codec"]),
    ("volume", &["image", "shared/codec"]),
    ("image", &["shared"]),
    ("catalog/postgres", &["catalog"]),
    ("catalog", &["shared"]),
    ("shared", &[]),
    ("shared/codec", &[]),
];

fn manifest(dir: &str) -> Table {
    std::fs::read_to_string(root().join(dir).join("Cargo.toml")).unwrap().parse().unwrap()
}

fn is_beneath(lower: &str, upper: &str) -> bool {
    let mut next = CRATES.iter().filter(|(dir, _)| *dir == upper).flat_map(|(_, beneath)| *beneath);
    next.any(|dir| *dir == lower || is_beneath(lower, dir))
}

fn wrong_dependencies(dir: &str, own: &Table) -> Vec<String> {
    let known = &manifest("")["workspace"]["dependencies"];
    let sections = ["dependencies", "dev-dependencies", "build-dependencies"];
    let names = sections.iter().filter_map(|name| own.get(*name)?.as_table()).flat_map(Table::keys);
    let dirs = names.filter_map(|name| known.get(name)?.get("path")?.as_str());
    let wrong = dirs.filter(|other| !is_beneath(other, dir));
    wrong
        .map(|other| format!("{dir}/Cargo.toml: {other} is not beneath it: move the code instead"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assert_tidy;

    #[test]
    fn a_manifest_lists_only_the_crates_below() {
        assert_tidy(
            CRATES.iter().flat_map(|(dir, _)| wrong_dependencies(dir, &manifest(dir))).collect(),
        );
    }

    #[test]
    fn a_dependency_on_a_higher_or_sibling_crate_is_found() {
        let bad = "[dependencies]
                   dulse-shared.workspace = true
                   dulse-master-core.workspace = true
                   [dev-dependencies]
                   dulse-volume.workspace = true";
        let found = |dir| wrong_dependencies(dir, &bad.parse().unwrap()).len();
        assert_eq!(["cli/roles", "master", "master/raft", "shared/codec"].map(found), [0, 1, 2, 3]);
    }

    #[test]
    fn the_table_has_every_library_of_the_product() {
        let known = &manifest("")["workspace"]["dependencies"];
        let dirs = known.as_table().unwrap().values().filter_map(|it| it.get("path")?.as_str());
        assert_eq!(dirs.collect::<BTreeSet<_>>(), CRATES.iter().map(|(dir, _)| *dir).collect());
    }

    #[test]
    fn every_package_is_named_by_its_path() {
        for (dir, _) in CRATES {
            let expected = format!("dulse-{}", dir.replace('/', "-"));
            assert_eq!(manifest(dir)["package"]["name"].as_str(), Some(&*expected));
        }
    }
}
