//! SeaweedFS's flag for the master's directory, in a command whose directories hold volumes.
//!
//! dulse has no such setting. Earlier releases took the flag for a `--dir`, so a directory that has
//! become a data disk in that way remains one. Any other place than dulse's own is refused, before
//! volumes are put on it.

use std::{
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
};

use dulse_volume::disk::IDENTITY_FILE;

use crate::{
    flags::server_dirs,
    roles::{is_listed_on, is_unmounted},
};

/// What becomes of the flag, unless it is refused.
pub(super) enum MasterDir {
    /// The flag names the place where dulse keeps the master's state anyway.
    Redundant,
    /// The flag stays a `--dir`.
    DataDir { warning: String },
}

/// Decides about the flag `name` with this `value`, beside the other arguments `args`.
pub(super) fn decide(name: &str, value: &str, args: &[OsString]) -> Result<MasterDir, String> {
    let others = data_dirs(args);
    let path = Path::new(value);
    // A disk that has failed or was replaced shows nothing itself.
    let is_data_dir = |dir: &PathBuf| {
        !others.contains(dir)
            && (has_volume_files(dir)
                || is_unmounted(dir)
                || others.iter().any(|other| is_listed_on(other, dir)))
    };
    if server_dirs(&[value.into()])?.iter().any(is_data_dir) {
        let warning = format!(
            "{name} is not supported, but {value} is already a data directory and remains one: pass \
             it as --dir"
        );
        return Ok(MasterDir::DataDir { warning });
    }
    if let [only] = others.as_slice()
        && (path == only || path == only.join("master"))
    {
        return Ok(MasterDir::Redundant);
    }
    Err(format!(
        "{name} is not supported: `dulse server` keeps the master's state in DIR/master of a --dir. \
         Remove the flag; to keep that state on another disk, mount the disk there, or run `dulse \
         master --dir {value}` beside `dulse volume`"
    ))
}

/// Whether a volume server has used `dir`, or it holds volumes for one to adopt.
fn has_volume_files(dir: &Path) -> bool {
    let mut paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths
        .any(|path| path.ends_with(IDENTITY_FILE) || path.extension().is_some_and(|it| it == "dat"))
}

fn data_dirs(args: &[OsString]) -> Vec<PathBuf> {
    let value = |pair: &[OsString]| match pair {
        [flag, value] if flag == "--dir" => Some(PathBuf::from(value)),
        [_, arg] => arg.to_str()?.strip_prefix("--dir=").map(PathBuf::from),
        _ => None,
    };
    let given: Vec<PathBuf> = args.windows(2).filter_map(value).collect();
    server_dirs(&given).unwrap_or_default()
}
