//! Maps each command to the role or the code that runs it.

use std::ffi::OsString;

use clap::CommandFactory;
use dulse_cli_commands::{MinioArgs, check_logged, print_env_failure, print_verbatim};
use dulse_cli_roles::{command_log, roles};
use dulse_shared::{net::telemetry, process::Exit};

use super::{
    parser::{Cli, Command},
    relative_dir, service_links, unknown_variables,
};

/// Runs the command that `args` name. They begin with the program's name.
pub(crate) fn run(args: Vec<OsString>) -> Result<(), Exit> {
    let result = Cli::read(args.clone()).and_then(run_command).and_then(|()| check_logged());
    let has_failed = match &result {
        Err(Exit::Clap(error)) => error.use_stderr(),
        other => other.is_err(),
    };
    if has_failed && Cli::name_in(&args) == "dulse s3 env" {
        print_env_failure();
    }
    result
}

fn run_command(cli: Cli) -> Result<(), Exit> {
    let minio = match &cli.command {
        Command::Minio(args) => Some(args),
        _ => None,
    };
    telemetry::init(cli.log_format == "json" || minio.is_some_and(MinioArgs::logs_json));
    // `dulse minio` replaces itself with a command that gives this warning.
    if minio.is_none() {
        unknown_variables::check(&cli)?;
    }
    for warning in &cli.warnings {
        tracing::warn!("{warning}");
    }
    if cli.command.is_role() {
        service_links::log_ignored();
        relative_dir::warn(&cli);
    }
    command_log::set_command(cli.name);
    match cli.command {
        Command::Server(args) => roles::run_server(*args),
        Command::Master(args) => roles::run_master(*args),
        Command::Volume(args) => match args.command {
            None => roles::run_volume(args.server),
            Some(command) => command.run_to_end(),
        },
        Command::S3(args) => match args.command {
            None => roles::run_gateway(args.gateway),
            Some(command) => command.run_to_end(),
        },
        Command::Minio(args) => args.run(cli.config, cli.log_format == "json"),
        Command::Job(command) => command.run_to_end(),
        Command::Completions { shell } => {
            // The generator panics if it cannot write, so it gets memory to write to.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "dulse", &mut script);
            Ok(print_verbatim(&String::from_utf8_lossy(&script))?)
        }
        Command::Man { dir } => clap_mangen::generate_to(examples_last(Cli::command()), &dir)
            .map_err(|error| Exit::Failed(format!("cannot write to {}: {error}", dir.display()))),
    }
}

/// Moves each command's examples to the end of its help, because man pages omit clap's
/// `before_help`.
fn examples_last(command: clap::Command) -> clap::Command {
    let examples = command.get_before_help().cloned();
    let command = command.mut_subcommands(examples_last);
    match examples {
        Some(examples) => command.after_help(examples),
        None => command,
    }
}
