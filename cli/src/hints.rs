//! Points from a command that a newcomer guesses, such as `dulse drain`, to the real one.

use std::ffi::OsString;

use clap::{
    Command,
    error::{ContextKind, ErrorKind},
};

/// Words that other programs or earlier releases use for a job, after `dulse`, and the commands that
/// do it here.
const SYNONYMS: &[(&[&str], &[&str])] = &[
    (&["upload", "submit"], &["dulse put"]),
    (&["download", "fetch", "cat"], &["dulse get"]),
    (&["cp", "copy"], &["dulse put", "dulse get"]),
    (&["rm", "remove"], &["dulse delete"]),
    (&["start", "run", "serve"], &["dulse server"]),
    (&["stop"], &["dulse cluster prepare-stop"]),
    (&["health", "info", "df", "ps", "cluster list"], &["dulse status"]),
    (&["volume list", "volume ls"], &["dulse status", "dulse volume show"]),
    (&["decommission", "evacuate"], &["dulse cluster drain"]),
    (&["cluster remove"], &["dulse cluster drain", "dulse cluster forget"]),
    (&["undrain", "cluster undrain"], &["dulse cluster drain --cancel"]),
    (&["rebalance"], &["dulse cluster balance"]),
    (&["compact", "gc"], &["dulse volume vacuum"]),
    (&["fsck", "heal"], &["dulse volume scrub", "dulse check"]),
    (&["backup restore"], &["dulse restore", "dulse backup restore-cluster"]),
    (&["backup list", "backup ls"], &["dulse backup generations"]),
    (&["cluster backup"], &["dulse backup create"]),
    (&["cluster verify-backup"], &["dulse backup verify"]),
    (&["cluster serve-backup"], &["dulse backup serve"]),
    (&["cluster restore"], &["dulse backup restore-cluster"]),
    (&["cluster forget-mirror"], &["dulse backup retire"]),
    (&["s3 keys"], &["dulse s3 key list"]),
    (&["s3 add-key"], &["dulse s3 key add"]),
    (&["s3 rotate-key"], &["dulse s3 key rotate"]),
    (&["s3 delete-key"], &["dulse s3 key delete"]),
    (&["s3 users"], &["dulse s3 user list"]),
    (&["s3 delete-user"], &["dulse s3 user delete"]),
    (&["s3 set-policy"], &["dulse s3 user set-policy"]),
    (&["s3 delete-policy"], &["dulse s3 user delete-policy"]),
    (&["s3 master-keys"], &["dulse s3 master-key list"]),
    (&["s3 add-master-key"], &["dulse s3 master-key add"]),
    (&["s3 user create", "s3 add-user"], &["dulse s3 user add"]),
    (&["list"], &["dulse ls", "aws s3 ls"]),
    (&["s3 ls"], &["aws s3 ls"]),
    (&["mb", "s3 mb"], &["aws s3 mb"]),
    (&["s3 cp"], &["aws s3 cp"]),
    (&["s3 rm"], &["aws s3 rm"]),
    (&["bench"], &["dulse benchmark"]),
    (&["version"], &["dulse --version"]),
];

const NOW_MAY_LOSE: [&str; 2] = ["--allow-missing", "--accept-loss"];

/// The message for an unknown subcommand, if the word is a synonym of a command, or a command
/// elsewhere.
pub(super) fn for_unknown_command(
    root: &Command,
    error: &clap::Error,
    args: &[OsString],
) -> Option<String> {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return None;
    }
    let word = error.get(ContextKind::InvalidSubcommand)?.to_string();
    let before = args.iter().skip(1).map(|arg| arg.to_string_lossy()).take_while(|it| *it != word);
    let group = group_named_by(root, before);
    let typed = format!("{group} {word}");
    let commands = match SYNONYMS.iter().find(|(words, _)| words.contains(&typed.trim_start())) {
        Some((_, real)) => real.iter().map(|&real| real.to_owned()).collect(),
        // In other groups the word has an object: `dulse backup delete` is not `dulse delete`.
        None if ["", "cluster", "volume"].contains(&group.as_str()) => nearest_named(root, &word),
        None => Vec::new(),
    };
    if commands.is_empty() {
        return None;
    }
    Some(format!("unrecognized subcommand '{word}': did you mean `{}`?", commands.join("` or `")))
}

/// The message for a flag that an earlier release had under another name.
pub(super) fn for_unknown_flag(error: &clap::Error) -> Option<String> {
    let flag = error.get(ContextKind::InvalidArg)?.to_string();
    (error.kind() == ErrorKind::UnknownArgument && NOW_MAY_LOSE.contains(&flag.as_str()))
        .then(|| format!("unexpected argument '{flag}': did you mean `--may-lose`?"))
}

/// The variable `name` with its command's present name, if that was renamed.
pub(super) fn renamed_variable(name: &str) -> Option<String> {
    let prefix = |command: &str| format!("{}_", command.replace([' ', '-'], "_").to_uppercase());
    SYNONYMS.iter().find_map(|(words, real)| {
        let ([old], [new]) = (words, real) else { return None };
        let flag = name.strip_prefix("DULSE_")?.strip_prefix(&prefix(old))?;
        Some(prefix(new) + flag)
    })
}

/// The words that name a group of commands, without the flags and values among them.
fn group_named_by(root: &Command, words: impl Iterator<Item = impl AsRef<str>>) -> String {
    let mut command = root;
    let mut names = Vec::new();
    for word in words {
        if let Some(child) = command.find_subcommand(word.as_ref()) {
            names.push(child.get_name());
            command = child;
        }
    }
    names.join(" ")
}

/// The full names of the listed commands called `word` that are nearest to the root.
fn nearest_named(root: &Command, word: &str) -> Vec<String> {
    let mut level = vec![("dulse".to_owned(), root)];
    while !level.is_empty() {
        let found = level.iter().filter(|(_, command)| command.get_name() == word);
        let names: Vec<String> = found.map(|(name, _)| name.clone()).collect();
        if !names.is_empty() {
            return names;
        }
        let mut children = Vec::new();
        for (name, command) in level {
            let listed = command.get_subcommands().filter(|child| !child.is_hide_set());
            children.extend(listed.map(|child| (format!("{name} {}", child.get_name()), child)));
        }
        level = children;
    }
    Vec::new()
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::parser::Cli;

    fn hint(line: &str) -> Option<String> {
        let args: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let error = Cli::command().try_get_matches_from(&args).unwrap_err();
        let message = for_unknown_command(&Cli::command(), &error, &args)?;
        Some(message.split_once("did you mean ").unwrap().1.to_owned())
    }

    #[test]
    fn a_guessed_command_points_to_the_real_one() {
        for (typed, real) in [
            ("dulse drain 10.0.0.2", "`dulse cluster drain`?"),
            ("dulse volume drain", "`dulse cluster drain`?"),
            ("dulse scrub", "`dulse volume scrub`?"),
            ("dulse upload a.txt", "`dulse put`?"),
            ("dulse cp a b", "`dulse put` or `dulse get`?"),
            ("dulse serve", "`dulse server`?"),
            ("dulse s3 mb s3://photos", "`aws s3 mb`?"),
            ("dulse cluster vacuum", "`dulse volume vacuum`?"),
            ("dulse cluster backup /mnt/backup", "`dulse backup create`?"),
            ("dulse cluster restore /mnt/backup", "`dulse backup restore-cluster`?"),
            ("dulse cluster mirror /mnt/mirror", "`dulse backup mirror`?"),
            ("dulse cluster generations /mnt/backup", "`dulse backup generations`?"),
            ("dulse --config c.toml cluster backup dir", "`dulse backup create`?"),
            ("dulse cluster status", "`dulse status`?"),
            ("dulse s3 add-key", "`dulse s3 key add`?"),
        ] {
            assert_eq!(hint(typed).as_deref(), Some(real), "{typed}");
        }
    }

    #[test]
    fn typos_and_verbs_of_other_objects_are_left_to_clap() {
        for typed in ["dulse stauts", "dulse s3 user rm", "dulse backup delete", "dulse volume rm"]
        {
            assert_eq!(hint(typed), None, "{typed}");
        }
    }

    #[test]
    fn every_synonym_names_a_real_command() {
        for real in SYNONYMS.iter().flat_map(|(_, real)| *real) {
            if real.starts_with("aws ") {
                continue;
            }
            let args = real.split(' ').chain(["--help"]);
            let kind = Cli::command().try_get_matches_from(args).unwrap_err().kind();
            assert!(matches!(kind, ErrorKind::DisplayHelp | ErrorKind::DisplayVersion), "{real}");
        }
    }

    #[test]
    fn a_former_flag_or_variable_leads_to_the_present_one() {
        let error =
            Command::new("dulse").try_get_matches_from(["dulse", "--accept-loss"]).unwrap_err();
        assert!(for_unknown_flag(&error).unwrap().contains("`--may-lose`"));
        let renamed = renamed_variable("DULSE_CLUSTER_BACKUP_KEEP_DAILY");
        assert_eq!(renamed.unwrap(), "DULSE_BACKUP_CREATE_KEEP_DAILY");
    }
}
