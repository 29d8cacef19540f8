//! The defaults that a package, such as a container image or a systemd unit, supplies for settings
//! that the user omits.
//!
//! A package lists them in `DULSE_DEFAULTS`, as in `dir=/data bind=::`. An ordinary variable
//! would override the user's configuration file.

use std::{env, ffi::OsStr, path::Path};

use clap::Command;
use dulse_cli_roles::{
    flags::DEFAULTS_VARIABLE,
    roles::{MASTER_DATABASE, is_unspecified},
};
use dulse_shared::net::wildcard::is_dual_stack;
use dulse_volume::disk::IDENTITY_FILE;

use super::settings::{SET_BY_IP, Settings, find_flag};

/// Adds each default in `DULSE_DEFAULTS` for which the running command has a flag. Every entry must
/// name a flag of `server`.
pub(super) fn add(settings: &mut Settings<'_>, server: &Command) -> Result<(), String> {
    let defaults = env::var_os(DEFAULTS_VARIABLE).unwrap_or_default();
    let defaults = defaults.to_str().ok_or("it is not valid UTF-8")?;
    for entry in defaults.split_whitespace() {
        let known = entry
            .split_once('=')
            .and_then(|(key, value)| Some((key, value, find_flag(server, key)?.get_env())));
        let (key, value, variable) = known
            .ok_or_else(|| format!("{entry:?} is not FLAG=VALUE for a flag of `dulse server`"))?;
        // Another command's flag of this name, such as the `--dir` of a restore, means something else.
        let Some(flag) = settings.flag(key).filter(|flag| flag.get_env() == variable) else {
            continue;
        };
        if key == "dir" {
            refuse_to_leave_data(settings, Path::new(value))?;
        }
        // A package's `::` means every address, also on a machine without IPv6.
        let value = if entry == "bind=::" && !is_dual_stack() { "0.0.0.0" } else { value };
        let has_ip =
            SET_BY_IP.contains(&key) && settings.values("ip").iter().any(|ip| !ip.is_empty());
        let is_implied = has_ip || (key == "advertise" && has_own_address(settings));
        if !settings.is_overridden(flag) && !is_implied {
            settings.add(flag, value.as_ref())?;
        }
    }
    Ok(())
}

/// Whether the user's other settings say which address to advertise.
fn has_own_address(settings: &Settings<'_>) -> bool {
    let is_specific = |bind: &&OsStr| !is_unspecified(&bind.to_string_lossy());
    settings.values("peers").iter().any(|peers| !peers.is_empty())
        || settings.values("bind").iter().any(is_specific)
}

/// Refuses a configuration file whose `dir` omits the package's `default` directory while that
/// holds this server's data. Older packages overrode the file's `dir`, so following it now would
/// start a new cluster or serve an outdated one.
fn refuse_to_leave_data(settings: &Settings<'_>, default: &Path) -> Result<(), String> {
    let lists = settings.values("dir");
    let real = default.canonicalize().ok();
    let names_default = |list: &&OsStr| {
        let list = list.to_string_lossy();
        let dirs = list.split(',').flat_map(|dir| [dir, dir.split(':').next().unwrap_or(dir)]);
        dirs.chain([&*list]).any(|dir| Path::new(dir.trim()).canonicalize().ok() == real)
    };
    // A master and a volume server on one machine may share the package, and even its directory.
    let is_master = settings.flag("max-volumes").is_none();
    let has_own_data =
        default.join(if is_master { MASTER_DATABASE } else { IDENTITY_FILE }).exists();
    let is_from_file = !settings.is_given("dir") && !lists.is_empty();
    if !is_from_file || !has_own_data || lists.iter().any(names_default) {
        return Ok(());
    }
    Err(format!(
        "{0} holds this server's data, but `dir` in the configuration file does not name it. To \
         keep the data, set `dir` to {0}. To start without it, move it away",
        default.display()
    ))
}
