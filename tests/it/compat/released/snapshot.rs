//! The list of names in `tests/interfaces`, and the test that the program still offers them all.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use super::{codes, command_line, responses};

/// Lines such as `flag dulse put --ttl`.
pub(super) type Names = BTreeSet<String>;

const LIST: &str = "tests/interfaces/names.txt";
/// The user docs: files, and folders of files.
const DOCUMENTS: [&str; 5] =
    ["README.md", "client/README.md", "docs/guide", "docs/reference", "master/openapi"];

fn path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(relative)
}

fn recorded() -> Names {
    fs::read_to_string(path(LIST)).unwrap().lines().map(str::to_owned).collect()
}

/// The names that the program offers. Gauges appear with a delay, so those in `expected` are
/// awaited.
fn offered(expected: &Names) -> Names {
    let mut names = command_line::names(expected);
    names.extend(responses::names(&names, expected));
    names.extend(codes::names());
    names
}

fn is_among(name: &str, names: &Names) -> bool {
    // A field that was only ever seen as null may have any type.
    match name.strip_suffix(": null") {
        Some(field) => names
            .iter()
            .any(|other| other.rsplit_once(": ").is_some_and(|(other, _)| other == field)),
        None => names.contains(name),
    }
}

fn words_of(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|it: char| !it.is_ascii_alphanumeric() && !"_-".contains(it));
    words.filter(|word| !word.is_empty())
}

fn documented_words() -> BTreeSet<String> {
    let files = DOCUMENTS.map(path).into_iter().flat_map(|path| match fs::read_dir(&path) {
        Ok(entries) => entries.map(|entry| entry.unwrap().path()).collect(),
        Err(_) => vec![path],
    });
    let text: String = files.map(|file| fs::read_to_string(file).unwrap()).collect();
    words_of(&text).map(str::to_owned).collect()
}

/// Whether the user docs have the word that names a command, flag, field, code or metric. Every
/// route counts.
fn is_documented(name: &str, words: &BTreeSet<String>) -> bool {
    let word = match name.split_once(' ').unwrap() {
        ("route", _) => return true,
        ("command" | "flag", line) => words_of(line).last(),
        ("json", field) => words_of(field.rsplit_once(": ").unwrap().0).last(),
        (_, rest) => words_of(rest).next(),
    };
    word.is_some_and(|word| words.contains(word))
}

#[test]
#[ignore = "scenario"]
fn scenario_every_recorded_interface_is_still_offered() {
    let recorded = recorded();
    let offered = offered(&recorded);
    let missing: Vec<&String> = recorded.iter().filter(|name| !is_among(name, &offered)).collect();
    assert!(missing.is_empty(), "released interfaces were removed or changed: {missing:#?}");
}

#[test]
#[ignore = "writes to tests/interfaces"]
fn append_new_interfaces() {
    let known = recorded();
    let words = documented_words();
    let mut names = offered(&known);
    names.retain(|name| is_documented(name, &words) && !is_among(name, &known));
    let text: String = names.union(&known).flat_map(|name| [name, "\n"]).collect();
    fs::write(path(LIST), text).unwrap();
}
