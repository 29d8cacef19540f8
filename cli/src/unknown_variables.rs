//! Warns about each `DULSE_…` variable that no command reads, because a misspelled setting would
//! silently get its default. This is not an error, since another version of dulse may share the
//! environment. A server refuses only a secret in place of its file, without which it would run open.

use std::{collections::BTreeSet, env};

use clap::{Command, CommandFactory};
use dulse_cli_roles::flags::{
    AS_MINIO_VARIABLE, DECLARATION_VARIABLE, DEFAULTS_VARIABLE, IMPORT_MINIO_VARIABLE,
    MINIO_CERTS_VARIABLE,
};
use dulse_shared::process::Exit;

use super::{
    hints::renamed_variable,
    parser::Cli,
    service_links::belongs_to_link,
    settings::{flags_of, variables_of},
};

/// The known variables that belong to no flag, or to a flag that is not a setting.
const WITHOUT_FLAG: [&str; 7] = [
    AS_MINIO_VARIABLE,
    IMPORT_MINIO_VARIABLE,
    MINIO_CERTS_VARIABLE,
    "DULSE_CONFIG",
    DECLARATION_VARIABLE,
    DEFAULTS_VARIABLE,
    "DULSE_S3_SECRET_KEY",
];
/// The prefixes of the variables that dulse's own build and tests export.
const DEVELOPMENT_PREFIXES: [&str; 4] = ["DULSE_AWS", "DULSE_COMMIT", "DULSE_RIG", "DULSE_TEST_"];

/// Logs each unknown `DULSE_…` variable with the nearest known name. It never logs a value, which
/// may be a secret. Fails for a server if a variable only lacks its `_FILE`, and nothing else has
/// named that file.
pub(super) fn check(cli: &Cli) -> Result<(), Exit> {
    let names = env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    let names: BTreeSet<String> = names.filter(|name| is_meant_as_setting(name)).collect();
    if names.is_empty() {
        return Ok(());
    }
    let mut known = BTreeSet::from(WITHOUT_FLAG.map(str::to_owned));
    collect_variables("dulse", &Cli::command(), &mut known);
    for name in names.difference(&known) {
        let of_file = format!("{name}_FILE");
        if cli.command.is_role() && cli.unset_variables.contains(&of_file) && is_set(name) {
            return Err(Exit::Usage(format!(
                "{name} is not read, so this server would run without it: put the value in a file, \
                 and set {of_file} to its path"
            )));
        }
        let upper = name.to_ascii_uppercase();
        if let Some(nearest) = nearest(&renamed_variable(&upper).unwrap_or(upper), &known) {
            let name = name.escape_debug();
            tracing::warn!(
                "ignoring the unknown environment variable {name}: did you mean {nearest}?"
            );
        }
    }
    Ok(())
}

fn is_set(name: &str) -> bool {
    env::var_os(name).is_some_and(|value| !value.is_empty())
}

fn is_meant_as_setting(name: &str) -> bool {
    name.to_ascii_uppercase().starts_with("DULSE_")
        && !DEVELOPMENT_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        && !belongs_to_link(name)
}

/// Adds the variables of a command and its subcommands to `known`. `name` is the full command, such
/// as `dulse s3 user`.
fn collect_variables(name: &str, command: &Command, known: &mut BTreeSet<String>) {
    known.extend(flags_of(command).flat_map(|flag| variables_of(name, flag)));
    for child in command.get_subcommands() {
        collect_variables(&format!("{name} {}", child.get_name()), child, known);
    }
}

fn nearest<'a>(name: &str, known: &'a BTreeSet<String>) -> Option<&'a String> {
    let similarity = |other: &str| strsim::normalized_damerau_levenshtein(name, other);
    known.iter().max_by(|one, other| similarity(one).total_cmp(&similarity(other)))
}
