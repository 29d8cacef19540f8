//! Restores files under their fids, one after the other, because files can share chunks.

use dulse_backup::{
    rounds::{Kinship, require_inventory},
    server::{BackupFiles, FidRestore, NotRestored, Restored},
};
use dulse_cli_roles::routing::remote;
use dulse_s3_gateway::import::from_backup::Outcome;
use dulse_shared::{id::Fid, net::tasks::Tasks, process::Exit};

use super::{args::RestoreDataArgs, report::Report, source::Source};

pub(super) async fn restore(
    args: &RestoreDataArgs,
    source: &Source,
    fids: &[Fid],
    report: &Report,
) -> Result<(), Exit> {
    let tasks = Tasks::new();
    let restore = connect(args, source, &tasks).await?;
    let mut lacking = Vec::new();
    for (done, &fid) in fids.iter().enumerate() {
        report.set_progress(format!("{done} of {} fids", fids.len()));
        if restore.files.has(fid).await == Ok(false) {
            lacking.push(fid);
            continue;
        }
        let outcome = match restore.restore(fid).await {
            Ok(Restored::Unchanged) => Outcome::Unchanged,
            Ok(Restored::Written { has_replaced: true }) => Outcome::Replaced,
            Ok(Restored::Written { has_replaced: false }) => Outcome::Restored,
            Err(NotRestored::Differs(_)) => Outcome::Differs,
            Err(NotRestored::Corrupt(needle)) => Outcome::Failed(format!(
                "needle {needle} is corrupt, and may be newer than the backup's: pass --overwrite \
                 to replace it"
            )),
            Err(NotRestored::Failed(cause)) => Outcome::Failed(cause),
        };
        report.file(fid, outcome);
    }
    report_lacking(source, lacking, report).await;
    Ok(())
}

async fn connect(
    args: &RestoreDataArgs,
    source: &Source,
    tasks: &Tasks,
) -> Result<FidRestore, Exit> {
    if source.kinship(&args.data).await? == Kinship::Unrelated {
        let text = "the backup belongs to another cluster, in which the same fids name other files: \
                    download them from `dulse backup serve`";
        return Err(Exit::Failed(text.to_owned()));
    }
    let cluster = &args.data.admin.cluster;
    let client = cluster.connect()?;
    require_inventory(&client).await?;
    let volumes = remote::cluster(client, cluster.masters(), Some(tasks)).await?.volumes;
    let generation = source.generation.clone();
    let mut restore = FidRestore::new(generation, volumes, args.overwrite);
    restore.is_dry_run = args.dry_run;
    Ok(restore)
}

/// Reports the fids that the generation lacks, each with the newest generation that has it.
async fn report_lacking(source: &Source, mut lacking: Vec<Fid>, report: &Report) {
    if lacking.is_empty() {
        return;
    }
    let fail = |fid, newest| report.file(fid, Outcome::Failed(source.lacks("this fid", newest)));
    for generation in source.others() {
        let info = generation.info();
        let files = BackupFiles::of(generation);
        for fid in std::mem::take(&mut lacking) {
            if files.has(fid).await == Ok(true) {
                fail(fid, Some(info));
            } else {
                lacking.push(fid);
            }
        }
        if lacking.is_empty() {
            break;
        }
    }
    for fid in lacking {
        fail(fid, None);
    }
}
