//! SeaweedFS's flag for the master's directory, in a command whose directories hold volumes.
//!
//! It means `--master-dir`. But earlier releases took the flag for a `--dir`, so a directory that has
//! become a data disk in that way remains one.

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use dulse_cli_roles::{
    flags::server_dirs,
    roles::{has_volume_files, is_listed_on, is_unmounted},
};

/// What becomes of the flag, unless it is refused.
pub(super) enum MasterDir {
    /// The flag names the place where dulse keeps the master's state anyway.
    Redundant,
    /// The flag becomes `--master-dir`.
    Separate,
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
            "{name} has no effect, because {value} is already a data directory and remains one: \
             pass it as --dir"
        );
        return Ok(MasterDir::DataDir { warning });
    }
    if let [only] = others.as_slice()
        && (path == only || path == only.join("master"))
    {
        return Ok(MasterDir::Redundant);
    }
    if args.iter().any(|arg| arg == "server") {
        return Ok(MasterDir::Separate);
    }
    Err(format!("{name} is not supported by `dulse volume`, which runs no master: remove the flag"))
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
