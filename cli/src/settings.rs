//! Turns settings from outside the command line into flags of the command that is run.
//!
//! A setting is added only if no source of higher precedence has it. clap reads the variables that flags
//! declare. Every other flag has a variable named after its command, so that exporting `DULSE_COLLECTION` for
//! `dulse put` does not restrict `dulse export`, and no variable confirms every deletion.

use std::ffi::{OsStr, OsString};

use clap::{
    Arg, ArgAction, ArgMatches, Command,
    builder::{BoolishValueParser, TypedValueParser},
    parser::ValueSource,
};

use super::service_links::is_injected;

/// Flags that are two forms of one setting.
const ALTERNATIVES: [[&str; 2]; 1] = [["catalog_url", "catalog_url_file"]];
/// The settings that `--ip` is a shorthand for.
pub(super) const SET_BY_IP: [&str; 2] = ["bind", "advertise"];

/// Collects settings from the environment, the configuration file and the package's defaults, as
/// flags to append to the command line.
pub(crate) struct Settings<'a> {
    command: &'a Command,
    given: &'a ArgMatches,
    added: Vec<(&'a Arg, OsString)>,
    /// How many of `added` come from sources before the current one.
    settled: usize,
    flags: Vec<OsString>,
}

impl<'a> Settings<'a> {
    /// Starts collecting settings for `command`. `given` holds what clap parsed from its arguments
    /// and declared variables.
    pub(crate) fn new(command: &'a Command, given: &'a ArgMatches) -> Self {
        Self { command, given, added: Vec::new(), settled: 0, flags: Vec::new() }
    }

    /// Adds the settings from variables that no flag declares to clap, and returns those variables'
    /// names. `name` is the full command, such as `dulse cluster wait`.
    pub(super) fn read_variables(&mut self, name: &str) -> Result<Vec<String>, String> {
        let mut used = Vec::new();
        for flag in flags_of(self.command).filter(|flag| flag.get_env().is_none()) {
            if self.is_overridden(flag) {
                continue;
            }
            let variables = variables_of(name, flag).into_iter();
            let first_set = variables
                .filter(|variable| !is_injected(variable.as_ref()))
                .find_map(|variable| std::env::var_os(&variable).map(|value| (variable, value)));
            if let Some((variable, value)) = first_set {
                self.add(flag, &value).map_err(|problem| format!("{variable} {problem}"))?;
                used.push(variable);
            }
        }
        Ok(used)
    }

    /// Makes `--ip` on the command line override `DULSE_BIND` and `DULSE_ADVERTISE`, which clap has
    /// already read.
    pub(super) fn prefer_ip_flag(&mut self) -> Result<(), &'static str> {
        let given = self.given;
        if self.source("ip") != Some(ValueSource::CommandLine) {
            return Ok(());
        }
        for flag in SET_BY_IP.map(|id| self.flag(id)).into_iter().flatten() {
            if self.source(flag.get_id().as_str()) == Some(ValueSource::EnvVariable) {
                given.get_raw("ip").into_iter().flatten().try_for_each(|ip| self.add(flag, ip))?;
            }
        }
        Ok(())
    }

    /// Starts a source of lower precedence: every setting added so far overrides those added from
    /// now on.
    pub(super) fn begin_source(&mut self) {
        self.settled = self.added.len();
    }

    /// The flag with this name or alias.
    pub(crate) fn flag(&self, name: &str) -> Option<&'a Arg> {
        find_flag(self.command, name)
    }

    /// Whether a source of higher precedence has already set `flag`.
    pub(crate) fn is_overridden(&self, flag: &Arg) -> bool {
        let id = flag.get_id().as_str();
        // Compose files leave an unset variable empty.
        let has_text = |id| self.values(id).iter().any(|it| !it.is_empty());
        let mut forms = ALTERNATIVES.into_iter().filter(|forms| forms.contains(&id)).flatten();
        self.is_given(id)
            || self.settled_values(id).next().is_some()
            || forms.any(has_text)
            || (SET_BY_IP.contains(&id) && self.source("ip") == Some(ValueSource::CommandLine))
    }

    /// The values that sources of higher precedence have given for the setting `id`.
    pub(super) fn values(&self, id: &str) -> Vec<&OsStr> {
        if self.is_given(id) {
            self.given.get_raw(id).into_iter().flatten().collect()
        } else {
            self.settled_values(id).collect()
        }
    }

    fn settled_values(&self, id: &str) -> impl Iterator<Item = &OsStr> {
        let settled = self.added.iter().take(self.settled);
        settled.filter(move |(flag, _)| flag.get_id() == id).map(|(_, value)| value.as_os_str())
    }

    /// Whether the command line, or a variable that clap reads, has set `id`.
    pub(super) fn is_given(&self, id: &str) -> bool {
        self.source(id).is_some_and(|source| source != ValueSource::DefaultValue)
    }

    fn source(&self, id: &str) -> Option<ValueSource> {
        // Asking for the source of an unknown id panics.
        self.given.ids().any(|known| known == id).then(|| self.given.value_source(id)).flatten()
    }

    /// Adds one use of a flag. A switch, which takes no value, is added only if `value` means true.
    pub(crate) fn add(&mut self, flag: &'a Arg, value: &OsStr) -> Result<(), &'static str> {
        self.added.push((flag, value.to_owned()));
        let mut argument = OsString::from(format!("--{}", flag.get_long().unwrap_or_default()));
        if flag.get_action().takes_values() {
            argument.extend([OsStr::new("="), value]);
        } else {
            let is_set = BoolishValueParser::new().parse_ref(self.command, None, value);
            if !is_set.map_err(|_| "must be true or false")? {
                return Ok(());
            }
        }
        self.flags.push(argument);
        Ok(())
    }

    /// Adds an unknown setting as a flag, so that clap rejects it and suggests a similar name.
    pub(crate) fn add_unknown(&mut self, name: &str) -> Result<(), String> {
        let is_word = name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        if !is_word || ["config", "help", "version"].contains(&name) {
            return Err(format!("{name:?} is not a setting"));
        }
        self.flags.push(format!("--{name}=").into());
        Ok(())
    }

    /// How many flags have been added.
    pub(super) fn len(&self) -> usize {
        self.flags.len()
    }

    pub(crate) fn into_flags(self) -> Vec<OsString> {
        self.flags
    }
}

pub(super) fn find_flag<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    flags_of(command).find(|flag| {
        flag.get_long() == Some(name)
            || flag.get_all_aliases().is_some_and(|all| all.contains(&name))
    })
}

/// The flags that are settings: all but `--config`, `--help` and `--version`.
pub(super) fn flags_of(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|flag| {
        matches!(flag.get_action(), ArgAction::Set | ArgAction::Append | ArgAction::SetTrue)
            && flag.get_long().is_some_and(|name| name != "config")
    })
}

/// The variables of those flags of the command `name` to which no source has given a value.
pub(super) fn unset_variables(name: &str, command: &Command, given: &ArgMatches) -> Vec<String> {
    let is_unset = |flag: &&Arg| {
        given.get_raw(flag.get_id().as_str()).into_iter().flatten().all(OsStr::is_empty)
    };
    flags_of(command).filter(is_unset).flat_map(|flag| variables_of(name, flag)).collect()
}

/// The names of a flag's environment variables, in order of precedence. A flag that declares none
/// has one for its name and one for each alias, like `DULSE_CLUSTER_WAIT_TIMEOUT` for `--timeout` of
/// `dulse cluster wait`.
pub(super) fn variables_of(command: &str, flag: &Arg) -> Vec<String> {
    if let Some(declared) = flag.get_env() {
        return vec![declared.to_string_lossy().into_owned()];
    }
    let names = flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default());
    let words = names.map(|name| format!("{command} {name}"));
    words.map(|words| words.replace([' ', '-'], "_").to_ascii_uppercase()).collect()
}
