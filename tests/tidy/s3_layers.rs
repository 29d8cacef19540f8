//! The layers of `s3/src`: `auth`, `metadata` and `data` know neither `api` nor `workers`, and no files
//! import each other in a cycle. Test code is exempt.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::{
    modules::{Module, Modules, Reference, Target},
    source::RustFile,
};

const ROOT: &str = "s3/src/";
const LOWER: [&str; 3] = ["auth", "metadata", "data"];
const UPPER: [&str; 2] = ["api", "workers"];

/// The files that each file imports from.
type Imports<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

pub(crate) fn violations(files: &[RustFile]) -> Vec<String> {
    let mut found = Vec::new();
    let (modules, mut imports) = (Modules::new(ROOT, files), Imports::new());
    for module in modules.production() {
        let file = module.file.path.as_str();
        for Reference { path, line, target, .. } in modules.references(module) {
            let source = target.module().file.path.as_str();
            // A directory's name alone is no dependency: the paths that continue from it are.
            let is_directory = matches!(target, Target::Module(_)) && source.ends_with("/mod.rs");
            if is_directory || source == file {
                continue;
            }
            imports.entry(file).or_default().insert(source);
            if is_in(module, &LOWER) && is_in(target.module(), &UPPER) {
                found.push(format!("{file}:{line}: `{path}`: this layer may not know {source}"));
            }
        }
    }
    found.extend(imports.keys().filter_map(|file| cycle_from(&imports, file)));
    found
}

fn is_in(module: &Module<'_>, layers: &[&str]) -> bool {
    module.top_level().is_some_and(|layer| layers.contains(&layer))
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
            ("workers/gc.rs", "pub struct Collector;"),
            ("metadata/mod.rs", "pub use {keys::Key, store::Store};"),
            ("metadata/store.rs", "use super::Key; pub(super) struct Store;"),
            ("metadata/keys.rs", text),
        ];
        violations(&files.map(|(path, text)| parse(&format!("{ROOT}{path}"), text)))
    }

    #[test]
    fn a_wrong_dependency_is_found_through_re_exports_and_macros() {
        assert_tidy(with_keys("use a::a;\n#[cfg(test)]\nmod tests { use crate::Collector; }"));
        for (text, expected) in [
            ("fn a() { b!(crate::Collector); }", "may not know s3/src/workers/gc.rs"),
            ("use crate::Collector;", "may not know s3/src/workers/gc.rs"),
            ("use crate::workers; fn a(_: workers::Collector) {}", "may not know"),
            ("use super::Store;", "keys.rs -> s3/src/metadata/store.rs -> s3/src/metadata/keys.rs"),
        ] {
            let found = with_keys(text);
            assert!(found.len() == 1 && found[0].contains(expected), "{text}: {found:?}");
        }
    }
}
