//! Arranges the help of the commands that run a server: `--help` groups their flags as
//! `docs/reference/configuration.md` does, and `-h` shows only those that a first cluster needs.

use clap::{Arg, Command};

const ROLES: [&str; 4] = ["server", "master", "volume", "s3"];

/// The headings of `--help`, each with its keywords. A flag goes under the first heading with a
/// keyword in the flag's name, or else under "Options".
const HEADINGS: [(&str, &[&str]); 5] = [
    ("Security", &["cluster-secret", "tls", "s3-only", "jwt", "token"]),
    ("S3", &["s3", "catalog-url", "trusted-proxies"]),
    ("Replication", &["replication", "data-center", "rack", "repair", "erasure"]),
    (
        "Network",
        &[
            "port",
            "ip",
            "bind",
            "advertise",
            "url",
            "peers",
            "master",
            "read-mode",
            "raft",
            "catalog",
        ],
    ),
    ("Storage", &["volume", "free-space", "garbage", "scrub"]),
];

const FIRST_FLAGS: [&str; 9] = [
    "cluster-secret-file",
    "dir",
    "ip",
    "master",
    "master-port",
    "peers",
    "port",
    "s3-port",
    "volume-port",
];

pub(super) fn arrange(command: Command) -> Command {
    command.mut_subcommands(|subcommand| {
        if ROLES.contains(&subcommand.get_name()) {
            subcommand.mut_args(arrange_flag)
        } else {
            subcommand
        }
    })
}

fn arrange_flag(flag: Arg) -> Arg {
    let name = flag.get_long().unwrap_or_default();
    let heading = HEADINGS.iter().find(|(_, words)| words.iter().any(|word| name.contains(word)));
    let is_first = FIRST_FLAGS.contains(&name);
    flag.help_heading(heading.map(|(heading, _)| *heading)).hide_short_help(!is_first)
}
