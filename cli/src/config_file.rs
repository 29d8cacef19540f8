//! The configuration file: TOML whose keys are flags, with dots (or tables) for their groups.
//!
//! `volume.size-limit`, `volume_size_limit` and a table `[volume]` with `size_limit` all mean
//! `--volume-size-limit`. Settings become flags of the command, so one parser validates them
//! whatever their source. A key takes effect, is overridden, or is an error. There are two
//! exceptions: commands that run no server skip the servers' settings, and `dulse volume` skips the
//! other roles' settings in a cluster's file.

use std::{
    any::TypeId,
    path::{Path, PathBuf},
};

use clap::Arg;
use dulse_shared::text_file;
use toml::{Table, Value};

use super::{server_file::ServerCommands, settings::Settings};

/// Adds the settings in the file at `path`, except those that a source of higher precedence has
/// set.
pub(crate) fn read(
    path: &Path,
    settings: &mut Settings<'_>,
    roles: Option<&ServerCommands<'_>>,
) -> Result<(), String> {
    parse(&text_file::read(path).map_err(|error| error.to_string())?, settings, roles)
}

fn parse(
    text: &str,
    settings: &mut Settings<'_>,
    roles: Option<&ServerCommands<'_>>,
) -> Result<(), String> {
    let table: Table = text.parse().map_err(|error| syntax_error(text, &error))?;
    let entries = entries("", &table);
    let for_command = roles.filter(|roles| roles.is_for_command());
    if let Some(flag) = settings.flag("master").filter(|flag| !settings.is_overridden(flag))
        && let Some(masters) = for_command.and_then(|roles| roles.masters(&entries))
    {
        settings.add(flag, masters.as_ref())?;
    }
    let is_servers_file = for_command.is_some_and(|roles| {
        entries.iter().any(|(key, _)| settings.flag(key).is_none() && roles.have_flag(key))
    });
    for (key, value) in &entries {
        // A server's threshold is for automatic vacuums, and may turn them off, so a command does
        // not take it.
        if is_servers_file && key == "garbage-threshold" {
            continue;
        }
        let Some(flag) = settings.flag(key) else {
            if !roles.is_some_and(|roles| roles.may_skip(key, &entries)) {
                settings.add_unknown(key)?;
            }
            continue;
        };
        if settings.is_overridden(flag) {
            continue;
        }
        for text in texts(flag, value).map_err(|problem| format!("`{key}` {problem}"))? {
            settings.add(flag, text.as_ref()).map_err(|problem| format!("`{key}` {problem}"))?;
        }
    }
    Ok(())
}

/// Describes a TOML syntax error without quoting the line, which may contain the password of a
/// catalog URL.
fn syntax_error(text: &str, error: &toml::de::Error) -> String {
    let start = error.span().map_or(0, |span| span.start);
    let line = 1 + text.bytes().take(start).filter(|byte| *byte == b'\n').count();
    let is_invisible = |c: char| (c.is_whitespace() && !c.is_ascii()) || c == '\u{200b}';
    let remedy =
        match text.lines().nth(line - 1).and_then(|it| it.chars().find(|c| is_invisible(*c))) {
            Some(space) => format!("Replace the invisible character U+{:04X}", u32::from(space)),
            None => "Write each setting as key = 'value', with straight single quotes".to_owned(),
        };
    format!("TOML parse error at line {line}: {}. {remedy}", error.message())
}

/// Flattens a TOML table into pairs of a flag's name, without the leading dashes, and its value.
fn entries<'a>(prefix: &str, table: &'a Table) -> Vec<(String, &'a Value)> {
    let of = |(name, value): (&String, &'a Value)| {
        let key = format!("{prefix}{name}").replace(['.', '_'], "-").to_ascii_lowercase();
        match value {
            Value::Table(inner) => entries(&format!("{key}-"), inner),
            value => vec![(key, value)],
        }
    };
    table.iter().flat_map(of).collect()
}

/// Converts a TOML value to command-line values, one for each use of the flag.
fn texts(flag: &Arg, value: &Value) -> Result<Vec<String>, &'static str> {
    match value {
        // Pass an empty value, because omitting the flag would select its default list.
        Value::Array(items) if items.is_empty() && !flag.get_default_values().is_empty() => {
            Ok(vec![String::new()])
        }
        // `false` means no file, as in `s3-access-log = false`.
        Value::Boolean(false) if is_optional_path(flag) => Ok(Vec::new()),
        Value::Array(items) => items.iter().map(|item| text(flag, item)).collect(),
        value => Ok(vec![text(flag, value)?]),
    }
}

/// Whether the flag takes the path of an optional file.
fn is_optional_path(flag: &Arg) -> bool {
    flag.get_value_parser().type_id() == TypeId::of::<PathBuf>() && flag.get_id() != "dir"
}

fn text(flag: &Arg, value: &Value) -> Result<String, &'static str> {
    let is_boolean = flag.get_value_parser().type_id() == TypeId::of::<bool>();
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Boolean(_) if !is_boolean => Err("needs a value, not true or false"),
        Value::Array(_) | Value::Table(_) => Err("cannot contain a list or a table"),
        other => Ok(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use clap::CommandFactory;
    use proptest::{collection::vec, prelude::*, sample::select};

    use super::*;
    use crate::parser::{Cli, Command};

    /// The flags that a file adds to `dulse server`.
    fn flags(text: &str) -> Result<Vec<OsString>, String> {
        thread_local!(static PARSER: clap::Command = Cli::command());
        PARSER.with(|parser| {
            let given = clap::ArgMatches::default();
            let mut settings = Settings::new(parser.find_subcommand("server").unwrap(), &given);
            parse(text, &mut settings, None).map(|()| settings.into_flags())
        })
    }

    #[test]
    fn a_flag_beats_the_file_whatever_its_name_there() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "master-port = 2\ncluster_port = 3").unwrap();
        let args = ["dulse", "master", "--port=1", "--config"].map(OsString::from);
        let cli = Cli::read(args.into_iter().chain([file.path().into()])).unwrap();
        let Command::Master(args) = cli.command else { panic!("another command") };
        assert_eq!((args.port, args.cluster_port), (1, Some(3)));
    }

    #[test]
    fn a_syntax_error_does_not_repeat_its_line() {
        let error = flags("port = 1\ncatalog-url = postgres://me:hunter2@host/db").unwrap_err();
        assert!(error.contains("line 2") && !error.contains("hunter2"), "{error}");
    }

    #[test]
    fn a_syntax_error_names_a_pasted_no_break_space() {
        assert!(flags("rack =\u{a0}'a'").unwrap_err().contains("U+00A0"));
    }

    #[test]
    fn dots_tables_and_underscores_name_the_same_flag() {
        for text in [
            "volume-size-limit = 1",
            "volume_size_limit = 1",
            "VOLUME_SIZE_LIMIT = 1",
            "volume.size-limit = 1",
            "[volume]\nsize_limit = [1]",
            "[volume.size]\nlimit = \"1\"",
        ] {
            assert_eq!(flags(text).unwrap(), ["--volume-size-limit=1"], "{text}");
        }
    }

    #[test]
    fn false_and_an_empty_list_are_values() {
        assert_eq!(flags("s3-bucket-metrics = false").unwrap(), ["--s3-bucket-metrics=false"]);
        assert!(flags("s3-access-log = false").unwrap().is_empty());
        assert_eq!(flags("s3-domain = []\npeers = []").unwrap(), ["--s3-domain="]);
    }

    #[test]
    fn what_cannot_be_a_flag_is_refused_by_its_key() {
        for (key, value) in [
            ("erasure-coding", "false"),
            ("s3-access-log", "true"),
            ("dir", "[['a']]"),
            ("dir", "[{ path = 'a' }]"),
            ("config", "'other.toml'"),
            ("rack=a", "'b'"),
        ] {
            let error = flags(&format!("'{key}' = {value}")).unwrap_err();
            assert!(error.contains(key), "{error}");
        }
    }

    fn any_value() -> impl Strategy<Value = Value> {
        let scalar = prop_oneof![
            any::<String>().prop_map(Value::from),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
        ];
        scalar.prop_recursive(2, 6, 3, |inner| vec(inner, 0..3).prop_map(Value::from))
    }

    const KEYS: &[&str] = &["rack", "dir", "s3-only", "s3-bucket-metrics", "s3-domain", "s3"];
    const TOKENS: &[&str] = &[
        "rack", "s3", "only", "config", "-", "_", ".", " = ", "=", "'", "\"", "\\", "[", "]", "{",
        "}", ",", "\n", "\r\n", "#", "1", "false", "é",
    ];

    proptest! {
        #[test]
        fn fuzz_a_key_sets_its_own_flag_or_is_refused(
            key in select(KEYS),
            value in any_value(),
            noise in vec(select(TOKENS), 0..12),
        ) {
            let line = format!("{key} = {value}\n");
            let prefix = format!("--{key}=");
            match (&value, flags(&line)) {
                (Value::String(text), added) if key != "s3" => {
                    prop_assert_eq!(added.unwrap(), [OsString::from(prefix + text)]);
                }
                (_, Ok(added)) => {
                    prop_assert!(!added.is_empty() || value == Value::Array(Vec::new()));
                    prop_assert!(added.iter().all(|it| it.to_string_lossy().starts_with(&prefix)));
                }
                (_, Err(error)) => prop_assert!(error.contains(key), "{}", error),
            }
            for flag in flags(&(line + &noise.concat())).unwrap_or_default() {
                let flag = flag.into_string().unwrap();
                let name = flag.strip_prefix("--").unwrap().split_once('=').unwrap().0;
                prop_assert!(!name.is_empty() && name.is_ascii() && name != "config", "{}", flag);
            }
        }
    }
}
