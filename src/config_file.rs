//! The configuration file: TOML whose keys are flags, with dots (or tables) for their groups.
//!
//! `volume.size-limit`, `volume_size_limit` and a table `[volume]` with `size_limit` all mean
//! `--volume-size-limit`. Settings become flags of the command, so that one parser reads and checks a
//! setting wherever it stands. What the command line or the environment says already is left out.

use std::{ffi::OsString, path::Path};

use clap::{ArgMatches, parser::ValueSource};
use dulse_shared::text_file;
use toml::{Table, Value};

/// The settings of a file as flags, without those that `given` has from elsewhere.
pub(crate) fn read_flags(path: &Path, given: &ArgMatches) -> Result<Vec<OsString>, String> {
    let text = text_file::read(path).map_err(|error| error.to_string())?;
    let table: Table = text.parse().map_err(|error| syntax_error(&text, &error))?;
    let settings = settings("", &table).into_iter();
    let missing = settings.filter(|(flag, _)| !is_given(given, flag));
    Ok(missing.filter_map(|(flag, value)| as_flag(&flag, value)).map(OsString::from).collect())
}

/// The parser's own message quotes the line, which may have the password of a catalog URL.
fn syntax_error(text: &str, error: &toml::de::Error) -> String {
    let start = error.span().map_or(0, |span| span.start);
    let line = 1 + text.bytes().take(start).filter(|byte| *byte == b'\n').count();
    format!("TOML parse error at line {line}: {}", error.message())
}

fn is_given(given: &ArgMatches, flag: &str) -> bool {
    let id = flag.replace('-', "_");
    // `--master-port` of a master is its `--port`.
    let own = id.strip_prefix("master_").or_else(|| id.strip_prefix("volume_")).unwrap_or(&id);
    // Asking for the source of one that it does not know panics.
    let mut known = given.ids().filter(|known| **known == id || *known == own);
    known.any(|known| given.value_source(known.as_str()) != Some(ValueSource::DefaultValue))
}

/// Each value and its flag, without dashes.
fn settings<'a>(prefix: &str, table: &'a Table) -> Vec<(String, &'a Value)> {
    let of = |(name, value): (&String, &'a Value)| {
        let flag = format!("{prefix}{name}").replace(['.', '_'], "-");
        match value {
            Value::Table(inner) => settings(&format!("{flag}-"), inner),
            Value::Array(items) => items.iter().map(|item| (flag.clone(), item)).collect(),
            value => vec![(flag, value)],
        }
    };
    table.iter().flat_map(of).collect()
}

fn as_flag(flag: &str, value: &Value) -> Option<String> {
    match value {
        Value::Boolean(is_set) => is_set.then(|| format!("--{flag}")),
        Value::String(text) => Some(format!("--{flag}={text}")),
        other => Some(format!("--{flag}={other}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::{self, Cli};

    #[test]
    fn a_flag_beats_the_file_whatever_its_name_there() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "master-port = 2\ncluster_port = 3").unwrap();
        let args = ["dulse", "master", "--port=1", "--config"].map(OsString::from);
        let cli = Cli::read(args.into_iter().chain([file.path().into()])).unwrap();
        let cli::Command::Master(args) = cli.command else { panic!("another command") };
        assert_eq!((args.port, args.cluster_port), (1, Some(3)));
    }

    #[test]
    fn a_syntax_error_does_not_repeat_its_line() {
        let text = "port = 1\ncatalog-url = postgres://me:hunter2@host/db";
        let error = syntax_error(text, &text.parse::<Table>().unwrap_err());
        assert!(error.contains("line 2") && !error.contains("hunter2"), "{error}");
    }

    #[test]
    fn dots_tables_and_underscores_name_the_same_flag() {
        for text in [
            "volume-size-limit = 1",
            "volume_size_limit = 1",
            "volume.size-limit = 1",
            "[volume]\nsize_limit = [1]",
            "[volume.size]\nlimit = \"1\"",
        ] {
            let table = text.parse().unwrap();
            let (flag, value) = settings("", &table).remove(0);
            assert_eq!(as_flag(&flag, value).unwrap(), "--volume-size-limit=1", "{text}");
        }
    }
}
