//! Restores a key, a prefix or a bucket.

use std::sync::Arc;

use dulse_backup_directory::{Generation, GenerationInfo};
use dulse_backup_rounds::Kinship;
use dulse_backup_server::open_objects;
use dulse_process::Exit;
use dulse_s3::{Gateway, KeyFile};
use dulse_s3_gateway::import::from_backup::{
    KeyScope, ObjectTarget, Presence, RestoreReport, RestoreRequest, presence, restore_objects,
};
use dulse_shared::{net::tasks::Tasks, shell::shell_word};
use tokio::task::spawn_blocking;

use super::{
    args::RestoreDataArgs,
    report::Report,
    source::{Source, warn_unsearched},
};
use crate::admin::S3Data;

pub(super) async fn restore(
    args: &RestoreDataArgs,
    source: &Source,
    target: ObjectTarget,
    report: &Report,
) -> Result<(), Exit> {
    let backup =
        open(source.generation.clone(), args.key_file.read()?).await.map_err(Exit::Failed)?;
    let has_target = match presence(&backup, &target).await.map_err(Exit::Failed)? {
        Presence::Current => true,
        Presence::Deleted => args.to.is_some(),
        Presence::Absent => false,
    };
    if !has_target {
        return Err(Exit::Failed(explain_absence(source, &backup, &target).await));
    }
    let kinship = source.kinship(&args.data).await?;
    let is_foreign = kinship != Kinship::Own;
    if is_foreign {
        let cause = if kinship == Kinship::Unrelated {
            "the backup is of another cluster"
        } else {
            "this cluster was restored from an earlier generation"
        };
        report.note(format!("{cause}, so the backup's owners, ACLs and policies do not apply"));
    }
    let tasks = Tasks::new();
    let cluster = S3Data::connect_with(&args.data, args.key_file.read()?, Some(&tasks)).await?;
    let request = RestoreRequest {
        target,
        destination: args.to.clone(),
        owner: args.owner.clone(),
        overwrites: args.overwrite,
        is_dry_run: args.dry_run,
        is_foreign,
    };
    restore_objects(&backup, &cluster.gateway, &request, report).await.map_err(Exit::Failed)
}

async fn open(generation: Arc<Generation>, key_file: Option<KeyFile>) -> Result<Gateway, String> {
    let opened = spawn_blocking(move || open_objects(generation, key_file)).await;
    opened.map_err(|error| error.to_string())?.map_err(|problem| problem.message)
}

/// The command that copies all versions of a target in a generation into a new bucket.
pub(super) fn versions_command(source: &Source, target: &ObjectTarget, number: u64) -> String {
    format!(
        "`dulse restore {} --to NEW-BUCKET {}`",
        shell_word(&target.to_string()),
        source.flags(number)
    )
}

async fn explain_absence(source: &Source, backup: &Gateway, target: &ObjectTarget) -> String {
    let Search { current, deleted } = search(source, backup, target).await;
    let absence = match (current, deleted) {
        (None, Some(number)) => format!(
            "{target} is behind a delete marker in every generation that has it: {} returns its \
             versions, which `aws s3api list-object-versions` lists",
            versions_command(source, target, number)
        ),
        _ => source.lacks(&target.to_string(), current),
    };
    if let KeyScope::Key(key) = &target.scope {
        let prefix = ObjectTarget { scope: KeyScope::Prefix(format!("{key}/")), ..target.clone() };
        if presence(backup, &prefix).await == Ok(Presence::Current) {
            return format!("{absence}. For the keys below it, write {prefix}");
        }
    }
    absence
}

/// Where a target is that the selected generation has no current version of.
#[derive(Default)]
struct Search {
    /// The newest generation with a current version.
    current: Option<GenerationInfo>,
    /// The number of a generation that has it behind a delete marker.
    deleted: Option<u64>,
}

async fn search(source: &Source, selected: &Gateway, target: &ObjectTarget) -> Search {
    let mut found = Search::default();
    if presence(selected, target).await == Ok(Presence::Deleted) {
        found.deleted = Some(source.generation.number);
    }
    for generation in source.others() {
        let info = generation.info();
        match async { presence(&open(generation, None).await?, target).await }.await {
            Ok(Presence::Current) => return Search { current: Some(info), ..found },
            Ok(Presence::Deleted) => found.deleted = found.deleted.or(Some(info.number)),
            Ok(Presence::Absent) => {}
            Err(cause) => warn_unsearched(info, cause),
        }
    }
    found
}
