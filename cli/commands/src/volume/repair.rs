//! `dulse volume repair`: compares a volume's replicas, or chooses the one to continue with.

use std::fmt::Write;

use clap::Args;
use dulse_cli_roles::flags::AdminArgs;
use dulse_client::admin::copies_work::Comparison;
use dulse_shared::{
    id::VolumeId,
    process::{Exit, failed},
    shell::ShellCommand,
    wire::{ChangeCluster, ChangeCopies, Condition},
};

use crate::{
    output::{add_table, say},
    replica_changes::{change_cluster, change_copies},
    runtime::succeed_if,
};

/// Compare the replicas of a volume, or choose the authoritative one.
///
/// Missing replicas are replaced automatically. Use this command when replicas have diverged, or when
/// `dulse status` names a replica that is stale, unassigned, set aside or partly destroyed.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse volume repair 3\n  \
    dulse volume repair 3 --from 10.0.0.2:8080\n  \
    dulse volume repair 3 --from 10.0.0.2:8080 --may-lose\n  \
    dulse volume repair 3 --discard 10.0.0.2:8080/3.1798650000000 --may-lose")]
pub struct RepairArgs {
    /// The volume's id, which is the part of a fid before the comma.
    #[arg(value_name = "ID")]
    volume: VolumeId,
    /// The replica to continue with, as `dulse status` names it. The others are rebuilt from it.
    #[arg(long, value_name = "HOST:PORT", group = "replica")]
    from: Option<String>,
    /// Move a replica that is not in service to the trash.
    #[arg(long, value_name = "HOST:PORT", group = "replica")]
    discard: Option<String>,
    /// Accept the loss of the writes that the remaining replica lacks.
    #[arg(long, requires = "replica")]
    may_lose: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl RepairArgs {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let Self { volume, from, discard, may_lose, admin } = self;
        let client = admin.connect()?;
        if let Some(replica) = discard {
            let change = ChangeCluster::DiscardReplica { volume, replica, may_lose };
            return change_cluster(&client, &change).await;
        }
        if let Some(server) = from {
            return change_copies(&client, &ChangeCopies::GoOnWith { volume, server, may_lose })
                .await;
        }
        let found = client.compare_copies(volume).await.map_err(failed)?;
        say::report(render(volume, &found).trim())?;
        let is_sound = found.copies.iter().all(|(_, condition, _)| condition.takes_deletes());
        succeed_if(is_sound && found.different.is_empty() && !found.copies.is_empty())
    }
}

fn render(volume: VolumeId, found: &Comparison) -> String {
    let row = |(url, condition, needles): &(String, Condition, u64)| {
        [url.clone(), condition.word().replace('_', " "), needles.to_string()]
    };
    let mut text = String::new();
    add_table(&mut text, ["REPLICA", "STATE", "NEEDLES"], found.copies.iter().map(row).collect());
    for (key, sizes) in &found.different {
        let copies = found.copies.iter().zip(sizes).map(|((url, ..), size)| match size {
            Some(size) => format!("{size} bytes on {url}"),
            None => format!("missing on {url}"),
        });
        // Writing into a String cannot fail.
        let _ = writeln!(text, "{volume},{key}…: {}", copies.collect::<Vec<_>>().join(", "));
    }
    let last = match (found.copies.len(), found.different.len()) {
        (0, _) => format!("no volume server has a replica of volume {volume}"),
        (_, 0) => "all replicas have the same needle keys and sizes".to_owned(),
        (_, listed) => {
            let count = found.more + listed as u64;
            let differ = if count == 1 { "needle differs" } else { "needles differ" };
            format!(
                "{count} {differ}; to keep one replica and rebuild the others, run: {}",
                ShellCommand::new("dulse volume repair")
                    .arg(volume.to_string())
                    .flag("--from HOST:PORT")
            )
        }
    };
    text + &last
}
