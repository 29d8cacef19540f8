//! No files of a crate import each other in a cycle. Test code is exempt.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::{
    crates::CRATES,
    modules::{Modules, Reference, Target},
    source::RustFile,
};

/// The paths under which a cycle may begin. Most hold one central type, whose methods are spread
/// over the files that define its fields' types.
const EXEMPT: &[&str] = &[
    "catalog/src/conformance.rs",
    "master/raft/src/catalog/",
    "master/raft/src/cluster_state/",
    "master/raft/src/raft/",
    "volume/src/coding/",
    "volume/src/disk/",
    "volume/src/engine/base.rs",
    "volume/src/engine/displaced/",
    "volume/src/engine/log/",
    "volume/src/engine/marks.rs",
    "volume/src/engine/published.rs",
    "volume/src/engine/records/",
    "volume/src/http/",
    "volume/src/io/",
    "volume/src/maintenance/",
    "volume/src/offline/seaweedfs_ec/",
    "volume/src/replication/",
    "volume/src/store",
];

/// The files that each file imports from.
type Imports<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

pub(crate) fn violations(files: &[RustFile]) -> Vec<String> {
    let libraries = CRATES.iter().map(|(dir, _)| format!("{dir}/src/"));
    libraries.chain(["cli/src/".to_owned()]).flat_map(|root| cycles(&root, files)).collect()
}

fn cycles(root: &str, files: &[RustFile]) -> Vec<String> {
    let modules = Modules::new(root, files);
    let mut imports = Imports::new();
    for module in modules.production() {
        let file = module.file.path.as_str();
        for Reference { target, .. } in modules.references(module) {
            let source = target.module().file.path.as_str();
            // A directory's name alone is no dependency: the paths that continue from it are.
            let is_directory = matches!(target, Target::Module(_)) && source.ends_with("/mod.rs");
            if is_directory || source == file {
                continue;
            }
            imports.entry(file).or_default().insert(source);
        }
    }
    let is_checked = |file: &&&str| !EXEMPT.iter().any(|path| file.starts_with(path));
    imports.keys().filter(is_checked).filter_map(|file| cycle_from(&imports, file)).collect()
}

/// The shortest cycle in which `first` sorts first, so that each is reported once.
fn cycle_from(imports: &Imports, first: &str) -> Option<String> {
    let mut trails = VecDeque::from([(first, first.to_owned())]);
    let mut seen = BTreeSet::new();
    while let Some((file, trail)) = trails.pop_front() {
        for &next in imports.get(file).into_iter().flatten() {
            if next == first {
                return Some(format!("{trail} -> {first}: an import cycle: move what they share"));
            }
            if next > first && seen.insert(next) {
                trails.push_back((next, format!("{trail} -> {next}")));
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{assert_tidy, source::parse};

    /// The violations of a small tidy crate, given the text of its lowest file.
    fn with_keys(text: &str) -> Vec<String> {
        let files = [
            ("lib.rs", "pub use workers::Collector;"),
            ("api/mod.rs", "mod put;"),
            ("api/put.rs", "use crate::metadata::Store;"),
            ("workers/mod.rs", "pub use self::gc::Collector;"),
            ("workers/gc.rs", "use crate::metadata::Key; pub struct Collector;"),
            ("metadata/mod.rs", "pub use {keys::Key, store::Store};"),
            ("metadata/store.rs", "use super::Key; pub(super) struct Store;"),
            ("metadata/keys.rs", text),
        ];
        cycles("a/", &files.map(|(path, text)| parse(&format!("a/{path}"), text)))
    }

    #[test]
    fn a_cycle_is_found_through_re_exports_and_macros() {
        assert_tidy(with_keys("use a::a;\n#[cfg(test)]\nmod tests { use crate::Collector; }"));
        for (text, expected) in [
            ("fn a() { b!(crate::Collector); }", "a/workers/gc.rs"),
            ("use crate::Collector;", "a/workers/gc.rs"),
            ("use crate::workers; fn a(_: workers::Collector) {}", "a/workers/gc.rs"),
            ("use super::Store;", "keys.rs -> a/metadata/store.rs -> a/metadata/keys.rs"),
        ] {
            let found = with_keys(text);
            assert!(found.len() == 1 && found[0].contains(expected), "{text}: {found:?}");
        }
    }
}
