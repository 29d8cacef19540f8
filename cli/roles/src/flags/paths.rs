//! Expands and validates paths in settings, which no shell has expanded if they come from a file or
//! the environment.
//!
//! A path that exists as written is always taken literally, so an existing data directory opens
//! whatever its name.

use std::{
    any::TypeId,
    borrow::Cow,
    io,
    path::{Path, PathBuf},
};

use clap::{
    Arg, Command,
    builder::{PathBufValueParser, TypedValueParser},
};
use dulse_shared::{process::Exit, text_file};

/// Reads a text file that a setting names. A failure is a usage error.
pub fn read_text(path: &Path) -> Result<String, Exit> {
    text_file::read(path).map_err(|error| unreadable(path, &error))
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> Exit {
    Exit::Usage(format!("cannot read {}: {error}", path.display()))
}

/// Makes every path argument of a command and its subcommands expand a leading `~`.
pub fn expand_in(command: Command) -> Command {
    let expanding = |arg: Arg| {
        if arg.get_value_parser().type_id() == TypeId::of::<PathBuf>() {
            arg.value_parser(PathBufValueParser::new().try_map(expand_home))
        } else {
            arg
        }
    };
    command.mut_args(expanding).mut_subcommands(expand_in)
}

fn expand_home(path: PathBuf) -> Result<PathBuf, &'static str> {
    match path.strip_prefix("~") {
        Ok(rest) if !path.exists() => {
            let home = std::env::home_dir().ok_or("cannot expand ~: HOME is not set")?;
            Ok(home.join(rest))
        }
        _ => Ok(path),
    }
}

/// Parses one entry of a comma-separated list of data directories.
pub(super) fn listed_dir(text: &str) -> Result<PathBuf, String> {
    let text = if Path::new(text).exists() { text } else { text.trim() };
    if text.is_empty() {
        return Err("the directory name is empty".to_owned());
    }
    data_dir(expand_home(text.into())?)
}

/// Parses the `--dir` values of `dulse server`. A comma separates directories, unless it is in the
/// name of an existing one.
pub fn server_dirs(given: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    let dirs = given.iter().flat_map(|path| match path.to_str() {
        Some(list) if missing_part(path).contains(',') => list.split(',').map(listed_dir).collect(),
        _ => vec![data_dir(path.clone())],
    });
    dirs.collect()
}

/// The trailing components of `path` that do not exist yet.
fn missing_part(path: &Path) -> Cow<'_, str> {
    let existing = path.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new(""));
    path.strip_prefix(existing).unwrap_or(path).to_string_lossy()
}

/// Validates the path of a data directory. It refuses a new directory whose name looks like a list,
/// a range, a variable or a disk type.
pub(crate) fn data_dir(path: PathBuf) -> Result<PathBuf, String> {
    let missing = missing_part(&path);
    let is_range = missing.split_once('{').is_some_and(|(_, rest)| rest.contains(".."));
    let problem = if is_range || missing.contains(',') {
        "names several directories. `dulse master` takes one; give `dulse server` or `dulse volume` \
         each of them, as in `--dir /a --dir /b`"
    } else if missing.split('/').any(|name| name.starts_with(['$', '~'])) {
        "contains a variable or ~user, which is not expanded: write the full path"
    } else if [":hdd", ":ssd", ":nvme"].iter().any(|end| missing.to_lowercase().ends_with(end)) {
        "names a disk type, which only `dulse volume` takes: remove it"
    } else {
        return Ok(path);
    };
    Err(format!(
        "--dir {} {problem}. To use this literal name, create the directory first",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_type_does_not_become_part_of_a_new_directorys_name() {
        let scratch = tempfile::tempdir().unwrap();
        let given = [scratch.path().join("disk:ssd")];
        assert!(server_dirs(&given).unwrap_err().contains("disk type"));
        std::fs::create_dir(&given[0]).unwrap();
        assert_eq!(server_dirs(&given).unwrap(), given);
    }
}
