//! `dulse volume vacuum`: compacts volumes, and prints the reclaimed space.

use std::time::Duration;

use dulse_client::{admin::volume_work::WorkProgress, error::ClientError, files::client::Client};
use dulse_shared::{
    eprintln,
    id::VolumeId,
    net::routes,
    plural::counted,
    size::ByteSize,
    terminal::escaped,
    wire::{VacuumOutcome, VolumeVacuum, undelete::DiskSpace},
};
use futures_util::future::join_all;

use super::{Outcome, work::report};

const SPACE_LIMIT: Duration = Duration::from_secs(5);

/// Compacts a volume, or all with enough garbage, and prints a line for each.
pub async fn vacuum(
    client: &Client,
    volume: Option<VolumeId>,
    garbage_threshold: Option<f64>,
    json: bool,
) -> Result<Outcome, ClientError> {
    let vacuum = client.start_vacuum(volume, garbage_threshold).await?;
    let outcome = report(&vacuum, json, went_well, render).await?;
    let saved_bytes = if json { 0 } else { saved_bytes(client).await };
    if saved_bytes > 0 {
        eprintln!(
            "the trash keeps {} of deleted files for `dulse undelete`: `df` counts them as used, and \
             uploads take their space when they need it",
            ByteSize(saved_bytes)
        );
    }
    Ok(outcome)
}

/// The size of the saved files on the servers that respond.
async fn saved_bytes(client: &Client) -> u64 {
    let servers = client.health().await.map(|health| health.servers).unwrap_or_default();
    let alive = servers.iter().filter(|server| server.is_alive());
    let asked = alive
        .map(|server| client.peers().fetch(&server.cluster_url, routes::DISK_SPACE, SPACE_LIMIT));
    let disks = join_all(asked).await.into_iter().flatten().flatten();
    disks.flat_map(|disk| disk.saved_files).map(|(_, bytes)| bytes).sum()
}

fn went_well(vacuum: &VolumeVacuum) -> bool {
    vacuum.last.as_ref().is_none_or(|last| last.error.is_none())
}

fn render(done: &WorkProgress<VolumeVacuum>) -> String {
    let mut lines = Vec::new();
    let mut compacted = 0_u64;
    let mut reclaimed = 0_u64;
    for server in &done.servers {
        for VolumeVacuum { job, last } in &server.volumes {
            let Some(last) = last else { continue };
            let place = format!("volume {} on {}", job.volume, server.server);
            lines.push(format!("{place}: {}", escaped(in_words(last))));
            if last.error.is_none() {
                compacted += 1;
                reclaimed += last.before_bytes.saturating_sub(last.after_bytes);
            }
        }
    }
    let volumes = counted(compacted, "volume");
    lines.push(format!("{volumes} compacted, {} reclaimed", ByteSize(reclaimed)));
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
