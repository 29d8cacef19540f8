//! Collects error codes and health finding codes from the source, because most are slow to provoke.

use std::{fs, path::Path};

use super::snapshot::Names;

const SOURCES: [&str; 8] = [
    "master/src",
    "master/core/src",
    "master/raft/src",
    "s3/src",
    "s3/gateway/src",
    "s3/store/src",
    "shared/src/wire",
    "volume/src",
];
/// Words that a finding replaces in the commands that it suggests.
const PLACEHOLDERS: [&str; 2] = ["BUCKET", "NAME"];

pub(super) fn names() -> Names {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut names = error_codes(&root.join("shared/src/wire/problem.rs"));
    for dir in SOURCES.map(|dir| root.join(dir)) {
        add_finding_codes(&dir, &mut names);
    }
    names
}

/// The variants of `Code`, as they are serialized.
fn error_codes(path: &Path) -> Names {
    let file = syn::parse_file(&fs::read_to_string(path).unwrap()).unwrap();
    let variants = file.items.into_iter().find_map(|item| match item {
        syn::Item::Enum(item) if item.ident == "Code" => Some(item.variants),
        _ => None,
    });
    let codes = variants.unwrap().into_iter().map(|variant| snake_case(&variant.ident.to_string()));
    codes.map(|code| format!("error {code}")).collect()
}

fn snake_case(name: &str) -> String {
    let letters =
        name.chars().flat_map(|c| [c.is_uppercase().then_some('_'), Some(c.to_ascii_lowercase())]);
    letters.flatten().skip(1).collect()
}

/// Upper-case string literals in the non-test code of files that create findings or warnings.
fn add_finding_codes(path: &Path, names: &mut Names) {
    if !path.exists() || path.file_stem().is_some_and(|stem| stem == "tests") {
        return;
    }
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            add_finding_codes(&entry.unwrap().path(), names);
        }
        return;
    }
    let text = String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
    let code = text.split("\nmod tests {").next().unwrap();
    if code.contains("Verdict::") || code.contains("Warning") || code.contains("findings.push(") {
        let is_code = |text: &&str| {
            text.len() > 3 && text.bytes().all(|c| matches!(c, b'A'..=b'Z' | b'0'..=b'9' | b'_'))
        };
        let is_other = |text: &str| text.starts_with("CARGO_") || PLACEHOLDERS.contains(&text);
        let literals = code.split('"').filter(is_code).filter(|text| !is_other(text));
        names.extend(literals.map(|code| format!("finding {code}")));
    }
}
