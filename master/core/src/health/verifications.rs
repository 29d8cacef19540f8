//! The findings about volumes that are verified before a former replica is given up.

use dulse_master_raft::finding::{Finding, Verdict, named};
use dulse_shared::wire::{FindingCode, VolumeConfig, verification::VerificationProgress};

use super::Report;
use crate::{
    coding::ClusterView,
    plan::new_volumes::listed,
    volume_layout::{Layouts, former_replicas::verification},
};

/// Adds a notice for the verifications that advance, and a finding for those that do not. One that has
/// ended with corrupt needles has the finding about those.
pub(super) fn examine(report: &mut Report, cluster_view: ClusterView<'_>, layouts: &Layouts) {
    let ClusterView { state, topology } = cluster_view;
    let with_progress = |progress| -> Vec<&VolumeConfig> {
        let configs = layouts.to_verify.keys().filter_map(|id| state.volume(*id));
        configs.filter(|config| verification(topology, config) == Some(progress)).collect()
    };
    let fact = |configs: &[&VolumeConfig]| {
        let first_members = configs.iter().filter_map(|config| config.members.first());
        let mut servers: Vec<_> = first_members.map(|it| topology.name_of(it.server)).collect();
        servers.sort_unstable();
        servers.dedup();
        let volumes = named(configs.iter().map(|config| config.id).collect());
        format!(
            "an old replica of {volumes} is kept until the one on {} is verified",
            listed(servers)
        )
    };
    let running = with_progress(VerificationProgress::Running);
    if !running.is_empty() {
        let sentence = format!("{}: keep both servers running", fact(&running));
        let finding = Finding::new(FindingCode::VolumeVerifying, sentence);
        report.add(Finding { verdict: Verdict::Healthy, in_progress: true, ..finding });
    }
    let stalled = with_progress(VerificationProgress::Stalled);
    if !stalled.is_empty() {
        let sentence = format!(
            "{}, and that keeps failing or does not advance: check that server's log and its disk, and \
             keep the old replica's disk",
            fact(&stalled)
        );
        report.find(FindingCode::VolumeVerifying, sentence);
    }
}
