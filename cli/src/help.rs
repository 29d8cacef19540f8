//! Arranges `--help`, so that a new user sees first what the guide uses.
//!
//! A long list of commands is split into common, recovery and other commands. A server's flags get
//! headings, which are also the sections of `docs/reference/configuration.md`, and `-h` shows only
//! the flags that a first cluster needs. Completions and man pages are not arranged.

use clap::{Arg, Command};

/// The subcommands that a command's help lists ahead of its "Other commands".
struct CommandGroups {
    /// The command's name, without those of its parents.
    parent: &'static str,
    /// The everyday commands, in the order in which a new user needs them.
    common: &'static [&'static str],
    /// The commands that are needed only after a failure or a loss.
    recovery: &'static [&'static str],
}

const COMMAND_GROUPS: [CommandGroups; 5] = [
    CommandGroups {
        parent: "dulse",
        common: &[
            "server", "status", "s3", "put", "get", "delete", "undelete", "ls", "lookup", "backup",
            "cluster", "volume", "minio",
        ],
        recovery: &["restore", "check", "export"],
    },
    CommandGroups {
        parent: "cluster",
        common: &[
            "wait",
            "events",
            "new-secret",
            "prepare-stop",
            "maintenance",
            "balance",
            "drain",
        ],
        recovery: &["forget", "accept-copy", "recover"],
    },
    CommandGroups {
        parent: "s3",
        common: &["env", "user", "key", "can-i", "usage", "set-quota", "apply", "import", "target"],
        recovery: &["check", "rebuild", "purge", "confirm-clock"],
    },
    CommandGroups { parent: "catalog", common: &["status", "migrate"], recovery: &["replace"] },
    CommandGroups {
        parent: "volume",
        common: &["show", "scrub", "vacuum"],
        recovery: &["repair", "restore"],
    },
];

const ROLES: [&str; 4] = ["server", "master", "volume", "s3"];

/// The headings of `--help`, each with its keywords. A flag goes under the first heading with a
/// keyword in the flag's name, or else under "Options".
const HEADINGS: [(&str, &[&str]); 5] = [
    (
        "Security",
        &["cluster-secret", "tls", "s3-only", "trusted-clients", "trusted-uploads", "jwt", "token"],
    ),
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
    ("Storage", &["volume", "free-space", "garbage", "scrub", "compression"]),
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
    group_commands(command).mut_subcommands(|subcommand| {
        if ROLES.contains(&subcommand.get_name()) {
            subcommand.mut_args(arrange_flag)
        } else {
            subcommand
        }
    })
}

/// Applies [`COMMAND_GROUPS`] to `command` and to everything below it.
///
/// clap has only one heading for subcommands. The first two groups are therefore written into the
/// help's template, and hidden from the list that clap adds after them.
fn group_commands(command: Command) -> Command {
    let command = command.mut_subcommands(group_commands);
    let Some(groups) = COMMAND_GROUPS.iter().find(|it| it.parent == command.get_name()) else {
        return command;
    };
    let common = render_group(&command, "Common commands", groups.common);
    let recovery = render_group(&command, "Recovery commands", groups.recovery);
    let start = "{before-help}{about-with-newline}\n{usage-heading} {usage}";
    command
        .help_template(format!("{start}\n\n{common}\n{recovery}\n{{all-args}}{{after-help}}"))
        .subcommand_help_heading("Other commands")
        .mut_subcommands(|subcommand| {
            let name = subcommand.get_name();
            let is_listed = groups.common.contains(&name) || groups.recovery.contains(&name);
            if is_listed { subcommand.hide(true) } else { subcommand }
        })
}

/// Lists some subcommands of `parent` under a heading, wrapped and styled as clap does.
fn render_group(parent: &Command, heading: &'static str, names: &[&'static str]) -> String {
    let entries = names.iter().filter_map(|&name| {
        let about = parent.find_subcommand(name)?.get_about()?;
        Some(Command::new(name).about(about.clone()))
    });
    let mut group = Command::new("group")
        .subcommands(entries)
        .subcommand_help_heading(heading)
        .disable_help_subcommand(true)
        .disable_help_flag(true)
        .help_template("{all-args}");
    group.render_help().ansi().to_string()
}

fn arrange_flag(flag: Arg) -> Arg {
    let name = flag.get_long().unwrap_or_default();
    let heading = HEADINGS.iter().find(|(_, words)| words.iter().any(|word| name.contains(word)));
    // `--master-dir` belongs beside `--dir`, and not with the masters' addresses.
    let heading = heading.filter(|_| name != "master-dir");
    let is_first = FIRST_FLAGS.contains(&name);
    flag.help_heading(heading.map(|(heading, _)| *heading)).hide_short_help(!is_first)
}
