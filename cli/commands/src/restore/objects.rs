//! Restores a key, a prefix or a bucket.

use std::sync::Arc;

use dulse_backup::{
    directory::{Generation, GenerationInfo},
    rounds::Kinship,
    server::open_objects,
};
use dulse_cli_roles::admin::S3Data;
use dulse_s3::{Gateway, KeyFile};
use dulse_s3_gateway::import::from_backup::{
    KeyScope, ObjectTarget, Presence, RestoreReport, RestoreRequest, presence, restore_objects,
};
use dulse_shared::{net::tasks::Tasks, process::Exit, shell::ShellCommand};
use tokio::task::spawn_blocking;

use super::{
    args::RestoreDataArgs,
    report::Report,
    source::{Source, warn_unsearched},
};

const CLUSTER_FLAGS: [&str; 9] = [
    "--config",
    "--master",
    "--cluster-secret-file",
    "--tls-ca-file",
    "--catalog-url",
    "--catalog-url-file",
    "--s3-key-file",
    "--jwt-signing-key-file",
    "--jwt-read-signing-key-file",
];

pub(super) async fn restore(
    args: &RestoreDataArgs,
    source: &Source,
    target: ObjectTarget,
    report: &Report,
) -> Result<(), Exit> {
    let backup =
        open(source.generation.clone(), args.key_file.read()?).await.map_err(Exit::Failed)?;
    let found = presence(&backup, &target).await.map_err(Exit::Failed)?;
    let has_target = match found {
        Presence::Current => true,
        // Without --at, an earlier generation may have what the user wants.
        Presence::Deleted => args.to.is_some() && args.at.is_some(),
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
    restore_objects(&backup, &cluster.gateway, &request, report).await.map_err(Exit::Failed)?;
    if found == Presence::Deleted {
        let target = &request.target;
        if report.omissions().noncurrent_versions > 0 {
            let advice = explain_absence(source, &backup, target).await;
            return Err(Exit::Failed(format!(
                "an existing bucket takes no old versions. {advice}"
            )));
        }
        report.note(format!("{target} is behind a delete marker: read its versions by their ids"));
    }
    Ok(())
}

async fn open(generation: Arc<Generation>, key_file: Option<KeyFile>) -> Result<Gateway, String> {
    let opened = spawn_blocking(move || open_objects(generation, key_file)).await;
    opened.map_err(|error| error.to_string())?.map_err(|problem| problem.message)
}

/// The command that copies all versions of a target in a generation into a new bucket.
pub(super) fn versions_command(
    source: &Source,
    target: &ObjectTarget,
    number: u64,
) -> ShellCommand {
    let restore = ShellCommand::new("dulse restore").arg(target.argument()).flag("--to NEW-BUCKET");
    let typed = std::env::args_os().map(|arg| arg.to_string_lossy().into_owned());
    with_cluster_flags(source.select(restore, number), typed)
}

/// Repeats the typed flags that select the cluster and its keys. Without them, a pasted command
/// could reach another cluster.
fn with_cluster_flags(
    mut command: ShellCommand,
    mut args: impl Iterator<Item = String>,
) -> ShellCommand {
    while let Some(arg) = args.next() {
        let (name, value) =
            arg.split_once('=').map_or((&*arg, None), |(name, it)| (name, Some(it)));
        if let Some(name) = CLUSTER_FLAGS.into_iter().find(|flag| *flag == name) {
            let value = value.map(str::to_owned).or_else(|| args.next()).unwrap_or_default();
            // The URL may contain a password.
            command = command.option(name, if name == "--catalog-url" { "URL" } else { &value });
        }
    }
    command
}

async fn explain_absence(source: &Source, backup: &Gateway, target: &ObjectTarget) -> String {
    let Search { current, deleted } = search(source, backup, target).await;
    let absence = match (current, deleted) {
        (None, Some(number)) => format!(
            "{target} is behind a delete marker in every generation that has it: `{}` returns its \
             versions, which `aws s3api list-object-versions` lists",
            versions_command(source, target, number)
        ),
        _ => source.lacks(&target.to_string(), current),
    };
    if let KeyScope::Key(key) = &target.scope {
        let prefix = ObjectTarget { scope: KeyScope::Prefix(format!("{key}/")), ..target.clone() };
        if presence(backup, &prefix).await == Ok(Presence::Current) {
            let prefix = ShellCommand::only_arg(prefix.argument());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggested_command_reaches_the_same_cluster_and_shows_no_password() {
        let typed = "dulse restore s3://b --master a:1 --overwrite --s3-key-file=/keys --at 2 \
                     --catalog-url postgres://user:password@host";
        let command =
            with_cluster_flags(ShellCommand::new("dulse"), typed.split(' ').map(str::to_owned));
        assert_eq!(command, "dulse --master a:1 --s3-key-file /keys --catalog-url URL");
    }
}
