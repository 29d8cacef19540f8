//! Generates the tables of `docs/reference/configuration.md` from the servers' `--help`.

use std::collections::BTreeMap;

use super::page::{Page, markdown};
use crate::help::help_of;

const ROLES: [&str; 4] = ["server", "master", "volume", "s3"];

/// A row of a table. A flag whose help differs between the roles has several.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Flag {
    name: String,
    meaning: String,
    default: String,
}

pub(super) fn page() -> Page {
    let mut sections: BTreeMap<String, BTreeMap<Flag, Vec<&str>>> = BTreeMap::new();
    for role in ROLES {
        for (heading, flag) in flags_in(&help_of(role)) {
            sections.entry(heading).or_default().entry(flag).or_default().push(role);
        }
    }
    let columns = [&["Flag"][..], &ROLES, &["Default", "Meaning"]].concat();
    let mut page = Page::read("docs/reference/configuration.md");
    for (heading, flags) in sections {
        let rows: Vec<_> = flags.into_iter().map(|(flag, roles)| row(flag, &roles)).collect();
        page.set_table(&heading, &columns, &rows);
    }
    page
}

fn row(flag: Flag, roles: &[&str]) -> Vec<String> {
    let mut cells = vec![format!("`{}`", flag.name)];
    cells.extend(ROLES.map(|role| if roles.contains(&role) { "✓" } else { "" }.to_owned()));
    cells.extend([flag.default, flag.meaning]);
    cells
}

/// The flags in `help`, other than `--help` itself, each with the section that it belongs in.
fn flags_in(help: &str) -> Vec<(String, Flag)> {
    let (_, options) = help.split_once("\nOptions:\n").unwrap();
    let mut heading = "General";
    let mut flags = Vec::new();
    let mut lines = options.lines().peekable();
    while let Some(line) = lines.next() {
        if !line.starts_with(' ') {
            heading = line.trim_end_matches(':');
            continue;
        }
        let name = line.split([' ', '[']).find(|word| word.starts_with("--")).unwrap();
        let is_text = |line: &&str| line.is_empty() || line.starts_with("          ");
        let text = std::iter::from_fn(|| lines.next_if(is_text));
        let words: Vec<&str> = text.flat_map(str::split_whitespace).collect();
        if name != "--help" {
            flags.push((heading.to_owned(), describe(name, words.join(" "))));
        }
    }
    flags
}

fn describe(name: &str, mut text: String) -> Flag {
    // The page states once how a variable's name follows from the flag's.
    let variable = format!("DULSE_{}", name[2..].replace('-', "_").to_uppercase());
    let shown = take_annotation(&mut text, "env").unwrap_or_default();
    assert_eq!(shown.trim_end_matches('='), variable, "the variable of {name}");
    let default = match take_annotation(&mut text, "default") {
        Some(words) if words.contains(' ') => markdown(&words),
        Some(value) => format!("`{value}`"),
        None => String::new(),
    };
    let values = take_annotation(&mut text, "possible values");
    if let Some(values) = values.filter(|values| values != "true, false") {
        text = format!("{text}: `{}`", values.replace(", ", "` or `"));
    }
    if let Some(alias) = take_annotation(&mut text, "alias") {
        text = format!("{text}. Also spelled {alias}");
    }
    Flag { name: name.to_owned(), meaning: markdown(&text), default }
}

/// Removes an annotation such as `[default: 8080]` from `text`, and returns its value.
fn take_annotation(text: &mut String, kind: &str) -> Option<String> {
    let (before, rest) = text.split_once(&format!(" [{kind}: "))?;
    let (value, after) = rest.split_once(']')?;
    let value = value.to_owned();
    *text = format!("{before}{after}");
    Some(value)
}
