//! The program: reads flags, environment and configuration file, runs what they ask for, and
//! turns the outcome into an exit code: 0, 1 for a failure, 2 for wrong usage.
//!
//! It decides nothing about storage: roles live in the master and volume crates, commands in the
//! client crate.

mod administration;
mod backup;
mod benchmark;
mod cli;
mod cli_values;
mod cluster;
mod config_file;
mod exit;
mod offline;
mod resources;
mod role;
mod s3;
mod seaweedfs_flags;

use std::{io::ErrorKind, process::ExitCode};

use administration::{AdminArgs, CollectionCommand, VolumeCommand};
use clap::CommandFactory;
use cli::{Cli, Command, PutArgs, VolumeArgs};
use cluster::{
    ClusterCommand, MastersCommand,
    survivor::{self, Consent},
};
use dulse_client::{
    ClientError,
    command::{self, Outcome},
};
use dulse_shared::{
    net::telemetry,
    wire::{ChangeCoding, ChangeCopies, ChangeMasters, StartRecovery},
};
use exit::{Exit, one_line};
use role::Signals;

/// The system's takes a tenth more processor time of an upload. Huge pages are off (`no_thp`): an
/// idle server would take twice the memory.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// What ends other programs whose output nobody reads any more.
const SIGPIPE: i32 = 13;

fn main() -> ExitCode {
    match Cli::read(std::env::args_os()).and_then(run) {
        Ok(()) => ExitCode::SUCCESS,
        Err(exit) => exit.report(),
    }
}

fn run(cli: Cli) -> Result<(), Exit> {
    telemetry::init(cli.log_format == "json");
    match cli.command {
        Command::Server(args) => role::run_server(args),
        Command::Master(args) => role::run_master(args),
        Command::Volume(args) if args.command.is_none() => role::run_volume(args),
        Command::S3(args) if args.command.is_none() => s3::run_gateway(*args),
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
        client_command => run_client(client_command),
    }
}

/// Man pages leave out what help has above its first line.
fn examples_last(command: clap::Command) -> clap::Command {
    let examples = command.get_before_help().cloned();
    let command = command.mut_subcommands(examples_last);
    match examples {
        Some(examples) => command.after_help(examples),
        None => command,
    }
}

/// A client command needs no second thread; a signal drops it where it stands, which removes what
/// it had not finished.
fn run_client(command: Command) -> Result<(), Exit> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Exit::Failed(format!("cannot start the async I/O runtime: {error}")))?;
    let outcome = runtime.block_on(async {
        let mut signals = Signals::listen()?;
        if let Command::Put(args) = command {
            return put(&args, signals).await;
        }
        tokio::select! {
            outcome = dispatch(command) => outcome,
            code = signals.next() => Err(Exit::Interrupted(code)),
        }
    });
    // A read of a terminal may hang in a thread of its own; nobody waits for it.
    runtime.shutdown_background();
    outcome
}

/// Servers have parts of a long file that was not stored whole, and nobody else knows of them.
async fn put(args: &PutArgs, mut signals: Signals) -> Result<(), Exit> {
    let (client, request) = (args.master.connect(None)?, args.request()?);
    let outcome = tokio::select! {
        outcome = command::put(&client, &request) => exit_of(outcome),
        code = signals.next() => Err(Exit::Interrupted(code)),
    };
    let left = client.delete_leftovers().await;
    if !left.is_empty() {
        let fids: Vec<String> = left.iter().map(ToString::to_string).collect();
        eprintln!(
            "chunks of incomplete uploads remain; remove them with: dulse delete {}",
            fids.join(" ")
        );
    }
    outcome
}

async fn dispatch(command: Command) -> Result<(), Exit> {
    exit_of(match command {
        Command::Get(args) => command::get(&args.master.connect(None)?, &args.request()?).await,
        Command::Delete(args) => {
            Ok(command::delete(&args.master.connect(None)?, &args.fids, args.output.json).await)
        }
        Command::Lookup(args) => {
            command::lookup(&args.master.connect(None)?, &args.subject, args.output.json).await
        }
        Command::Status(args) => {
            command::status(&args.master.connect(None)?, args.output.json).await
        }
        Command::Cluster(command) => administer_cluster(command).await?,
        Command::S3(args) => match args.command {
            Some(command) => s3::administer(command).await.map(|()| Ok(Outcome::Done))?,
            None => Ok(Outcome::Done),
        },
        Command::Volume(VolumeArgs { command: Some(command), .. }) => {
            administer_volumes(command).await?
        }
        Command::Collection(CollectionCommand::Replication { collection, placement, admin }) => {
            change_copies(&admin, ChangeCopies::Replicate { collection, placement }).await?
        }
        Command::Collection(CollectionCommand::Delete { collection, sure }) => {
            let change = ChangeCopies::DeleteCollection { collection, is_sure: sure.yes };
            change_copies(&sure.admin, change).await?
        }
        Command::Server(_)
        | Command::Master(_)
        | Command::Put(_)
        | Command::Volume(VolumeArgs { command: None, .. })
        | Command::Benchmark(_)
        | Command::Check(_)
        | Command::Export(_)
        | Command::ImportEc(_)
        | Command::Completions { .. }
        | Command::Man { .. } => Ok(Outcome::Done),
    })
}

fn exit_of(outcome: Result<Outcome, ClientError>) -> Result<(), Exit> {
    match outcome {
        Ok(Outcome::Done) => Ok(()),
        Ok(Outcome::Partial) => Err(Exit::Told),
        // Whoever reads has enough.
        Err(ClientError::Sink { source, .. }) if source.kind() == ErrorKind::BrokenPipe => {
            Err(Exit::Interrupted(SIGPIPE))
        }
        Err(error) => Err(Exit::Failed(one_line(&error))),
    }
}

/// What a command did; the outer error is one of its flags.
type Done = Result<Result<Outcome, ClientError>, Exit>;

async fn change_copies(admin: &AdminArgs, change: ChangeCopies) -> Done {
    Ok(command::change_copies(&admin.connect()?, &change).await)
}

async fn administer_volumes(command: VolumeCommand) -> Done {
    match command {
        VolumeCommand::Scrub { volume, output, admin } => {
            Ok(command::scrub(&admin.connect()?, volume, output.json).await)
        }
        VolumeCommand::Vacuum { volume, garbage_threshold, output, admin } => {
            Ok(command::vacuum(&admin.connect()?, volume, garbage_threshold, output.json).await)
        }
        VolumeCommand::Repair { volume, from, may_lose, admin } => {
            Ok(command::repair(&admin.connect()?, volume, from, may_lose).await)
        }
        VolumeCommand::Restore(args) => args.run().await.map(Ok),
        VolumeCommand::Encode { volumes, code, admin } => {
            let changes: Vec<_> =
                volumes.into_iter().map(|volume| ChangeCoding::Encode { volume, code }).collect();
            Ok(command::change_coding(&admin.connect()?, &changes).await)
        }
        VolumeCommand::Decode { volumes, admin } => {
            let changes: Vec<_> =
                volumes.into_iter().map(|volume| ChangeCoding::Decode { volume }).collect();
            Ok(command::change_coding(&admin.connect()?, &changes).await)
        }
        VolumeCommand::Shards { volume, output, admin } => {
            Ok(command::shards(&admin.connect()?, volume, output.json).await)
        }
        VolumeCommand::Move { volume, to, from, admin } => {
            change_copies(&admin, ChangeCopies::Move { volume, from, to }).await
        }
        VolumeCommand::Delete { volume, sure } => {
            let change = ChangeCopies::DeleteVolume { volume, is_sure: sure.yes };
            change_copies(&sure.admin, change).await
        }
    }
}

async fn administer_cluster(command: ClusterCommand) -> Done {
    match command {
        ClusterCommand::NewSecret(args) => args.run().map(|()| Ok(Outcome::Done)),
        ClusterCommand::Masters(command) => {
            let (change, reach) = match command {
                MastersCommand::List(reach) => (None, reach),
                MastersCommand::Add(one) => (Some(ChangeMasters::Add(one.address)), one.reach),
                MastersCommand::Remove(one) => {
                    (Some(ChangeMasters::Remove(one.address)), one.reach)
                }
                MastersCommand::Transfer { to, reach } => {
                    (Some(ChangeMasters::Transfer(to)), reach)
                }
            };
            let client = reach.admin.connect()?;
            Ok(command::masters(&client, change.as_ref(), reach.output.json).await)
        }
        ClusterCommand::Recover { survivor: Some(dir), yes, dry_run, admin, .. } => {
            let consent = Consent::of(dry_run, yes);
            survivor::continue_alone(&dir, consent, &admin.peers()?).await?;
            Ok(Ok(Outcome::Done))
        }
        ClusterCommand::Recover { from, dry_run, output, admin, .. } => {
            let from = from.iter().map(ToString::to_string).collect();
            let asked = StartRecovery { from, dry_run };
            Ok(command::recover(&admin.connect()?, &asked, output.json).await)
        }
        ClusterCommand::Backup(args) => args.run().await.map(Ok),
        ClusterCommand::VerifyBackup(args) => args.run().await.map(Ok),
        ClusterCommand::Restore(args) => args.run().await.map(Ok),
        ClusterCommand::FinalizeUpgrade(reach) => {
            Ok(command::finalize_upgrade(&reach.admin.connect()?, reach.output.json).await)
        }
        ClusterCommand::Maintenance { server, time, admin } => {
            change_copies(&admin, ChangeCopies::WaitFor { server, secs: time.as_secs() }).await
        }
        ClusterCommand::Balance { dry_run, admin } => {
            change_copies(&admin, ChangeCopies::Balance { is_dry_run: dry_run }).await
        }
        ClusterCommand::Drain { server, cancel, admin } => {
            change_copies(&admin, ChangeCopies::Drain { server, stays: cancel }).await
        }
        ClusterCommand::Forget { server, sure } => {
            change_copies(&sure.admin, ChangeCopies::Forget { server, is_sure: sure.yes }).await
        }
        ClusterCommand::Wait { healthy, servers, timeout, master } => {
            let wanted = command::Wanted { healthy, servers, timeout };
            Ok(command::cluster_wait(&master.connect(None)?, wanted).await)
        }
        #[expect(deprecated, reason = "the command is deprecated too")]
        ClusterCommand::Status { output, master } => {
            Ok(command::cluster_status(&master.connect(None)?, output.json).await)
        }
        ClusterCommand::Events { follow, output, master } => {
            Ok(command::cluster_events(&master.connect(None)?, follow, output.json).await)
        }
    }
}
