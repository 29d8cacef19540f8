//! Ignores the variables that Kubernetes and Docker links inject, such as
//! `DULSE_MASTER_PORT=tcp://10.0.0.1:9333` for a service named `dulse-master`. Their names match
//! dulse's settings only by accident.

use std::{env, ffi::OsStr};

use clap::{Arg, Command};

/// Stops the flags of `command` and its subcommands from reading variables that a service link has
/// injected.
pub(super) fn ignore_in(command: Command) -> Command {
    let detach =
        |arg: Arg| if arg.get_env().is_some_and(is_injected) { arg.env(None) } else { arg };
    command.mut_args(detach).mut_subcommands(ignore_in)
}

pub(super) fn is_injected(name: &OsStr) -> bool {
    let is_link =
        |value: String| ["tcp://", "udp://", "sctp://"].iter().any(|it| value.starts_with(it));
    name.to_str().is_some_and(|name| name.starts_with("DULSE_") && name.ends_with("_PORT"))
        && env::var(name).is_ok_and(is_link)
}

/// Whether the variable `name` comes from a service link, such as `DULSE_MASTER_SERVICE_HOST`
/// beside `DULSE_MASTER_PORT`.
pub(super) fn belongs_to_link(name: &str) -> bool {
    name.match_indices('_').any(|(at, _)| {
        let (service, suffix) = name.split_at(at);
        ["_PORT", "_SERVICE_", "_ENV_", "_NAME"].iter().any(|start| suffix.starts_with(start))
            && is_injected(format!("{service}_PORT").as_ref())
    })
}

pub(super) fn log_ignored() {
    for (name, _) in env::vars_os().filter(|(name, _)| is_injected(name)) {
        tracing::info!("ignoring {}, which is a service link and not a port", name.display());
    }
}
