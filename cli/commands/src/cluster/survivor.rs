//! `dulse cluster recover --survivor`: lets one stopped master continue without the others.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{ArgMatches, parser::ValueSource};
use dulse_cli_roles::roles::MasterDirs;
use dulse_master::Survivor;
use dulse_shared::{
    eprintln,
    net::{
        address::ServerAddress,
        peer::{PeerClient, PeerError},
        routes,
    },
    process::{Exit, failed},
    wire::{FeatureLevel, Masters},
};

const PROBE_LIMIT: Duration = Duration::from_secs(3);

/// How far the operator has authorized the recovery, by `--dry-run`, `--yes` or neither.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Consent {
    DryRun,
    /// No `--yes` was given, so the recovery proceeds only if every other master reports that it is
    /// empty and the feature level stays.
    Implicit,
    Explicit,
}

impl Consent {
    pub fn of(is_dry_run: bool, is_confirmed: bool) -> Self {
        match (is_dry_run, is_confirmed) {
            (true, _) => Self::DryRun,
            (false, false) => Self::Implicit,
            (false, true) => Self::Explicit,
        }
    }
}

/// Refuses `--master` on the command line together with `--survivor`. A conflict declared to clap
/// would also refuse `DULSE_MASTER`, which operators export for all commands.
pub fn refuse_master_flag(given: &ArgMatches) -> Result<(), Exit> {
    let is_typed = |id| given.value_source(id) == Some(ValueSource::CommandLine);
    if given.try_contains_id("survivor").unwrap_or(false) && is_typed("master") {
        let message = "--survivor takes no --master: it finds the other masters in the directory";
        return Err(Exit::Usage(message.to_owned()));
    }
    Ok(())
}

pub(crate) async fn continue_alone(
    dir: &Path,
    consent: Consent,
    peers: &PeerClient,
) -> Result<(), Exit> {
    let survivor =
        Survivor::open(&locate(dir)?).map_err(|error| Exit::Failed(error.to_string()))?;
    let (term, index) = survivor.last_entry();
    let cluster = survivor.cluster();
    eprintln!("this master of cluster {cluster} has the log up to term {term}, entry {index}");
    let mut needs_consent = survivor.raises_feature_level();
    if needs_consent {
        eprintln!(
            "continuing raises the feature level to {}, which all servers must support",
            FeatureLevel::LOWEST
        );
    }
    for master in survivor.others() {
        needs_consent |= !is_empty(peers, master).await?;
    }
    match consent {
        Consent::DryRun => return Ok(()),
        Consent::Implicit if needs_consent => {
            return Err(Exit::Failed(
                "nothing was changed. If a majority of the masters can be started, do that instead: \
                 changes that this one lacks would be lost. Otherwise add --yes"
                    .to_owned(),
            ));
        }
        Consent::Implicit | Consent::Explicit => {}
    }
    let copy = survivor.continue_alone().await.map_err(|error| Exit::Failed(error.to_string()))?;
    eprintln!("it is now the only master; its previous files are in {}", copy.display());
    eprintln!(
        "start it with all volume servers, and the other masters after moving their master directories \
         aside; with `dulse server` that is DIR/master or the --master-dir, and DIR keeps the volumes"
    );
    Ok(())
}

/// Returns the `--master-dir` that the data directory `dir` has recorded, or else `dir` itself.
fn locate(dir: &Path) -> Result<PathBuf, Exit> {
    let Some(record) = MasterDirs::recorded_in(dir).map_err(failed)? else {
        return Ok(dir.to_owned());
    };
    let paths: Vec<&Path> = record.paths().collect();
    if let [only] = paths.as_slice() {
        return Ok(only.to_path_buf());
    }
    let paths: Vec<String> = paths.iter().map(|path| path.display().to_string()).collect();
    Err(Exit::Usage(format!(
        "the masters of {} are in {}: name one of those with --survivor",
        dir.display(),
        paths.join(", ")
    )))
}

/// Whether `master` reports that it has no state. False if it is unreachable. Fails if it has state
/// or returns an error.
async fn is_empty(peers: &PeerClient, master: &ServerAddress) -> Result<bool, Exit> {
    let why = match peers.fetch(&master.cluster(), routes::MASTERS, PROBE_LIMIT).await {
        Ok(Masters { masters }) if masters.is_empty() => {
            eprintln!("master {master} is empty");
            return Ok(true);
        }
        Err(PeerError::Unreachable { .. }) => {
            eprintln!("master {master} is unreachable, and would be given up");
            return Ok(false);
        }
        Ok(_) => "it has a state of its own. Stop it, and recover the master with the longest log"
            .to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Exit::Failed(format!("nothing was changed, because master {master} is running: {why}")))
}
