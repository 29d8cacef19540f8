//! `dulse volume vacuum`: compacts volumes, and prints the reclaimed space.

use std::time::Duration;

use clap::Args;
use dulse_cli_roles::flags::{AdminArgs, OutputArgs, parse_duration, parse_ratio};
use dulse_client::{
    admin::{trash::trash_notice, volume_work::WorkProgress},
    files::client::Client,
};
use dulse_shared::{
    eprintln,
    id::VolumeId,
    process::{Exit, failed},
    size::ByteSize,
    terminal::escaped,
    wire::{VacuumOutcome, VolumeVacuum},
};

use super::{erase::erase, work::report};

/// Compact volumes to reclaim the space of deleted and overwritten needles.
///
/// Recently deleted files move to the trash, where `dulse undelete` finds them.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse volume vacuum\n  \
    dulse volume vacuum --volume 3 --garbage-threshold 0\n  \
    dulse volume vacuum --erase")]
pub struct VacuumArgs {
    /// Volume to vacuum [default: all].
    #[arg(long, value_name = "ID")]
    volume: Option<VolumeId>,
    /// Skip volumes at or below this garbage ratio [default: each server's own threshold].
    #[arg(long, value_name = "RATIO", value_parser = parse_ratio)]
    garbage_threshold: Option<f64>,
    /// Erase deleted files for good: vacuum all garbage, and empty the trash. Exit code 1 if any may
    /// remain. Backups keep theirs.
    // A file's chunks are in other volumes than its fid.
    #[arg(long, conflicts_with_all = ["garbage_threshold", "volume"])]
    erase: bool,
    /// Also erase the deleted volumes and torn tails in the trash, and old chunks whose manifests may be in a
    /// volume that is gone.
    #[arg(long, requires = "erase")]
    yes: bool,
    /// How long an upload must have stored no chunk before an erase deletes its chunks [default: 2d].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "erase")]
    older_than: Option<Duration>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

impl VacuumArgs {
    /// Compacts a volume, or all with enough garbage, and prints a line for each.
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let client = self.admin.connect()?;
        let json = self.output.json;
        if self.erase {
            return erase(&client, self.yes, self.older_than, json).await;
        }
        let vacuum =
            client.start_vacuum(self.volume, self.garbage_threshold).await.map_err(failed)?;
        let outcome = report(&vacuum, json, went_well, render).await;
        if !matches!(outcome, Ok(()) | Err(Exit::Reported)) {
            return outcome;
        }
        if !json
            && let Some(notice) = trash_notice(client.peers(), &live_servers(&client).await).await
        {
            eprintln!("{notice}");
        }
        outcome
    }
}

/// The cluster addresses of the running volume servers.
async fn live_servers(client: &Client) -> Vec<String> {
    let servers = client.health().await.map(|health| health.servers).unwrap_or_default();
    servers
        .into_iter()
        .filter(|server| server.is_alive())
        .map(|server| server.cluster_url)
        .collect()
}

fn went_well(vacuum: &VolumeVacuum) -> bool {
    vacuum.last.as_ref().is_none_or(|last| last.error.is_none())
}

fn render(done: &WorkProgress<VolumeVacuum>) -> String {
    let mut lines = Vec::new();
    for server in &done.servers {
        for VolumeVacuum { job, last } in &server.volumes {
            let Some(last) = last else { continue };
            let place = format!("volume {} on {}", job.volume, server.server);
            lines.push(format!("{place}: {}", escaped(in_words(last))));
        }
    }
    lines.push(VolumeVacuum::summary(done.servers.iter().flat_map(|server| &server.volumes)));
    lines.join("\n")
}

fn in_words(last: &VacuumOutcome) -> String {
    let VacuumOutcome { before_bytes, after_bytes, expired, error, .. } = last;
    if let Some(error) = error {
        return format!("vacuum failed, volume unchanged: {error}");
    }
    let before = ByteSize(*before_bytes);
    let after = ByteSize(*after_bytes);
    match expired {
        0 => format!("{before} to {after}"),
        expired => format!("{before} to {after}, {expired} expired needles deleted"),
    }
}

#[cfg(test)]
mod tests {
    use dulse_client::admin::volume_work::WorkingServer;
    use dulse_shared::{
        id::Collection,
        wire::{JobPhase, VolumeJob},
    };

    use super::*;

    fn vacuum(volume: u32, expired: u64, error: Option<&str>) -> VolumeVacuum {
        VolumeVacuum {
            job: VolumeJob {
                volume: VolumeId::new(volume).unwrap(),
                collection: Collection::default(),
                phase: JobPhase::Idle,
                done_bytes: 0,
                total_bytes: 0,
                completed: 1,
            },
            last: Some(VacuumOutcome {
                ended_at_secs: 9,
                before_bytes: 4096,
                after_bytes: 1024,
                expired,
                error: error.map(str::to_owned),
            }),
        }
    }

    #[test]
    fn each_volume_has_a_line_and_only_compacted_ones_are_totalled() {
        let volumes = vec![vacuum(1, 0, None), vacuum(2, 5, None), vacuum(3, 0, Some("why"))];
        assert!(went_well(&volumes[0]) && !went_well(&volumes[2]));
        let servers = vec![WorkingServer { server: "a:8080".to_owned(), volumes }];
        let done = WorkProgress { done_bytes: 0, total_bytes: 0, is_complete: true, servers };
        let text = render(&done);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines,
            [
                "volume 1 on a:8080: 4 KB to 1 KB",
                "volume 2 on a:8080: 4 KB to 1 KB, 5 expired needles deleted",
                "volume 3 on a:8080: vacuum failed, volume unchanged: why",
                "2 volumes compacted, 6 KB reclaimed",
            ]
        );
    }
}
