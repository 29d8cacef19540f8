//! The findings about corrupt needles. Only a file that no replica has intact may be given up, so
//! those have a finding of their own.

use std::collections::BTreeSet;

use dulse_master_raft::finding::{Finding, named};
use dulse_shared::{
    id::{NeedleKey, VolumeId},
    shell::ShellCommand,
    terminal::prose,
    wire::{Condition, FindingCode, VolumeConfig, VolumeReport},
};

use crate::{
    coding::ClusterView,
    placement::is_forgotten,
    plan::new_volumes::listed,
    topology::{
        Topology, VolumeServer,
        corruption::{all_replicas, has_unlisted_needles, lost_keys, named_files, reports},
    },
};

/// Some volumes, and the disks on which they are corrupt.
#[derive(Default)]
struct Affected {
    volumes: BTreeSet<VolumeId>,
    disks: BTreeSet<String>,
}

impl Affected {
    fn add(&mut self, id: VolumeId, server: &VolumeServer) {
        self.volumes.insert(id);
        self.disks.insert(disk_name(server, id));
    }

    fn describe(self) -> String {
        let volumes = named(Vec::from_iter(self.volumes));
        format!("{volumes} on {}", listed(Vec::from_iter(self.disks)))
    }
}

/// The files that have no intact copy.
#[derive(Default)]
struct Losses {
    affected: Affected,
    files: Vec<(VolumeId, NeedleKey)>,
    may_be_more: bool,
    /// The disks from which the files were moved after they became corrupt.
    former_disks: BTreeSet<String>,
}

pub(super) fn is_corrupt(report: &VolumeReport) -> bool {
    report.has_bad_needles || report.condition == Condition::Corrupt
}

/// Returns the findings about `ids`, each of which has a member with corrupt needles.
pub(super) fn findings(cluster_view: ClusterView<'_>, ids: &[VolumeId]) -> Vec<Finding> {
    let ClusterView { state, topology } = cluster_view;
    let mut repairable = Affected::default();
    let mut losses = Losses::default();
    let mut awaiting_donors = Affected::default();
    for config in ids.iter().filter_map(|id| state.volume(*id)) {
        let donors = stopped_donors(cluster_view, config);
        if !donors.is_empty() {
            awaiting_donors.volumes.insert(config.id);
            awaiting_donors.disks.extend(donors);
            continue;
        }
        let lost = lost_keys(topology, config);
        let is_only = all_replicas(topology, config).is_some_and(|all| all.len() == 1);
        for (server, _) in topology.reports_of(config).filter(|(_, report)| is_corrupt(report)) {
            let replica = server.corrupt.get(&config.id);
            // An unreadable replica is not repaired, and has its own finding.
            if !is_only
                && !server.unreadable.contains(&config.id)
                && replica.is_none_or(|replica| replica.keys.len() > lost.len())
            {
                repairable.add(config.id, server);
            }
            if is_only || !lost.is_empty() {
                losses.affected.add(config.id, server);
                losses.may_be_more |= replica.is_none();
            }
        }
        if !lost.is_empty() {
            losses.add_files(topology, config, &lost);
        }
    }
    let findings = [losses.finding(), donor_finding(awaiting_donors), repair_finding(repairable)];
    findings.into_iter().flatten().collect()
}

/// The stopped former members that may have a needle intact which every member lacks.
fn stopped_donors(cluster_view: ClusterView<'_>, config: &VolumeConfig) -> Vec<String> {
    let ClusterView { state, topology } = cluster_view;
    let lacking = lost_keys(topology, config);
    let may_help = |server: &&VolumeServer| {
        !server.is_alive
            && server.volumes.contains_key(&config.id)
            && !server.verification.released.contains(&config.id)
            && !is_forgotten(state, topology, server.id)
            && lacking.iter().any(|key| !reports(server, config.id, *key))
    };
    topology.servers().filter(may_help).map(|server| server.url.clone()).collect()
}

fn donor_finding(Affected { volumes, disks: servers }: Affected) -> Option<Finding> {
    let forget = ShellCommand::new("dulse cluster forget").arg(servers.first()?);
    let sentence = format!(
        "files of {} are corrupt, and an old replica on {} may have intact copies: keep the files, and \
         start that server. If it is permanently lost, run `{forget}`",
        named(Vec::from_iter(volumes)),
        listed(Vec::from_iter(servers))
    );
    Some(Finding::new(FindingCode::VolumeCorrupt, sentence))
}

impl Losses {
    fn add_files(&mut self, topology: &Topology, config: &VolumeConfig, keys: &[NeedleKey]) {
        self.files.extend(keys.iter().map(|key| (config.id, *key)));
        self.may_be_more |= has_unlisted_needles(topology, config);
        let replicas = all_replicas(topology, config).into_iter().flatten();
        let former = replicas.filter(|server| !config.has_member(server.id));
        self.former_disks.extend(former.map(|server| disk_name(server, config.id)));
    }

    fn finding(self) -> Option<Finding> {
        if self.affected.volumes.is_empty() {
            return None;
        }
        let mut sentence =
            format!("files of {} are corrupt, and have no intact copy", self.affected.describe());
        if !self.files.is_empty() {
            sentence += &format!(" ({})", named_files(&self.files, self.may_be_more));
        }
        sentence += ": list them with `dulse volume scrub`, or S3 objects with `dulse s3 check`, \
                     then restore them from a backup, upload them again or delete them";
        if !self.former_disks.is_empty() {
            sentence += &format!(
                "; they were copied from {}, so keep that disk, which ddrescue may still read",
                listed(Vec::from_iter(self.former_disks))
            );
        }
        Some(Finding::new(FindingCode::VolumeCorrupt, sentence))
    }
}

fn repair_finding(affected: Affected) -> Option<Finding> {
    if affected.volumes.is_empty() {
        return None;
    }
    let sentence = format!(
        "files of {} are corrupt, and another replica may have intact copies: keep the files, \
         which are repaired from it automatically; `dulse volume scrub` lists them, and tries again",
        affected.describe()
    );
    Some(Finding::new(FindingCode::VolumeCorrupt, sentence))
}

/// Names a replica's server, and its data directory if the server reports that.
fn disk_name(server: &VolumeServer, id: VolumeId) -> String {
    match server.corrupt.get(&id) {
        Some(replica) => format!("{} ({})", server.url, prose(&replica.dir)),
        None => server.url.clone(),
    }
}
