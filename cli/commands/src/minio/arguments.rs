//! Splits the command line of `minio server` into MinIO's settings, directories, and dulse's own flags.

use std::collections::BTreeMap;

use clap::Args;
use dulse_cli_roles::flags::ServerArgs;

/// MinIO's flags that take a value, including those that its help hides.
const WITH_VALUE: [&str; 20] = [
    "address",
    "certs-dir",
    "config-dir",
    "conn-user-timeout",
    "console-address",
    "crossdomain-xml",
    "dns-cache-ttl",
    "ftp",
    "idle-timeout",
    "interface",
    "log-dir",
    "log-prefix",
    "log-size",
    "max-idle-conns-per-host",
    "memlimit",
    "read-header-timeout",
    "recv-buf-size",
    "send-buf-size",
    "sftp",
    "shutdown-timeout",
];
const SWITCHES: [&str; 6] = ["anonymous", "compat", "json", "log-compress", "no-compat", "quiet"];

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Arguments {
    /// MinIO's flags, by their long names. A switch has an empty value.
    pub(super) flags: BTreeMap<&'static str, String>,
    pub(super) dirs: Vec<String>,
    /// The arguments that are not MinIO's. They are passed to `dulse server`, which refuses any
    /// that it does not know.
    pub(super) others: Vec<String>,
}

impl Arguments {
    /// Parses MinIO's command line. `None` if its command is not `server`.
    pub(super) fn parse(words: &[String]) -> Result<Option<Self>, String> {
        let mut parsed = Self::default();
        let mut is_server = false;
        let server = ServerArgs::augment_args(clap::Command::new("server"));
        let mut words = words.iter().cloned();
        while let Some(word) = words.next() {
            if !word.starts_with('-') {
                if is_server {
                    parsed.dirs.push(word);
                } else if word == "server" {
                    is_server = true;
                } else {
                    return Ok(None);
                }
                continue;
            }
            // Go's flags may have one dash or two.
            let bare = word.trim_start_matches('-');
            let (name, value) = bare.split_once('=').map_or((bare, None), |(a, b)| (a, Some(b)));
            if let Some(name) = WITH_VALUE.into_iter().find(|known| *known == long_name(name)) {
                let value = value.map(str::to_owned).or_else(|| words.next());
                parsed.flags.insert(name, value.ok_or(format!("--{name} needs a value"))?);
            } else if let Some(name) = SWITCHES.into_iter().find(|known| *known == name) {
                parsed.flags.extend((value != Some("false")).then(|| (name, String::new())));
            } else {
                let has_more = value.is_none() && takes_next_word(&server, name);
                parsed.others.push(word);
                parsed.others.extend(has_more.then(|| words.next()).flatten());
            }
        }
        Ok(is_server.then_some(parsed))
    }
}

fn long_name(name: &str) -> &str {
    match name {
        "S" => "certs-dir",
        "C" => "config-dir",
        name => name,
    }
}

fn takes_next_word(server: &clap::Command, name: &str) -> bool {
    match server.get_arguments().find(|flag| flag.get_long() == Some(name)) {
        Some(flag) => flag.get_action().takes_values() && !flag.is_require_equals_set(),
        None => !["h", "help", "v", "V", "version"].contains(&name),
    }
}

/// Splits `[HOST]:PORT` into its optional host and its port. `flag` names the setting in the error.
pub(super) fn parse_address<'a>(
    flag: &str,
    text: &'a str,
) -> Result<(Option<&'a str>, u16), String> {
    let parts = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = parts.ok_or(format!("--{flag} must be :PORT or HOST:PORT, not {text:?}"))?;
    Ok((Some(host).filter(|host| !host.is_empty()), port))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<Arguments> {
        Arguments::parse(&line.split(' ').map(str::to_owned).collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn flags_may_stand_anywhere_in_any_of_gos_spellings() {
        let expected = parse("server /a /b --console-address :1 --certs-dir /c --json").unwrap();
        assert_eq!(expected.dirs, ["/a", "/b"]);
        assert_eq!(expected.flags.len(), 3);
        for line in [
            "--json -S /c server --console-address=:1 /a /b",
            "server /a -console-address :1 /b -certs-dir=/c -json --quiet=false",
        ] {
            assert_eq!(parse(line).as_ref(), Some(&expected), "{line}");
        }
    }

    #[test]
    fn the_value_of_one_of_dulses_flags_is_no_directory() {
        let parsed = parse("server --s3-buckets a --s3-only /data --config c --rack=r").unwrap();
        assert_eq!(parsed.dirs, ["/data"]);
        assert_eq!(parsed.others, ["--s3-buckets", "a", "--s3-only", "--config", "c", "--rack=r"]);
    }

    #[test]
    fn other_command_lines_are_not_parsed_as_minios() {
        for line in ["status", "s3 key list", "put server", "--version"] {
            assert_eq!(parse(line), None, "{line}");
        }
    }
}
