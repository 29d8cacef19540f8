//! Only a crate's `platform` module may depend on the operating system, so that a port has one
//! place to look.

use crate::{
    paths::named_paths,
    source::{RustFile, lines_of},
};

/// Conditions on the system, and files that only Linux has.
const WORDS: [&str; 5] = ["target_os", "target_vendor", "\"portable-io\"", "\"/proc/", "\"/sys/"];

/// Calls that compile for macOS but are wrong there, and what replaces each.
const CALLS: [(&str, &str); 4] = [
    ("rustix::fs::fsync", "`File::sync_all`, which flushes the drive's cache"),
    ("rustix::fs::fdatasync", "`File::sync_data`, which flushes the drive's cache"),
    ("rustix::fs::statvfs", "`platform::space_at`, which does not overflow"),
    ("rustix::fs::fstatvfs", "`platform::space_of`, which does not overflow"),
];

const HOMES: [&str; 2] = ["shared/src/platform/", "volume/src/disk/platform/"];

pub(crate) const RULES: [fn(&RustFile) -> Vec<String>; 2] = [system_names, misleading_calls];

fn is_exempt(file: &RustFile) -> bool {
    file.is_test || HOMES.iter().any(|home| file.path.starts_with(home))
}

fn system_names(file: &RustFile) -> Vec<String> {
    let mut found = Vec::new();
    if is_exempt(file) {
        return found;
    }
    for (line, text) in (1..).zip(file.text.lines()) {
        if let Some(word) = WORDS.iter().find(|word| text.contains(*word))
            && !file.test_items.iter().any(|item| lines_of(item).contains(&line))
        {
            found.push(format!("{}:{line}: {word} belongs in {}", file.path, HOMES.join(" or ")));
        }
    }
    found
}

fn misleading_calls(file: &RustFile) -> Vec<String> {
    if is_exempt(file) || !file.text.contains("rustix") {
        return Vec::new();
    }
    let violation = |(path, line): (String, usize)| {
        let (_, remedy) = CALLS.iter().find(|(call, _)| *call == path)?;
        Some(format!("{}:{line}: `{path}` is wrong on macOS: use {remedy}", file.path))
    };
    named_paths(&file.production).into_iter().filter_map(violation).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::parse;

    #[test]
    fn knowledge_of_the_system_is_found_outside_platform_modules_and_tests() {
        for text in [
            "#[cfg(target_os = \"linux\")]\nfn a() {}\n",
            "fn a() { read(\"/proc/meminfo\"); }\n",
            "use rustix::fs::{Mode, fsync};\n",
            "fn a() { rustix::fs::statvfs(b); }\n",
        ] {
            let violations =
                |path, text: &str| RULES.iter().flat_map(|rule| rule(&parse(path, text))).count();
            assert_eq!(violations("shared/src/clock.rs", text), 1, "{text}");
            assert_eq!(violations("shared/src/platform/linux.rs", text), 0, "{text}");
            let in_tests = format!("#[cfg(test)]\nmod tests {{\n{text}}}\n");
            assert_eq!(violations("shared/src/clock.rs", &in_tests), 0, "{text}");
        }
    }
}
