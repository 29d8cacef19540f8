//! Warns about valid values that probably do not mean what the user intended: a small size without
//! a unit, and a replication with fewer than three digits.
//!
//! Settings from every source have become arguments by now. The name of an argument's value in
//! `--help` tells its kind, so a new flag is covered without being listed here.

use clap::{Arg, ArgMatches, Command};
use dulse_cli_roles::flags::missing_unit;
use dulse_shared::id::ReplicaPlacement;

/// The warnings about the arguments `given` to `command`, whose full name is `name`.
pub(super) fn warnings(name: &str, command: &Command, given: &ArgMatches) -> Vec<String> {
    let mut warnings = Vec::new();
    for arg in command.get_arguments() {
        let check = match value_name(arg) {
            // A benchmark's files are meant to be small.
            kind if kind.starts_with("SIZE") && name != "dulse benchmark" => missing_unit,
            "XYZ" => missing_digits,
            _ => continue,
        };
        let setting = arg.get_long().map_or("the replication".to_owned(), |it| format!("--{it}"));
        let values = given.get_raw(arg.get_id().as_str()).into_iter().flatten();
        warnings.extend(values.filter_map(|value| check(&setting, value.to_str()?)));
    }
    warnings
}

fn value_name(arg: &Arg) -> &str {
    arg.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str())
}

fn missing_digits(setting: &str, text: &str) -> Option<String> {
    let placement: ReplicaPlacement = text.parse().ok().filter(|_| (1..3).contains(&text.len()))?;
    let copies = match placement.copies() {
        1 => "1 copy".to_owned(),
        count => format!("{count} copies"),
    };
    Some(format!(
        "{setting} {text} is read as {placement}, which keeps {copies} of each file: write all \
         three digits, such as '001' for two copies"
    ))
}

#[cfg(test)]
mod tests {
    use std::any::TypeId;

    use clap::CommandFactory;
    use dulse_shared::size::ByteSize;

    use super::*;
    use crate::parser::Cli;

    fn warnings_of(line: &str) -> String {
        Cli::read(line.split(' ').map(Into::into)).unwrap().warnings.join("\n")
    }

    #[test]
    fn a_warning_says_what_the_value_means() {
        for (line, meaning) in [
            ("dulse master --volume-size-limit=30000", "--volume-size-limit 30000 has no unit"),
            ("dulse volume --min-free-space=5%,10", "so it means 10 bytes"),
            ("dulse server --repair-rate=100", "--repair-rate 100 has no unit"),
            ("dulse s3 set-quota photos --size=50", "so it means 50 bytes"),
            ("dulse server -defaultReplication=2", "2 is read as 002, which keeps 3 copies"),
            ("dulse put file --replication=10", "10 is read as 010, which keeps 2 copies"),
            ("dulse collection replication photos 0", "0 is read as 000, which keeps 1 copy"),
        ] {
            let warnings = warnings_of(line);
            assert!(warnings.contains(meaning) && !warnings.contains('\n'), "{line}: {warnings}");
        }
    }

    #[test]
    fn plausible_values_get_no_warning() {
        for line in [
            "dulse server --volume-size-limit=30000000000 --min-free-space=0 --scrub-rate=100B",
            "dulse server -volumeSizeLimitMB=30000 -minFreeSpace=10 --default-replication=002",
            "dulse benchmark --size=100",
        ] {
            assert_eq!(warnings_of(line), "", "{line}");
        }
    }

    #[test]
    fn every_size_and_replication_has_a_value_name_that_is_checked() {
        let mut commands = vec![Cli::command()];
        while let Some(command) = commands.pop() {
            for arg in command.get_arguments() {
                let kind = arg.get_value_parser().type_id();
                assert!(kind != TypeId::of::<ReplicaPlacement>() || value_name(arg) == "XYZ");
                assert!(kind != TypeId::of::<ByteSize>() || value_name(arg) == "SIZE");
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }
}
