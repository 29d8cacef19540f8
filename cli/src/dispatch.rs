//! Maps each command to the role or the code that runs it.

use std::ffi::OsString;

use clap::CommandFactory;
use dulse_cli_commands::{
    MinioArgs, benchmark, print_env_failure, run_interruptible, run_with_signals,
};
use dulse_cli_roles::{command_log, roles};
use dulse_shared::{net::telemetry, process::Exit};

use super::{
    parser::{Cli, Command},
    relative_dir, service_links, unknown_variables,
};

/// Runs the command that `args` name. They begin with the program's name.
pub(crate) fn run(args: Vec<OsString>) -> Result<(), Exit> {
    let result = Cli::read(args.clone()).and_then(run_command);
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
    let is_long = match &cli.command {
        Command::S3(_) | Command::Volume(_) => !cli.command.is_role(),
        Command::Ls(_) | Command::Undelete(_) | Command::Backup(_) | Command::Restore(_) => true,
        _ => false,
    };
    if is_long {
        dulse_shared::net::peer::connect_patiently();
    }
    match cli.command {
        Command::Server(args) => roles::run_server(*args),
        Command::Master(args) => roles::run_master(*args),
        Command::Volume(args) => match args.command {
            None => roles::run_volume(args.server),
            Some(command) => run_interruptible(command.run()),
        },
        Command::S3(args) => match args.command {
            None => roles::run_gateway(args.gateway),
            Some(command) => command.run_to_end(),
        },
        Command::Minio(args) => args.run(cli.config, cli.log_format == "json"),
        Command::Put(args) => run_with_signals(async |signals| args.run(signals).await),
        Command::Get(args) => run_with_signals(async |signals| args.run(signals).await),
        Command::Delete(args) => run_with_signals(async |signals| args.run(signals).await),
        Command::Ls(args) => run_interruptible(args.run()),
        Command::Undelete(args) => run_interruptible(args.run()),
        Command::Lookup(args) => run_interruptible(args.run()),
        Command::Changes(args) => run_interruptible(args.run()),
        Command::Status(args) => run_interruptible(args.run()),
        Command::Backup(command) => run_interruptible(command.run()),
        Command::Restore(args) => run_interruptible(args.run()),
        Command::Cluster(command) => run_interruptible(command.run()),
        Command::Collection(command) => run_interruptible(command.run()),
        Command::Benchmark(args) => benchmark::run(&args),
        Command::Check(args) => args.run(),
        Command::Export(args) => args.run(),
        Command::ImportEc(args) => args.run(),
        Command::Completions { shell } => {
            clap_complete::generate(shell, &mut Cli::command(), "dulse", &mut std::io::stdout());
            Ok(())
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
