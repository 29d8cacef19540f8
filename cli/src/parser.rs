//! The command line: the commands, and where their settings come from.
//!
//! In order of precedence, a setting comes from its flag, a `DULSE_…` variable, the `--config`
//! file, the package's defaults, or its built-in default. [`Cli::read`] merges these sources, and
//! the roles and commands interpret the result.

use std::{ffi::OsString, path::PathBuf};

use clap::{
    ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand,
    error::{ContextKind, ErrorKind},
};
use dulse_cli_commands::{JobCommand, MinioArgs, S3GatewayArgs, VolumeArgs, refuse_master_flag};
use dulse_cli_roles::flags::{DEFAULTS_VARIABLE, MasterArgs, ServerArgs, expand_in};
use dulse_shared::process::Exit;

use super::{
    config_file, defaults, help, hints,
    seaweedfs_flags::{self, Rewritten},
    server_file::ServerCommands,
    service_links,
    settings::{Settings, unset_variables},
    surprising_values,
};

/// What `--version` prints after the name. The benchmarks refuse a binary that says `unoptimized`.
const VERSION: &str = if cfg!(unoptimized) {
    concat!(env!("BUILD_VERSION"), " unoptimized")
} else {
    env!("BUILD_VERSION")
};

/// A volume-based distributed object store.
#[derive(Debug, Parser)]
#[command(
    name = "dulse",
    version = VERSION,
    before_help = "Examples:\n  \
        dulse server                            run a single-node store\n  \
        dulse s3 env                            print its S3 endpoint and keys\n  \
        dulse put README.md                     upload a file, print its fid\n  \
        dulse get 3,01637037d6 -o README.md     download it\n  \
        dulse status                            show cluster health",
    subcommand_required = true,
    arg_required_else_help = true
)]
pub(crate) struct Cli {
    /// Read settings from a TOML file whose keys are flag names.
    #[arg(long, global = true, value_name = "FILE", env = "DULSE_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Format of the log on standard error.
    #[arg(long, global = true, env = "DULSE_LOG_FORMAT", default_value = "text", value_parser = ["text", "json"])]
    pub(crate) log_format: String,
    #[command(subcommand)]
    pub(crate) command: Command,
    /// The full name of the command without its arguments, such as `dulse s3 user add`.
    #[arg(skip)]
    pub(crate) name: String,
    /// Warnings about the settings, which wait until the log's format is known.
    #[arg(skip)]
    pub(super) warnings: Vec<String>,
    /// The environment variables of the command's flags that have no value.
    #[arg(skip)]
    pub(super) unset_variables: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Server(Box<ServerArgs>),
    Master(Box<MasterArgs>),
    Volume(Box<VolumeArgs>),
    S3(Box<S3GatewayArgs>),
    Minio(MinioArgs),
    #[command(flatten)]
    Job(Box<JobCommand>),
    /// Print a shell completion script.
    #[command(before_help = "Example:\n  dulse completions bash > /etc/bash_completion.d/dulse")]
    Completions {
        shell: clap_complete::Shell,
    },
    /// Write a man page for each command.
    #[command(before_help = "Example:\n  dulse man /usr/local/share/man/man1")]
    Man {
        /// An existing directory for the pages.
        dir: PathBuf,
    },
}

impl Command {
    /// Whether this command runs a server.
    pub(super) fn is_role(&self) -> bool {
        match self {
            Self::Server(_) | Self::Master(_) => true,
            Self::Volume(args) => args.command.is_none(),
            Self::S3(args) => args.command.is_none(),
            _ => false,
        }
    }
}

impl Cli {
    /// Reads the arguments (program name first), the environment and the configuration file.
    pub(crate) fn read(args: impl IntoIterator<Item = OsString>) -> Result<Self, Exit> {
        let typed: Vec<OsString> = args.into_iter().collect();
        let Rewritten { args, mut warnings } =
            seaweedfs_flags::rewrite(typed.clone()).map_err(Exit::Usage)?;
        let mut parser = new_parser();
        let matches = Self::merge(&mut parser, args.clone()).map_err(|exit| match &exit {
            Exit::Clap(error) => {
                seaweedfs_flags::name_unknown(error, &typed, &args).map_or(exit, Exit::Usage)
            }
            _ => exit,
        })?;
        let cli = Self::from_arg_matches(&matches).map_err(Exit::Clap)?;
        let (name, given) = innermost(&matches);
        let command = subcommand(&parser, &name);
        warnings.extend(surprising_values::warnings(&name, command, given));
        let unset_variables = unset_variables(&name, command, given);
        Ok(Self { name, warnings, unset_variables, ..cli })
    }

    /// The full name of the command in `args`, even if they are invalid.
    pub(super) fn name_in(args: &[OsString]) -> String {
        let matches = Self::command().ignore_errors(true).try_get_matches_from(args);
        matches.map(|matches| innermost(&matches).0).unwrap_or_default()
    }

    /// Parses the arguments, and fills in the settings that they omit from the environment, the
    /// configuration file and the package's defaults.
    fn merge(parser: &mut clap::Command, mut args: Vec<OsString>) -> Result<ArgMatches, Exit> {
        let alone = parser.try_get_matches_from_mut(&args);
        let matches = match alone {
            Ok(ref matches) => matches.clone(),
            // The environment or the configuration file may supply the missing argument.
            Err(ref error) if error.kind() == ErrorKind::MissingRequiredArgument => {
                let lenient = new_parser().ignore_errors(true);
                lenient.try_get_matches_from(&args).map_err(Exit::Clap)?
            }
            Err(error) => {
                // The parser's own commands are hidden where the help lists them in groups.
                let hint = hints::for_unknown_command(&Self::command(), &error, &args)
                    .or_else(|| hints::for_unknown_flag(&error));
                return Err(hint.map_or_else(|| suggest_minio(error, &args), Exit::Usage));
            }
        };
        let (name, given) = innermost(&matches);
        refuse_master_flag(given)?;
        let mut settings = Settings::new(subcommand(parser, &name), given);
        let mut sources = settings.read_variables(&name).map_err(Exit::Usage)?;
        settings.prefer_ip_flag().map_err(|problem| Exit::Usage(problem.to_owned()))?;
        if let Some(path) = matches.get_one::<PathBuf>("config") {
            settings.begin_source();
            let source = format!("the configuration file {}", path.display());
            config_file::read(
                path,
                &mut settings,
                ServerCommands::other_than(parser, &name).as_ref(),
            )
            .map_err(|problem| Exit::Usage(format!("cannot use {source}: {problem}")))?;
            sources.push(source);
        }
        let added = settings.len();
        settings.begin_source();
        defaults::add(&mut settings, parser.find_subcommand("server").unwrap_or(parser))
            .map_err(|problem| Exit::Usage(format!("cannot use {DEFAULTS_VARIABLE}: {problem}")))?;
        if settings.len() > added {
            sources.push(DEFAULTS_VARIABLE.to_owned());
        }
        let flags = settings.into_flags();
        if flags.is_empty() {
            return alone.map_err(Exit::Clap);
        }
        // Insert the flags before `--`, after which clap accepts none.
        let end = args.iter().position(|arg| arg == "--").unwrap_or(args.len());
        args.splice(end..end, flags);
        parser.try_get_matches_from_mut(args).map_err(|error| match error.kind() {
            ErrorKind::MissingRequiredArgument => Exit::Clap(error),
            _ => Exit::Usage(format!(
                "cannot use {}: {} ({name})",
                sources.join(" or "),
                reason(&error)
            )),
        })
    }
}

fn new_parser() -> clap::Command {
    service_links::ignore_in(expand_in(help::arrange(Cli::command())))
}

/// The command whose full name is `name`.
fn subcommand<'a>(root: &'a clap::Command, name: &str) -> &'a clap::Command {
    name.split(' ').skip(1).try_fold(root, clap::Command::find_subcommand).unwrap_or(root)
}

/// Converts a parse error, and suggests `dulse minio` if `dulse server` was given a directory or an
/// address in MinIO's syntax.
fn suggest_minio(error: clap::Error, args: &[OsString]) -> Exit {
    let unexpected = error.get(ContextKind::InvalidArg).map(ToString::to_string);
    let is_minios = |arg: &String| !arg.starts_with('-') || arg.ends_with("-address");
    let is_server =
        error.kind() == ErrorKind::UnknownArgument && args.get(1).is_some_and(|it| it == "server");
    match unexpected.filter(|arg| is_server && is_minios(arg)) {
        Some(arg) => Exit::Usage(format!(
            "unexpected argument '{arg}': the data directory is given as --dir DIR. For MinIO's \
             command line, run `dulse minio server DIR`"
        )),
        None => Exit::Clap(error),
    }
}

/// clap's message in one line, without its usage and help hints.
fn reason(error: &clap::Error) -> String {
    let text = error.to_string();
    let is_reason = |line: &&str| !line.starts_with("Usage: ") && !line.starts_with("For more");
    let lines = text.trim_start_matches("error: ").lines().map(str::trim).take_while(is_reason);
    lines.filter(|line| !line.is_empty()).collect::<Vec<_>>().join("; ")
}

/// The full name of the subcommand being run, such as `dulse volume scrub`, and its parsed
/// arguments.
fn innermost(matches: &ArgMatches) -> (String, &ArgMatches) {
    let mut name = "dulse".to_owned();
    let mut innermost = matches;
    while let Some((command, matches)) = innermost.subcommand() {
        name = format!("{name} {command}");
        innermost = matches;
    }
    (name, innermost)
}

#[cfg(test)]
mod tests;
