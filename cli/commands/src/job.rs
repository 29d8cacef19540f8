//! The top-level commands that do a job and exit, and the way in which each is run.

use clap::Subcommand;
use dulse_shared::process::Exit;

use crate::{
    backup::BackupCommand,
    benchmark::BenchmarkArgs,
    changes::ChangesArgs,
    cluster::ClusterCommand,
    collection::CollectionCommand,
    files::{DeleteArgs, GetArgs, LookupArgs, PutArgs},
    ls::LsArgs,
    offline::{CheckArgs, ExportArgs, ImportEcArgs},
    restore::RestoreDataArgs,
    runtime::{run_interruptible, run_patiently, run_with_signals},
    status::StatusArgs,
    undelete::UndeleteArgs,
};

// clap would take a doc comment on this enum for the description of the program.
#[derive(Debug, Subcommand)]
pub enum JobCommand {
    Put(PutArgs),
    Get(GetArgs),
    Delete(DeleteArgs),
    Undelete(UndeleteArgs),
    Ls(LsArgs),
    Lookup(LookupArgs),
    Changes(ChangesArgs),
    Status(StatusArgs),
    #[command(subcommand)]
    Backup(BackupCommand),
    Restore(Box<RestoreDataArgs>),
    #[command(subcommand)]
    Cluster(ClusterCommand),
    #[command(subcommand)]
    Collection(CollectionCommand),
    Benchmark(BenchmarkArgs),
    Check(CheckArgs),
    Export(ExportArgs),
    ImportEc(ImportEcArgs),
}

impl JobCommand {
    pub fn run_to_end(self) -> Result<(), Exit> {
        match self {
            Self::Put(args) => run_with_signals(async |signals| args.run(signals).await),
            Self::Get(args) => run_with_signals(async |signals| args.run(signals).await),
            Self::Delete(args) => run_with_signals(async |signals| args.run(signals).await),
            Self::Undelete(args) => run_patiently(args.run()),
            Self::Ls(args) => run_patiently(args.run()),
            Self::Lookup(args) => run_interruptible(args.run()),
            Self::Changes(args) => run_interruptible(args.run()),
            Self::Status(args) => run_interruptible(args.run()),
            Self::Backup(command) => run_patiently(command.run()),
            Self::Restore(args) => run_patiently(args.run()),
            Self::Cluster(command) => run_interruptible(command.run()),
            Self::Collection(command) => run_interruptible(command.run()),
            Self::Benchmark(args) => args.run(),
            Self::Check(args) => args.run(),
            Self::Export(args) => args.run(),
            Self::ImportEc(args) => args.run(),
        }
    }
}
