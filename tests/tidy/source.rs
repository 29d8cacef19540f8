//! Loads the repository's text files for the rules, and parses the Rust ones.
//!
//! Test code is identified once, here. A file is a test file if it is under a `tests` directory or
//! is declared by a module behind `#[cfg(test)]`. In other files, the items behind `#[cfg(test)]`
//! are moved from [`RustFile::production`] to [`RustFile::test_items`]. Each rule decides whether
//! it applies to test code.
//!
//! These tests are not optimized, so avoid what is slow: parsing twice, cloning a tree, and
//! `Spanned::span`, which converts a whole node back into tokens.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    thread,
};

use syn::{AttrStyle, Attribute, Item, spanned::Spanned};

/// A text file. `path` is relative to the repository, with forward slashes.
#[derive(Clone, Debug)]
pub(crate) struct TextFile {
    pub(crate) path: String,
    pub(crate) text: String,
}

/// A parsed Rust file.
pub(crate) struct RustFile {
    pub(crate) path: String,
    pub(crate) text: String,
    /// The items that are not behind `#[cfg(test)]`.
    pub(crate) production: Vec<Item>,
    /// The items behind `#[cfg(test)]`.
    pub(crate) test_items: Vec<Item>,
    /// Whether all of the file is test code.
    pub(crate) is_test: bool,
}

impl RustFile {
    /// Every item, test code included.
    pub(crate) fn items(&self) -> impl Iterator<Item = &Item> {
        self.production.iter().chain(&self.test_items)
    }

    /// The number of lines that the items behind `#[cfg(test)]` take.
    pub(crate) fn test_lines(&self) -> usize {
        self.test_items.iter().map(|item| lines_of(item).count()).sum()
    }
}

/// The lines of an item, with its attributes.
pub(crate) fn lines_of(item: &Item) -> RangeInclusive<usize> {
    if let Item::Mod(module) = item
        && let (Some(first), Some((braces, _))) = (module.attrs.first(), &module.content)
        && matches!(first.style, AttrStyle::Outer)
    {
        return first.pound_token.span.start().line..=braces.span.close().end().line;
    }
    let span = item.span();
    span.start().line..=span.end().line
}

/// The directory that holds the workspace's manifest.
pub(crate) fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// The files of the repository whose names end in `extension`, in order of path.
pub(crate) fn text_files(extension: &str) -> Vec<TextFile> {
    let mut found = Vec::new();
    walk(&root(), "", extension, &mut found);
    found.sort_by(|a, b| a.path.cmp(&b.path));
    assert!(found.len() > 20, "the repository was not found");
    found
}

/// Applies `rules` to the Rust files of each top-level directory, and collects the violations.
///
/// Directories are checked in parallel. Each thread parses its own, since syn's trees are not `Send`.
pub(crate) fn check_each_directory(rules: fn(&[RustFile]) -> Vec<String>) -> Vec<String> {
    let texts = text_files(".rs");
    let mut directories: BTreeMap<_, Vec<&TextFile>> = BTreeMap::new();
    for file in &texts {
        directories.entry(file.path.split('/').next()).or_default().push(file);
    }
    let check = |texts: &[&TextFile]| {
        let mut files: Vec<_> = texts.iter().map(|file| parse(&file.path, &file.text)).collect();
        mark_test_files(&mut files);
        rules(&files)
    };
    thread::scope(|scope| {
        let threads: Vec<_> =
            directories.values().map(|texts| scope.spawn(|| check(texts))).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

/// Parses one file, and panics on a syntax error.
pub(crate) fn parse(path: &str, text: &str) -> RustFile {
    let file = syn::parse_file(text)
        .unwrap_or_else(|error| panic!("{path}:{}: {error}", error.span().start().line));
    let mut production = file.items;
    let test_items = take_tests(&mut production);
    RustFile {
        is_test: path.split('/').any(|part| part == "tests" || part == "benches"),
        path: path.to_owned(),
        text: text.to_owned(),
        production,
        test_items,
    }
}

/// Marks the files that a module behind `#[cfg(test)]` declares, and what lies below them.
fn mark_test_files(files: &mut [RustFile]) {
    let mut test_modules = BTreeSet::new();
    for file in files.iter() {
        for item in &file.test_items {
            if let Item::Mod(module) = item
                && module.content.is_none()
            {
                test_modules.insert(format!("{}/{}", child_dir(&file.path), module.ident));
            }
        }
    }
    for file in files {
        let module = file.path.trim_end_matches(".rs").trim_end_matches("/mod");
        file.is_test |= test_modules.iter().any(|test| {
            module == test
                || module.strip_prefix(test.as_str()).is_some_and(|rest| rest.starts_with('/'))
        });
    }
}

/// Whether the attributes keep an item out of everything but test builds.
fn is_test_only(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        let syn::Meta::List(list) = &attribute.meta else {
            return false;
        };
        let condition = list.tokens.to_string();
        attribute.path().is_ident("cfg")
            && (condition == "test"
                || ["all (test", "any (test"].iter().any(|it| condition.starts_with(it)))
    })
}

/// The directory of the submodules that the file at `path` declares.
fn child_dir(path: &str) -> String {
    let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
    match name {
        "mod.rs" | "lib.rs" | "main.rs" => dir.to_owned(),
        _ => path.trim_end_matches(".rs").to_owned(),
    }
}

fn take_tests(items: &mut Vec<Item>) -> Vec<Item> {
    let mut tests: Vec<_> = items.extract_if(.., |item| is_test_only(attributes(item))).collect();
    for item in items {
        if let Item::Mod(module) = item
            && let Some((_, inner)) = &mut module.content
        {
            tests.extend(take_tests(inner));
        }
    }
    tests
}

fn attributes(item: &Item) -> &[Attribute] {
    match item {
        Item::Const(item) => &item.attrs,
        Item::Enum(item) => &item.attrs,
        Item::Fn(item) => &item.attrs,
        Item::Impl(item) => &item.attrs,
        Item::Macro(item) => &item.attrs,
        Item::Mod(item) => &item.attrs,
        Item::Static(item) => &item.attrs,
        Item::Struct(item) => &item.attrs,
        Item::Trait(item) => &item.attrs,
        Item::Type(item) => &item.attrs,
        Item::Use(item) => &item.attrs,
        _ => &[],
    }
}

fn walk(dir: &Path, relative: &str, extension: &str, found: &mut Vec<TextFile>) {
    let entries = fs::read_dir(dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
    for entry in entries {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        let path = if relative.is_empty() { name.clone() } else { format!("{relative}/{name}") };
        let kind = entry.file_type().unwrap();
        if kind.is_dir() && !is_left_out(&name) {
            walk(&entry.path(), &path, extension, found);
        } else if kind.is_file()
            && name.ends_with(extension)
            && let Ok(text) = fs::read_to_string(entry.path())
        {
            found.push(TextFile { path, text });
        }
    }
}

/// Whether a directory holds only generated files.
fn is_left_out(name: &str) -> bool {
    name == ".git" || name == "target" || name == "proptest-regressions"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_code_is_told_apart_from_the_rest() {
        let mut files = [
            parse("a/src/lib.rs", "mod plain;\n#[cfg(test)]\nmod proofs;\n"),
            parse("a/src/proofs.rs", "fn one() {}\n"),
            parse("a/src/proofs/deep.rs", "fn two() {}\n"),
            parse(
                "a/src/plain.rs",
                "fn three() {}\n#[cfg(test)]\nmod tests {\n    fn four() {}\n}\n",
            ),
            parse("a/tests/it.rs", "fn five() {}\n"),
        ];
        mark_test_files(&mut files);
        let marks: Vec<bool> = files.iter().map(|file| file.is_test).collect();
        assert_eq!(marks, [false, true, true, false, true]);
        assert_eq!(files[3].test_lines(), 4);
        assert_eq!(files[3].production.len(), 1);
    }
}
