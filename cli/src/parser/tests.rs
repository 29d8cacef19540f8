//! Every flag of every command has the same effect from the command line, the environment and the file.
//!
//! The cases are generated from clap's list of flags. A process cannot safely change its own environment, so
//! this test binary runs itself once for each variable.

use std::{collections::BTreeMap, fmt::Debug, process};

use clap::{Arg, ArgAction};

use super::*;
use crate::settings::{flags_of, variables_of};

/// A flag is tested with the first of these that it accepts. A new kind of value needs an entry here.
const SAMPLES: &[&str] = &[
    "7",
    // Before the ages, whose meaning changes between two parses.
    "2027-01-05T12:00:00Z",
    "7s",
    "70s",
    "70ms",
    "700ms",
    "7000",
    "001",
    "refuse",
    "0.5",
    "127.0.0.1:7",
    "3,01637037d6",
    "4+2",
    "json",
    "local",
    "sample",
    "write",
    "a=b",
    "http://127.0.0.1:7",
    "postgres",
    "bash",
    "700MiB",
    "minio",
];
/// Flags that are accepted only together, and are too many to search for.
const COMPANIONS: [&[&str]; 2] =
    [&["s3", "bucket", "access-key", "secret-key-file"], &["nats", "subject", "token-file"]];
/// The command lines that [`print_effects`] reads, one per line.
const LINES_VARIABLE: &str = "COMMAND_LINES";

/// One flag with one value, and the other arguments that it needs.
struct Case {
    others: String,
    flag: Arg,
    variables: Vec<String>,
    value: String,
    expected: String,
}

/// The parsed command, and the text of its catalog flags, which `Debug` hides.
fn effect(line: &str) -> Result<String, String> {
    let args = line.split_whitespace().map(OsString::from);
    let matches =
        Cli::merge(&mut new_parser(), args.collect()).map_err(|error| format!("{error:?}"))?;
    let cli = Cli::from_arg_matches(&matches).map_err(|error| error.to_string())?;
    let (_, given) = innermost(&matches);
    let catalog = given.ids().filter(|id| id.as_str().starts_with("catalog_url"));
    let catalog: Vec<_> = catalog.flat_map(|id| given.get_raw(id.as_str())).flatten().collect();
    // A role's own flags read their variables too, but its subcommands never see them.
    let command: &dyn Debug = match &cli.command {
        Command::Volume(args) if args.command.is_some() => &args.command,
        Command::S3(args) if args.command.is_some() => &args.command,
        command => command,
    };
    Ok(format!("{command:?} {} {catalog:?}", cli.log_format))
}

fn is_switch(flag: &Arg) -> bool {
    !flag.get_action().takes_values()
}

fn samples(flag: &Arg) -> Vec<String> {
    if flag.get_value_parser().type_id() == std::any::TypeId::of::<bool>() {
        return vec!["true".to_owned(), "false".to_owned()];
    }
    let alone = Arg::new("value").value_parser(flag.get_value_parser().clone());
    let mut parser = clap::Command::new("test").arg(alone);
    let sample = SAMPLES.iter().find(|it| parser.try_get_matches_from_mut(["test", it]).is_ok());
    let sample = sample.unwrap_or_else(|| panic!("no sample suits {flag}"));
    let list = flag.get_value_delimiter().map(|_| format!("{sample},{sample}"));
    [(*sample).to_owned()].into_iter().chain(list).collect()
}

fn argument(flag: &Arg, value: &str) -> String {
    match flag.get_long() {
        None => value.to_owned(),
        Some(_) if is_switch(flag) && value == "false" => String::new(),
        Some(name) if is_switch(flag) => format!("--{name}"),
        Some(name) => format!("--{name}={value}"),
    }
}

/// Finds the arguments without which the flag is refused: the required ones, and [`COMPANIONS`] or at most
/// two more.
fn case(name: &str, command: &clap::Command, flag: &Arg, value: String) -> Case {
    let sample = |other: &Arg| argument(other, &samples(other)[0]);
    let required = command.get_arguments().filter(|it| it.is_required_set() && *it != flag);
    let required = required.map(sample).collect::<Vec<_>>().join(" ");
    let optional: Vec<&Arg> = flags_of(command).chain(command.get_positionals()).collect();
    let more = || {
        let optional = optional.iter().filter(|it| !it.is_required_set() && **it != flag);
        std::iter::once(String::new()).chain(optional.map(|it| sample(it)))
    };
    let pairs = more().flat_map(|first| more().map(move |second| format!("{first} {second}")));
    let sets = COMPANIONS.iter().filter(|_| name == "dulse s3 target add").map(|names| {
        let others = names.iter().filter(|name| flag.get_long() != Some(name));
        others.map(|name| format!("--{name}=7")).collect::<Vec<_>>().join(" ")
    });
    let mut lines = sets.chain(pairs).map(|pair| format!("{name} {required} {pair}"));
    let (expected, others) = lines
        .find_map(|others| {
            Some((effect(&format!("{others} {}", argument(flag, &value))).ok()?, others))
        })
        .unwrap_or_else(|| panic!("no command line of `{name}` accepts {flag} as {value}"));
    Case { others, flag: flag.clone(), variables: variables_of(name, flag), value, expected }
}

fn cases(name: &str, command: &clap::Command) -> Vec<Case> {
    let mut all = Vec::new();
    for flag in flags_of(command).filter(|_| !command.is_subcommand_required_set()) {
        all.extend(samples(flag).into_iter().map(|value| case(name, command, flag, value)));
    }
    for child in command.get_subcommands().filter(|child| child.get_name() != "help") {
        all.extend(cases(&format!("{name} {}", child.get_name()), child));
    }
    all
}

/// The value as a string, and as the TOML number, boolean or list that it is.
fn toml_values(case: &Case) -> Vec<String> {
    let value = &case.value;
    let mut values = vec![format!("'{value}'")];
    if format!("key = {value}").parse::<toml::Table>().is_ok() {
        values.push(value.clone());
    }
    if matches!(case.flag.get_action(), ArgAction::Append) {
        values.push(format!("['{}']", value.replace(',', "', '")));
    }
    values
}

fn effect_with_file(line: &str, text: &str) -> Result<String, String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    effect(&format!("{line} --config={}", file.path().display()))
}

fn effects_with_variable(variable: &str, value: &str, lines: &[&str]) -> Vec<String> {
    let mut child = process::Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", "parser::tests::print_effects", "--ignored", "--nocapture"]);
    let output = child.env(variable, value).env(LINES_VARIABLE, lines.join("\n")).output().unwrap();
    let effects = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && effects.lines().count() == lines.len(), "{effects}");
    effects.lines().map(str::to_owned).collect()
}

#[test]
#[ignore = "the child process of the other tests here"]
fn print_effects() {
    for line in std::env::var(LINES_VARIABLE).unwrap_or_default().lines() {
        eprintln!("{}", effect(line).unwrap_or_else(|error| error));
    }
}

#[test]
fn a_flag_has_the_same_effect_from_the_command_line_the_environment_and_the_file() {
    let mut root = Cli::command();
    root.build();
    assert_same_effects(&cases("dulse put", root.find_subcommand("put").unwrap()));
}

#[test]
#[ignore = "scenario"]
fn scenario_every_flag_has_the_same_effect_from_the_command_line_the_environment_and_the_file() {
    let mut root = Cli::command();
    root.build();
    assert_same_effects(&cases("dulse", &root));
}

fn assert_same_effects(cases: &[Case]) {
    assert!(!cases.is_empty());
    let mut by_variable: BTreeMap<_, Vec<&Case>> = BTreeMap::new();
    for case in cases {
        let Case { others, flag, expected, .. } = case;
        let is_on_by_default = flag.get_default_values() == ["on"];
        let is_default = case.value == if is_on_by_default { "true" } else { "false" };
        // The comparisons would prove nothing about a value that has no effect.
        assert!(is_default || effect(others).as_ref() != Ok(expected), "{others} {flag}");
        let keys = flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default());
        for key in keys {
            for text in toml_values(case).iter().map(|value| format!("{key} = {value}")) {
                assert_eq!(
                    effect_with_file(others, &text).as_ref(),
                    Ok(expected),
                    "{others}: {text}"
                );
            }
        }
        for variable in &case.variables {
            by_variable.entry((variable, &case.value)).or_default().push(case);
        }
    }
    for ((variable, value), cases) in by_variable {
        let lines: Vec<&str> = cases.iter().map(|case| &*case.others).collect();
        // A derived name belongs to one command, under its present and its former name, and is no
        // other flag's declared name.
        let is_renamed = matches!(lines[..], [now, former]
            if now.starts_with("dulse backup ") && former.starts_with("dulse cluster "));
        assert!(
            lines.len() == 1 || is_renamed || cases.iter().all(|it| it.flag.get_env().is_some()),
            "{variable}: {lines:?}"
        );
        for (case, effect) in cases.iter().zip(effects_with_variable(variable, value, &lines)) {
            assert_eq!(effect, case.expected, "{variable}={value} {}", case.others);
        }
    }
    println!("{} cases", cases.len());
}

#[test]
fn the_command_line_overrides_the_environment_which_overrides_the_file() {
    for (command, key, variable, winner) in [
        ("dulse server", "rack", "DULSE_RACK", "--rack"),
        ("dulse server", "catalog-url", "DULSE_CATALOG_URL_FILE", "--catalog-url-file"),
        ("dulse cluster wait", "servers", "DULSE_CLUSTER_WAIT_SERVERS", "--servers"),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("{key} = 1")).unwrap();
        let config = format!("{command} --config={}", file.path().display());
        let effects =
            effects_with_variable(variable, "2", &[&config, &format!("{config} {winner}=3")]);
        for (found, value) in effects.into_iter().zip([2, 3]) {
            assert_eq!(Ok(found), effect(&format!("{command} {winner}={value}")));
        }
    }
}

#[test]
fn an_unknown_key_is_an_error_whatever_its_value() {
    for value in ["false", "[]", "1"] {
        let error = effect_with_file("dulse server", &format!("s3-onyl = {value}")).unwrap_err();
        assert!(error.contains("s3-onyl") && error.contains("--s3-only"), "{error}");
    }
}
