//! Findings about volume servers and the space on their disks.

use std::collections::BTreeSet;

use dulse_master_raft::finding::{Finding, Verdict};
use dulse_shared::{
    capacity::Work,
    id::VolumeId,
    shell::ShellCommand,
    size::ByteSize,
    wire::{DirReport, FindingCode, bounded_sentence},
};

use super::Report;
use crate::{
    coding::ClusterView,
    placement::has_left,
    plan::new_volumes::listed,
    topology::{
        Topology, Unreachable, VolumeServer,
        contradiction::{Contradiction, Disagreement},
        full_address,
        replicas::find_replicas,
        usable_bytes,
    },
    volume_layout::Layouts,
};

/// The maximum number of conflicting volume reports that their finding quotes. The status page
/// lists the rest.
const MAX_CONTRADICTIONS: usize = 3;

/// Adds the findings about volume servers, except for the contradictions of `unconfirmed` volumes.
pub(super) fn examine(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    layouts: &Layouts,
    unconfirmed: &BTreeSet<VolumeId>,
) {
    let ClusterView { state, topology } = cluster_view;
    if topology.alive().next().is_none() {
        let sentence = "no volume server is connected, so no file can be read or stored: start one with \
                        `dulse volume --dir DIR --master HOST:PORT`, using this master's address";
        report.find(FindingCode::NoVolumeServer, sentence);
    }
    report.extend(topology.alive().filter_map(unreachable_finding));
    report.extend(flapping_finding(topology));
    // The files on other servers have a finding of their own.
    let is_unassigned = |found: &Contradiction| {
        found.what == Disagreement::NotAMember
            && state.volume(found.volume).is_some_and(|config| {
                find_replicas(state, topology, config).iter().any(|it| it.server.id == found.server)
            })
    };
    let confirmed = layouts.contradictions.iter().filter(|it| !unconfirmed.contains(&it.volume));
    let contradictions: Vec<_> = confirmed.filter(|it| !is_unassigned(it)).cloned().collect();
    if !contradictions.is_empty() {
        report.add(contradiction_finding(cluster_view, &contradictions));
    }
}

fn flapping_finding(topology: &Topology) -> Option<Finding> {
    let names: Vec<String> = topology.flapping.iter().map(|id| topology.name_of(*id)).collect();
    (!names.is_empty()).then(|| {
        let sentence = format!(
            "{} joined and left again and again, so repairs go to other servers: remove the cause that \
             the log gives, or stop the server",
            listed(names)
        );
        Finding::new(FindingCode::ServerFlapping, sentence)
    })
}

fn contradiction_finding(cluster_view: ClusterView<'_>, all: &[Contradiction]) -> Finding {
    let ClusterView { state, topology } = cluster_view;
    let first = all.iter().take(MAX_CONTRADICTIONS);
    let first = first.map(ToString::to_string).collect::<Vec<_>>().join("; ");
    let sentence = format!(
        "{} volume reports conflict with the cluster state (full list at /ui): {first}",
        all.len()
    );
    let recovery = all.iter().any(|found| found.what == Disagreement::UnknownVolume).then(|| {
        // Include servers that are down, which may have such volumes too. The recovery then names
        // them, and can be repeated.
        let servers =
            topology.servers().filter(|it| !it.url.is_empty() && !has_left(state, topology, it));
        let addresses: BTreeSet<_> =
            servers.map(|it| full_address(&it.url, &it.cluster_url)).collect();
        let list = Vec::from_iter(addresses).join(",");
        ShellCommand::new("dulse cluster recover").option("--from", list)
    });
    Finding::new(FindingCode::Contradiction, sentence).with_commands(recovery)
}

/// The finding for a server that the masters cannot connect to. `dulse cluster wait` looks for
/// the server's address among the words of the message.
fn unreachable_finding(server: &VolumeServer) -> Option<Finding> {
    let Unreachable { reason, is_cluster_port } = server.unreachable.as_ref()?;
    let sentence = format!(
        "volume server {} sends heartbeats, but cannot be reached ({}), so requests to it may \
         fail: correct its --ip or --advertise, or open its ports to the masters{}",
        server.url,
        bounded_sentence(reason),
        if *is_cluster_port { "" } else { "; if only S3 is used, give all servers --s3-only" }
    );
    Some(Finding::new(FindingCode::ServerUnreachable, sentence))
}

/// Adds the findings about low disk space. A full disk is only a notice while other servers take
/// the uploads, and becomes a risk once its reserve is used up too.
pub(super) fn examine_space(
    report: &mut Report,
    topology: &Topology,
    layouts: &Layouts,
    takes_uploads: bool,
) {
    let servers_with = |is_meant: &dyn Fn(&DirReport) -> bool| {
        // A failed directory, one of unknown size and one at its quota have findings of their own.
        let is_measured = |dir: &&DirReport| dir.trouble.is_none() && dir.total_bytes > 0;
        let has_one = |dirs: &[DirReport]| dirs.iter().filter(is_measured).any(is_meant);
        let urls: Vec<String> = topology
            .alive()
            .filter(|server| has_one(&server.dirs))
            .filter(|server| {
                !server.warnings.iter().any(|it| it.code == FindingCode::QuotaReached.as_str())
            })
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
        report.add(if takes_uploads {
            let sentence = format!("{fact}, so uploads go to the other servers");
            Finding::new(FindingCode::LowSpace, sentence).at_most(Verdict::Healthy)
        } else {
            let mut warnings = topology.alive().flat_map(|server| &server.warnings);
            let has_snapshots = warnings.any(|it| it.code == FindingCode::SpaceRetained.as_str());
            let remedy = if has_snapshots { "remove snapshots" } else { "delete files" };
            let sentence = format!("{fact}: {remedy}, or add a volume server");
            Finding::new(FindingCode::LowSpace, sentence)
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
