//! Restores a key, a prefix or a bucket.

use std::sync::Arc;

use dulse_backup_directory::{Generation, GenerationInfo};
use dulse_backup_server::open_objects;
use dulse_process::Exit;
use dulse_s3::{Gateway, KeyFile};
use dulse_s3_gateway::import::from_backup::{
    KeyScope, ObjectTarget, RestoreReport, RestoreRequest, backup_has, restore_objects,
};
use dulse_shared::net::tasks::Tasks;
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
    if !backup_has(&backup, &target).await.map_err(Exit::Failed)? {
        return Err(Exit::Failed(explain_absence(source, &backup, &target).await));
    }
    let is_foreign = !source.is_of_cluster(&args.data).await?;
    if is_foreign {
        let text =
            "the backup is of another cluster, so its owners, ACLs and policies do not apply";
        report.note(text.to_owned());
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

async fn explain_absence(source: &Source, backup: &Gateway, target: &ObjectTarget) -> String {
    if let KeyScope::Key(key) = &target.scope {
        let prefix = ObjectTarget { scope: KeyScope::Prefix(format!("{key}/")), ..target.clone() };
        if backup_has(backup, &prefix).await == Ok(true) {
            let absence = source.lacks(&target.to_string(), newest_with(source, target).await);
            return format!("{absence}. For the keys below it, write {prefix}");
        }
    }
    source.lacks(&target.to_string(), newest_with(source, target).await)
}

async fn newest_with(source: &Source, target: &ObjectTarget) -> Option<GenerationInfo> {
    for generation in source.others() {
        let info = generation.info();
        let has_target = async { backup_has(&open(generation, None).await?, target).await };
        match has_target.await {
            Ok(true) => return Some(info),
            Ok(false) => {}
            Err(cause) => warn_unsearched(info, cause),
        }
    }
    None
}
