//! Findings about volume servers and the space on their disks.

use dulse_shared::{
    capacity::Work,
    size::ByteSize,
    wire::{DirReport, FindingCode},
};

use super::Report;
use crate::{
    coding::ClusterView,
    finding::{Finding, Verdict},
    plan::new_volumes::listed,
    topology::{Topology, usable_bytes},
    volume_layout::Layouts,
};

/// Contradictions quoted in their finding; the status page lists the rest.
const MAX_CONTRADICTIONS: usize = 3;

pub(super) fn examine(report: &mut Report, cluster_view: ClusterView<'_>, layouts: &Layouts) {
    let ClusterView { state, topology } = cluster_view;
    if topology.alive().next().is_none() {
        let sentence = "no volume server is connected: start one with `dulse volume --dir DIR \
                        --master HOST:PORT`, using this master's address";
        report.find(FindingCode::NoVolumeServer, sentence);
    }
    let gone = topology.servers().filter(|server| {
        let is_gone = !server.is_alive && !server.url.is_empty() && !server.stopping;
        is_gone && !state.has_forgotten(server.id, server.incarnation)
    });
    for url in gone.map(|server| &server.url) {
        let sentence = match topology.alive().any(|other| other.url == *url) {
            true => format!(
                "a new volume server has replaced the one at {url}: remove the old one with \
                 `dulse cluster forget {url}`"
            ),
            false => format!(
                "volume server {url} is unreachable: restart it, or run `dulse cluster forget \
                 {url}` if it is permanently lost"
            ),
        };
        report.find(FindingCode::ServerGone, sentence);
    }
    if !layouts.contradictions.is_empty() {
        let first = layouts.contradictions.iter().take(MAX_CONTRADICTIONS);
        let first = first.map(ToString::to_string).collect::<Vec<_>>().join("; ");
        let sentence = format!(
            "{} volume reports conflict with the cluster state (full list at /ui): {first}",
            layouts.contradictions.len()
        );
        report.find(FindingCode::Contradiction, sentence);
    }
}

/// A full disk is ordinary while others take the uploads. It is a risk once its reserve is gone too.
pub(super) fn examine_space(
    report: &mut Report,
    topology: &Topology,
    layouts: &Layouts,
    takes_uploads: bool,
) {
    let servers_with = |is_meant: &dyn Fn(&DirReport) -> bool| {
        let has_one =
            |dirs: &[DirReport]| dirs.iter().any(|dir| dir.trouble.is_none() && is_meant(dir));
        let urls: Vec<String> = topology
            .alive()
            .filter(|server| has_one(&server.dirs))
            .map(|server| server.url.clone())
            .collect();
        (!urls.is_empty()).then(|| listed(urls))
    };
    if let Some(urls) = servers_with(&|dir| dir.is_low && usable_bytes(dir, Work::Reclaim) == 0) {
        let sentence = format!(
            "the reserve is used up on {urls}, so deleted files cannot be vacuumed there: remove other \
             programs' files from that disk, or drain the server"
        );
        report.find(FindingCode::LowSpace, sentence);
    } else if let Some(urls) = servers_with(&|dir| dir.is_low) {
        let fact = format!("free space is down to --min-free-space on {urls}");
        report.add(match takes_uploads {
            true => {
                let sentence = format!("{fact}, so uploads go to the other servers");
                Finding::new(FindingCode::LowSpace, sentence).at_most(Verdict::Healthy)
            }
            false => {
                let sentence = format!("{fact}: delete files, or add a volume server");
                Finding::new(FindingCode::LowSpace, sentence)
            }
        });
    }

    let limit_bytes = layouts.volume_size_limit_bytes;
    let is_too_small = |dir: &DirReport| {
        let when_full = Work::Repair.must_leave(dir.min_free_bytes);
        Work::Reclaim.usable_bytes(when_full, dir.min_free_bytes) < limit_bytes
    };
    if let Some(urls) = servers_with(&is_too_small) {
        let sentence = format!(
            "once a disk of {urls} is full, its reserve may be too small to vacuum a volume of {}: raise \
             --min-free-space there to {}, or lower --volume-size-limit",
            ByteSize(limit_bytes),
            ByteSize(limit_bytes.saturating_mul(2)),
        );
        report.find(FindingCode::ReserveTooSmall, sentence);
    }
}
