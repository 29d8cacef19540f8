//! How `--help` is arranged: the commands of the guide first, and no second spellings.

use std::collections::BTreeSet;

use crate::harness::{dulse, run};

/// The `--help` of a command, such as `s3 key add`.
pub fn help_of(command: &str) -> String {
    let output = run(dulse().args(command.split_whitespace()).arg("--help"));
    assert!(output.status.success(), "{command} --help failed: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The headings in `help` that list commands, each with its commands other than `help`.
pub fn command_groups(help: &str) -> Vec<(&str, Vec<&str>)> {
    let groups = help.split("\n\n").filter_map(|paragraph| {
        let (heading, list) = paragraph.split_once(":\n")?;
        let names = list.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        let names: Vec<&str> = names.filter(|name| !matches!(*name, "" | "help")).collect();
        (heading == "Commands" || heading.ends_with(" commands")).then_some((heading, names))
    });
    groups.collect()
}

/// The commands below `parent` that do something themselves, by their help.
pub fn commands_below(parent: &str) -> BTreeSet<String> {
    let help = help_of(parent);
    let children: Vec<&str> = command_groups(&help).into_iter().flat_map(|(_, it)| it).collect();
    let is_runnable = children.is_empty() || ["s3", "volume"].contains(&parent);
    let below = children.iter().flat_map(|it| commands_below(format!("{parent} {it}").trim()));
    below.chain(is_runnable.then(|| parent.to_owned())).collect()
}

#[test]
fn common_commands_come_first_and_recovery_commands_stand_apart() {
    for (command, examples) in [
        ("", ["server", "export", "master"]),
        ("cluster", ["drain", "recover", "masters"]),
        ("s3", ["env", "rebuild", "role"]),
        ("s3 catalog", ["status", "replace", "prune"]),
        ("volume", ["scrub", "repair", "encode"]),
    ] {
        let help = help_of(command);
        let groups = command_groups(&help);
        let headings: Vec<&str> = groups.iter().map(|(heading, _)| *heading).collect();
        assert_eq!(headings, ["Common commands", "Recovery commands", "Other commands"], "{help}");
        for ((_, names), example) in groups.iter().zip(examples) {
            assert!(names.contains(&example), "{example} in\n{help}");
            assert_eq!(help.matches(&format!("\n  {example} ")).count(), 1, "{example} in\n{help}");
        }
    }
}

#[test]
fn the_second_spelling_of_a_flag_is_hidden() {
    let help = help_of("s3 key add");
    assert!(help.contains("--right") && !help.contains("--permission"), "{help}");
}

#[test]
fn the_short_help_of_a_server_fits_one_screen() {
    let short = String::from_utf8(run(dulse().args(["server", "-h"])).stdout).unwrap();
    assert!(short.lines().count() <= 45 && short.contains("--peers"), "{short}");
}
