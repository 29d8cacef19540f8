//! The lists of names in `tests/interfaces`, and the test that the program still offers them all.

use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
};

use super::{codes, command_line, responses};

/// Lines such as `flag dulse put --ttl`.
pub(super) type Names = BTreeSet<String>;

/// One complete list for each release, and the names added since.
const LISTS: [&str; 9] = [
    "9d282af", "dfcfa25", "d99a105", "3f9cc79b", "26a5cf9d", "8950cd8d", "43702c69", "53608ee2",
    "current",
];

fn path(list: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/interfaces/{list}.txt"))
}

fn parse(text: &str) -> Names {
    text.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(str::to_owned)
        .collect()
}

/// Formats a list with a checksum, so that a deleted line fails the test.
fn render(names: &Names) -> String {
    let body: String = names.iter().flat_map(|name| [name, "\n"]).collect();
    format!("# Generated; see README.md. Checksum {:08x}\n{body}", crc32c::crc32c(body.as_bytes()))
}

fn read(list: &str) -> Names {
    let text = fs::read_to_string(path(list)).unwrap();
    let names = parse(&text);
    assert!(text == render(&names), "tests/interfaces/{list}.txt was edited by hand: restore it");
    names
}

fn conflicts() -> Names {
    parse(&fs::read_to_string(path("conflicts")).unwrap())
}

fn promised() -> Names {
    &LISTS.into_iter().flat_map(read).collect::<Names>() - &conflicts()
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

/// JSON fields and metric labels are exempt, because some appear only with certain timing.
fn must_be_recorded(name: &str) -> bool {
    !name.starts_with("json ") && !name.contains(" label ")
}

#[test]
#[ignore = "scenario"]
fn scenario_every_recorded_interface_is_still_offered() {
    let promised = promised();
    let offered = offered(&promised);
    let missing: Vec<&String> = promised.iter().filter(|name| !is_among(name, &offered)).collect();
    assert!(missing.is_empty(), "released interfaces were removed or changed: {missing:#?}");
    let unrecorded: Vec<&String> =
        offered.difference(&promised).filter(|name| must_be_recorded(name)).collect();
    assert!(
        unrecorded.is_empty(),
        "record these as tests/interfaces/README.md says: {unrecorded:#?}"
    );
    let restored = &conflicts() & &offered;
    assert!(restored.is_empty(), "these work again, remove them from conflicts.txt: {restored:#?}");
}

#[test]
fn only_names_that_dfcfa25_dropped_can_be_conflicts() {
    let invalid = &conflicts() - &(&read("9d282af") - &read("dfcfa25"));
    assert!(invalid.is_empty(), "not a conflict between the two releases: {invalid:#?}");
}

#[test]
#[ignore = "writes to tests/interfaces"]
fn append_new_interfaces() {
    let list = env::var("DULSE_INTERFACE_LIST").unwrap_or_else(|_| "current".to_owned());
    let mut names = if path(&list).exists() { read(&list) } else { Names::new() };
    let known = if list == "current" { promised() } else { names.clone() };
    names.extend(offered(&known).into_iter().filter(|name| !is_among(name, &known)));
    fs::write(path(&list), render(&names)).unwrap();
}
