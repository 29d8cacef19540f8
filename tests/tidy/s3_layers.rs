//! The layers of `s3/src`: only `api` knows the protocol crate, `auth`, `metadata` and `data` know
//! neither `api` nor `workers`, and no files import each other in a cycle. Test code is exempt.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use syn::Item;

use crate::{
    paths::{imports, lines_naming, named_paths},
    source::{RustFile, lines_of},
};

const ROOT: &str = "s3/src/";
const PROTOCOL_CRATE: &str = "s3s";
const LOWER: [&str; 3] = ["auth", "metadata", "data"];
const UPPER: [&str; 2] = ["api", "workers"];
/// Longer chains of `use` are a name that imports itself, as in `use async_trait::async_trait`.
const MAX_HOPS: usize = 8;

/// The files by module path.
type Modules<'a> = BTreeMap<Vec<String>, &'a RustFile>;
/// The files that each file imports from.
type Imports<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

pub(crate) fn violations(files: &[RustFile]) -> Vec<String> {
    let ours = files.iter().filter(|file| file.path.starts_with(ROOT));
    let modules: Modules = ours.map(|file| (module_path(&file.path), file)).collect();
    let (mut found, mut imports) = (Vec::new(), Imports::new());
    for (module, file) in modules.iter().filter(|(_, file)| !file.is_test) {
        if !is_in(&file.path, &["api"]) {
            found.extend(protocol_names(file));
        }
        for (path, line) in named_paths(&file.production) {
            let target = path.contains("::").then(|| resolve(&modules, module.clone(), &path, 0));
            let Some(target) = target.flatten().filter(|target| *target != file.path) else {
                continue;
            };
            imports.entry(&file.path).or_default().insert(target);
            if is_in(&file.path, &LOWER) && is_in(target, &UPPER) {
                found.push(format!(
                    "{}:{line}: `{path}`: this layer may not know {target}",
                    file.path
                ));
            }
        }
    }
    found.extend(imports.keys().filter_map(|file| cycle_from(&imports, file)));
    found
}

/// By tokens, so that macro arguments count too.
fn protocol_names(file: &RustFile) -> Vec<String> {
    let mut lines = lines_naming(file, PROTOCOL_CRATE);
    lines.retain(|line| !file.test_items.iter().any(|item| lines_of(item).contains(line)));
    let violation =
        |line| format!("{}:{line}: {PROTOCOL_CRATE} is named in {ROOT}api/ only", file.path);
    lines.into_iter().map(violation).collect()
}

fn module_path(file: &str) -> Vec<String> {
    let parts = file[ROOT.len()..].trim_end_matches(".rs").split('/');
    parts.filter(|part| !matches!(*part, "mod" | "lib")).map(str::to_owned).collect()
}

fn is_in(file: &str, layers: &[&str]) -> bool {
    module_path(file).first().is_some_and(|layer| layers.contains(&layer.as_str()))
}

/// The file that defines what `path` names in `module`, through re-exports. A name that cannot be
/// followed further, such as that of a glob, belongs to the last file reached.
fn resolve<'a>(
    modules: &Modules<'a>,
    mut module: Vec<String>,
    path: &str,
    hops: usize,
) -> Option<&'a str> {
    let segments: Vec<&str> = path.split("::").collect();
    for (index, segment) in segments.iter().enumerate() {
        let child = [module.clone(), vec![segment.to_string()]].concat();
        match *segment {
            "crate" => module.clear(),
            "super" => drop(module.pop()),
            "self" => {}
            _ if modules.get(&child).is_some_and(|file| file.is_test) => return None,
            _ if modules.contains_key(&child) => module = child,
            name => {
                let file = *modules.get(&module)?;
                let Some(import) = import_of(file, name).filter(|_| hops < MAX_HOPS) else {
                    return Some(&file.path);
                };
                let path = [&[import.as_str()], &segments[index + 1..]].concat().join("::");
                return resolve(modules, module, &path, hops + 1);
            }
        }
    }
    // A directory's name alone is no dependency: the paths that continue from it are.
    Some(modules.get(&module)?.path.as_str()).filter(|file| !file.ends_with("/mod.rs"))
}

fn import_of(file: &RustFile, name: &str) -> Option<String> {
    let mut imported = Vec::new();
    for item in &file.production {
        if let Item::Use(item) = item {
            imported.extend(imports(item));
        }
    }
    imported
        .into_iter()
        .map(|import| import.path)
        .find(|path| path.rsplit("::").next() == Some(name))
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
            ("api/put.rs", "use s3s::S3; use crate::metadata::Store;"),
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
        assert_tidy(with_keys(
            "use a::a;\n#[cfg(test)]\nmod tests { use {s3s::S3, crate::Collector}; }",
        ));
        for (text, expected) in [
            ("fn a() { b!(s3s::S3); }", "keys.rs:1: s3s is named in"),
            ("use crate::Collector;", "may not know s3/src/workers/gc.rs"),
            ("use crate::workers; fn a(_: workers::Collector) {}", "may not know"),
            ("use super::Store;", "keys.rs -> s3/src/metadata/store.rs -> s3/src/metadata/keys.rs"),
        ] {
            let found = with_keys(text);
            assert!(found.len() == 1 && found[0].contains(expected), "{text}: {found:?}");
        }
    }
}
