//! SeaweedFS's spellings of flags that mean the same here: `-volumeSizeLimitMB=1000` and the
//! like are rewritten to dulse's flags before clap sees them.
//!
//! Only arguments of the roles are touched, and only names in the table; everything else is left for
//! clap to validate. Lists stay lists, one value for each directory.

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};

use super::master_dir::{self, MasterDir};

/// How the value of a SeaweedFS flag is converted to dulse's syntax.
#[derive(Clone, Copy)]
enum ValueConversion {
    /// The value is passed on unchanged.
    Same,
    /// A bare number of megabytes, which gets the unit `MB`.
    Megabytes,
    /// A list of volume counts, where 0 means as many as fit and becomes `auto`.
    Counts,
    /// A list of amounts of space to leave free, where a bare number is a percentage.
    FreeSpace,
}

/// Each SeaweedFS flag, its dulse equivalent, and how its value is converted. `weed server`
/// prefixes these flags with `master.` or `volume.`, which matters only for the ports.
const SPELLINGS: &[(&str, &str, ValueConversion)] = &[
    ("master.port", "master-port", ValueConversion::Same),
    ("volume.port", "volume-port", ValueConversion::Same),
    ("port", "port", ValueConversion::Same),
    ("ip", "ip", ValueConversion::Same),
    ("ip.bind", "bind", ValueConversion::Same),
    ("dir", "dir", ValueConversion::Same),
    ("mdir", "dir", ValueConversion::Same),
    ("disk", "disk", ValueConversion::Same),
    ("max", "max-volumes", ValueConversion::Counts),
    ("minFreeSpace", "min-free-space", ValueConversion::FreeSpace),
    ("minFreeSpacePercent", "min-free-space", ValueConversion::FreeSpace),
    ("master", "master", ValueConversion::Same),
    ("mserver", "master", ValueConversion::Same),
    ("peers", "peers", ValueConversion::Same),
    ("publicUrl", "public-url", ValueConversion::Same),
    ("volumeSizeLimitMB", "volume-size-limit", ValueConversion::Megabytes),
    ("defaultReplication", "default-replication", ValueConversion::Same),
    ("garbageThreshold", "garbage-threshold", ValueConversion::Same),
    ("dataCenter", "data-center", ValueConversion::Same),
    ("rack", "rack", ValueConversion::Same),
    ("whiteList", "trusted-clients", ValueConversion::Same),
    ("readMode", "read-mode", ValueConversion::Same),
];

/// A command line in dulse's own spelling.
#[derive(Debug)]
pub(super) struct Rewritten {
    pub(super) args: Vec<OsString>,
    /// Warnings about flags that do not do what they do in SeaweedFS.
    pub(super) warnings: Vec<String>,
}

/// Replaces SeaweedFS's flags in `args`, which begin with the program's name, by dulse's. Fails
/// with the reason if a flag cannot be translated.
pub(super) fn rewrite(args: impl IntoIterator<Item = OsString>) -> Result<Rewritten, String> {
    let mut rewritten = Vec::new();
    let mut master_dirs = Vec::new();
    let mut is_role = None;
    let mut args = args.into_iter();
    while let Some(arg) = args.next() {
        let text = arg.to_str().unwrap_or_default();
        let known = parse(text).filter(|_| is_role == Some(true));
        let Some((flag, kind, value)) = known else {
            is_role = is_role.or(match text {
                "master" | "volume" | "server" => Some(true),
                // A file to put may be called master.
                "put" | "get" | "delete" | "undelete" | "ls" | "lookup" | "status" => Some(false),
                _ => None,
            });
            rewritten.push(arg);
            continue;
        };
        if flag == "disk" {
            return Err(
                "-disk is not supported: give the disk type with its directory, --dir DIR:DISKTYPE"
                    .to_owned(),
            );
        }
        let value = value.map(str::to_owned).unwrap_or_else(|| {
            args.next().and_then(|value| value.into_string().ok()).unwrap_or_default()
        });
        if flag == "trusted-clients" {
            let is_volume_server = rewritten.iter().any(|arg| arg == "volume");
            rewritten.extend(white_list(&value, is_volume_server)?);
            continue;
        }
        let takes_several = |arg: &OsString| arg == "volume" || arg == "server";
        let has_data_dirs = rewritten.iter().any(takes_several);
        if flag == "dir" && value.contains(',') && !has_data_dirs {
            return Err(
                "-dir: this role has one directory; `dulse server` and `dulse volume` take several"
                    .to_owned(),
            );
        }
        let name = name_of(text);
        if has_data_dirs && (name == "-master.dir" || name.ends_with("mdir")) {
            master_dirs.push((rewritten.len(), name.to_owned(), value));
        } else {
            rewritten.push(format!("--{flag}={}", convert(kind, &value)).into());
        }
    }
    let mut warnings = Vec::new();
    // A directory keeps its position, which decides its port and its limits.
    for (position, name, value) in master_dirs.into_iter().rev() {
        match master_dir::decide(&name, &value, &rewritten)? {
            MasterDir::Redundant => {}
            MasterDir::Separate => {
                rewritten.insert(position, format!("--master-dir={value}").into())
            }
            MasterDir::DataDir { warning } => {
                rewritten.insert(position, format!("--dir={value}").into());
                warnings.push(warning);
            }
        }
    }
    Ok(Rewritten { args: rewritten, warnings })
}

/// The flags for `-whiteList`. In SeaweedFS, an unlisted address can neither delete nor upload, and an
/// empty list restricts nothing.
fn white_list(value: &str, is_volume_server: bool) -> Result<Vec<OsString>, String> {
    if value.split(',').all(|entry| entry.trim().is_empty()) {
        return Ok(Vec::new());
    }
    if is_volume_server {
        return Err(
            "-whiteList is not supported here, because the masters send their list to every \
                    volume server: give them --trusted-clients and --trusted-uploads-only"
                .to_owned(),
        );
    }
    Ok(vec![format!("--trusted-clients={value}").into(), "--trusted-uploads-only".into()])
}

/// Describes an error about a flag with one dash by the name that the user `typed`. clap reads such
/// a flag as a series of letters, and names only one of them, or prints the help for an `h`. That
/// concerns only the flags which are still in the `rewritten` arguments.
pub(super) fn name_unknown(
    error: &clap::Error,
    typed: &[OsString],
    rewritten: &[OsString],
) -> Option<String> {
    let is_untranslated =
        |name: &str| rewritten.iter().any(|arg| arg.to_str().map(name_of) == Some(name));
    let unexpected = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let is_cause = |name: &&str| match (error.kind(), unexpected.as_deref()) {
        (ErrorKind::DisplayHelp, _) => name.starts_with("-h") && *name != "-help",
        (ErrorKind::UnknownArgument, Some(unexpected)) => match unexpected.strip_prefix("--") {
            Some(long) => parse(name).is_some_and(|(flag, ..)| flag == long),
            None => {
                is_untranslated(name)
                    && unexpected.strip_prefix('-').is_some_and(|letter| name.contains(letter))
            }
        },
        _ => false,
    };
    let is_word = |name: &&str| {
        let word = name.strip_prefix('-').unwrap_or_default();
        word.len() > 1 && word.starts_with(|first: char| first.is_ascii_alphabetic())
    };
    let names = typed.iter().skip(1).filter_map(|arg| arg.to_str()).map(name_of);
    let name = names.filter(is_word).find(is_cause)?;
    Some(format!(
        "unexpected argument '{}': this command has no such flag. `--help` lists its flags, which \
         begin with two dashes",
        name.escape_debug()
    ))
}

/// A flag without its value, which may be a secret.
fn name_of(arg: &str) -> &str {
    arg.split_once('=').map_or(arg, |(name, _)| name)
}

/// Recognizes a SeaweedFS flag, and returns dulse's flag, the conversion, and the value after `=`
/// if there is one.
fn parse(text: &str) -> Option<(&'static str, ValueConversion, Option<&str>)> {
    let bare = text.strip_prefix('-')?;
    let (name, value) = match bare.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (bare, None),
    };
    let find = |name| SPELLINGS.iter().find(|(spelling, ..)| *spelling == name);
    let without_role = || name.strip_prefix("master.").or_else(|| name.strip_prefix("volume."));
    let (_, flag, kind) = find(name).or_else(|| find(without_role()?))?;
    Some((flag, *kind, value))
}

/// Converts the value of a SeaweedFS flag to dulse's syntax.
fn convert(kind: ValueConversion, value: &str) -> String {
    let each = |convert: &dyn Fn(&str) -> String| {
        value.split(',').map(|part| convert(part.trim())).collect::<Vec<_>>().join(",")
    };
    match kind {
        ValueConversion::Same => value.to_owned(),
        ValueConversion::Megabytes => format!("{value}MB"),
        ValueConversion::Counts => {
            each(&|count| if count == "0" { "auto" } else { count }.to_owned())
        }
        ValueConversion::FreeSpace => each(&|space| {
            let is_number = space.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
            if is_number && !space.is_empty() { format!("{space}%") } else { space.to_owned() }
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(args: &[&str]) -> Vec<String> {
        let args = args.iter().map(OsString::from);
        let text = |arg: OsString| arg.into_string().unwrap();
        rewrite(args).unwrap().args.into_iter().map(text).collect()
    }

    #[test]
    fn known_spellings_of_a_role_are_replaced() {
        assert_eq!(
            rewritten(&[
                "dulse",
                "master",
                "-volumeSizeLimitMB=100",
                "-port",
                "9000",
                "-defaultReplication=000"
            ]),
            [
                "dulse",
                "master",
                "--volume-size-limit=100MB",
                "--port=9000",
                "--default-replication=000"
            ]
        );
        assert_eq!(
            rewritten(&["dulse", "volume", "-mserver=a:1,b:2", "-max=0", "-max=7", "-rack", "r"]),
            [
                "dulse",
                "volume",
                "--master=a:1,b:2",
                "--max-volumes=auto",
                "--max-volumes=7",
                "--rack=r"
            ]
        );
    }

    #[test]
    fn lists_are_parallel_to_the_directories() {
        assert_eq!(
            rewritten(&["dulse", "volume", "-dir", "/a,/b", "-max=7,0", "-minFreeSpace=1,10GiB"]),
            ["dulse", "volume", "--dir=/a,/b", "--max-volumes=7,auto", "--min-free-space=1%,10GiB"]
        );
        assert_eq!(
            rewritten(&["dulse", "server", "-volume.max=5", "-volume.minFreeSpace=0"]),
            ["dulse", "server", "--max-volumes=5", "--min-free-space=0%"]
        );
        rewrite(["dulse", "master", "-dir=/a,/b"].map(OsString::from)).unwrap_err();
    }

    #[test]
    fn flags_of_one_role_in_a_server_of_both_mean_what_they_mean_alone() {
        assert_eq!(
            rewritten(&[
                "dulse",
                "server",
                "-master.port=1",
                "-volume.port=2",
                "-master.peers=a:1"
            ]),
            ["dulse", "server", "--master-port=1", "--volume-port=2", "--peers=a:1"]
        );
    }

    #[test]
    fn everything_else_is_left_alone() {
        for args in [
            vec!["dulse", "put", "master", "-port=x"],
            vec!["dulse", "master", "-noSuchFlag=x", "-h", "--port=1"],
            vec!["dulse", "-dir=x"],
        ] {
            assert_eq!(rewritten(&args), args);
        }
    }
}
