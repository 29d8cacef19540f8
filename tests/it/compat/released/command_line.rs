//! Collects commands, flags and environment variables from `--help`.

use super::snapshot::Names;
use crate::{
    harness::{dulse, run},
    help::command_groups,
};

/// Every command inherits these, so they are recorded once.
const GLOBAL_FLAGS: [&str; 4] = ["--config", "--log-format", "--help", "-h"];

/// Collects the command line's names. Help does not list second spellings of flags, so
/// those in `recorded` are tried by name.
pub(super) fn names(recorded: &Names) -> Names {
    let mut names = Names::new();
    visit("dulse", &mut names);
    for name in recorded {
        if !names.contains(name) && name.strip_prefix("flag ").is_some_and(is_accepted) {
            names.insert(name.clone());
        }
    }
    names
}

/// Whether the program knows the flag at the end of `line`, such as `dulse s3 key add --permission`.
fn is_accepted(line: &str) -> bool {
    let output = run(dulse().args(line.split(' ').skip(1)).arg("--help"));
    output.status.success()
        || String::from_utf8_lossy(&output.stderr).contains("a value is required")
}

fn visit(command: &str, names: &mut Names) {
    let output = run(dulse().args(command.split(' ').skip(1)).arg("--help"));
    assert!(output.status.success(), "{command} --help failed: {output:?}");
    let help = String::from_utf8(output.stdout).unwrap();
    names.insert(format!("command {command}"));

    let unwrapped = help.split_whitespace().collect::<Vec<_>>().join(" ");
    let aliases = annotations(&unwrapped, "[alias").filter(|alias| alias.starts_with('-'));
    let flags = help.lines().flat_map(declared_flags).chain(aliases);
    let flags = flags.filter(|flag| command == "dulse" || !GLOBAL_FLAGS.contains(flag));
    names.extend(flags.map(|flag| format!("flag {command} {flag}")));
    let variables = annotations(&unwrapped, "[env").map(|name| name.split('=').next().unwrap());
    names.extend(variables.map(|name| format!("env {name}")));

    for (_, children) in command_groups(&help) {
        for child in children {
            visit(&format!("{command} {child}"), names);
        }
    }
}

/// The flags that a line starts with. Wrapped descriptions are indented further.
fn declared_flags(line: &str) -> impl Iterator<Item = &str> {
    let is_declaration = line.starts_with("  -") || line.starts_with("      --");
    let words =
        line.split_whitespace().take_while(move |word| is_declaration && word.starts_with('-'));
    words.map(|word| word.split([',', '[', '=']).next().unwrap())
}

/// The values of annotations such as `[aliases: --a, --b]`.
fn annotations<'a>(help: &'a str, opening: &'a str) -> impl Iterator<Item = &'a str> {
    let lists = help.split(opening).skip(1);
    let lists = lists.filter_map(|rest| rest.split_once(']')?.0.split_once(": "));
    lists.flat_map(|(_, values)| values.split(", "))
}
