//! The leader's monitoring of its followers: which ones lag, have a damaged catalog, fail to
//! receive a catalog, or have a full, stalled or failed disk. Each condition is a health finding,
//! and is logged when it begins. Without a leader every master monitors the others, because such
//! disks may be the reason.
//!
//! A leader whose own catalog is damaged, or whose own disk is blocked, steps down if it finds a
//! successor.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use dulse_shared::{
    clock::{BootTime, Clock},
    disk::parent,
    net::{
        address::ServerAddress,
        peer::{PeerClient, PeerError},
        route::Get,
    },
    wire::{FindingCode, bounded_sentence, pending_copies::stall_limit},
};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::{
    members::{joining, naming},
    node::Raft,
    recovery::{damaged_files, stray},
    transport::rpc,
    type_config::NodeId,
};
use crate::finding::{Finding, Verdict};

const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// The number of monitoring rounds after which a follower that still lacks an entry counts as
/// lagging.
const STALL_ROUNDS: usize = 3;
/// The timeout of a request for another master's report, which it answers from memory.
const REPORT_LIMIT: Duration = Duration::from_secs(2);
/// The time within which the followers must commit a test entry for a leader with a stalled disk to
/// step down. Slower followers would lead no better.
const SUCCESSOR_LIMIT: Duration = Duration::from_secs(1);

/// What a master reports about its catalog and its disk.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(super) struct MasterHealthReport {
    pub(super) damage: Option<String>,
    pub(super) transfer_failure: Option<String>,
    #[serde(default)]
    pub(super) is_disk_full: bool,
    /// A message that names the master's disk, if the disk has stalled.
    #[serde(default)]
    pub(super) disk_stall: Option<String>,
    /// A message that names the master's disk, if the disk has failed. Releases up to 0.4.0 ignore it,
    /// and take a write that waits for such a disk for one that waits for space.
    #[serde(default)]
    pub(super) disk_failure: Option<String>,
    /// A message that names the master's disk, if its database was damaged there.
    #[serde(default)]
    pub(super) disk_wear: Option<String>,
    /// The bytes of catalogs that the master has received.
    #[serde(default)]
    pub(super) received_bytes: Option<u64>,
}

/// The results of the latest monitoring rounds.
#[derive(Default)]
pub(super) struct Observations {
    reports: Vec<(NodeId, MasterHealthReport)>,
    /// The end of the leader's log in each round, oldest first.
    log_ends: VecDeque<u64>,
    /// How far each lagging follower has come, and since when.
    positions: BTreeMap<NodeId, (Position, BootTime)>,
}

/// A follower's last log entry, and the bytes of catalogs that it has received.
type Position = (Option<u64>, u64);

impl Observations {
    /// Records the positions of the followers that lag.
    fn note_positions(&mut self, lagging: impl Iterator<Item = (NodeId, Position)>, now: BootTime) {
        let with_time = |(node, position)| match self.positions.get(&node) {
            Some(known) if known.0 == position => (node, *known),
            _ => (node, (position, now)),
        };
        self.positions = lagging.map(with_time).collect();
    }

    fn has_stalled(&self, node: NodeId, now: BootTime) -> bool {
        let position = self.positions.get(&node);
        position.is_some_and(|((_, bytes), since)| now.since(*since) >= stall_limit(*bytes))
    }
}

pub(super) async fn run(raft: &Raft) {
    let mut logged = Vec::new();
    loop {
        observe(raft).await;
        step_down_if_damaged(raft).await;
        let findings = follower_findings(raft);
        for finding in findings.iter().filter(|finding| !logged.contains(*finding)) {
            tracing::warn!("{}", finding.sentence);
        }
        logged = findings;
        // Wake with the process's other timers, but leave the followers time between two rounds.
        let until_tick = Clock::System.until_tick(ROUND_PAUSE);
        let is_too_soon = until_tick < ROUND_PAUSE * 3 / 4;
        sleep(if is_too_soon { until_tick + ROUND_PAUSE } else { until_tick }).await;
    }
}

async fn observe(raft: &Raft) {
    // Ask even unreachable masters: one with a full disk refuses the leader's heartbeats, and so
    // only appears unreachable.
    let follows = raft.status.leader().is_some_and(|leader| leader != raft.status.id);
    let reports = reports(raft, |_| !follows).await;
    let log_end = raft.status.log_bounds().last;
    let mut observations = raft.observations.lock();
    let lagging = reports.iter().filter_map(|(node, report)| {
        let replicated = raft.status.replicated(*node);
        (replicated < Some(log_end)).then_some((*node, (replicated, report.received_bytes?)))
    });
    observations.note_positions(lagging, Clock::System.boot());
    observations.reports = reports;
    observations.log_ends.push_back(log_end);
    if observations.log_ends.len() > STALL_ROUNDS {
        observations.log_ends.pop_front();
    }
}

/// Fetches the reports of the other members that `is_asked` selects, and omits those that do not
/// respond.
async fn reports(
    raft: &Raft,
    is_asked: impl Fn(NodeId) -> bool,
) -> Vec<(NodeId, MasterHealthReport)> {
    let selected = raft.status.others().into_iter().filter(|(node, _)| is_asked(*node));
    let asked = selected.map(|(node, address)| async move {
        Some((node, ask(&raft.peers.client, node, &address).await.ok()?))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

pub(super) const CATALOG_REPORT: Get<MasterHealthReport, rpc::TargetQuery> =
    Get::new("/raft/catalog-report");

/// Fetches another master's report on its catalog and disk.
pub(super) async fn ask(
    client: &PeerClient,
    node: NodeId,
    address: &ServerAddress,
) -> Result<MasterHealthReport, PeerError> {
    let route = CATALOG_REPORT.with(&rpc::TargetQuery { node: Some(node) });
    client.fetch(&address.cluster(), route, REPORT_LIMIT).await
}

/// Transfers leadership to a healthy follower if this master's catalog is damaged. If there is
/// none, this master keeps leading, to serve the fid API.
pub(super) async fn step_down_if_damaged(raft: &Raft) {
    if raft.catalog.damage().is_none() {
        return;
    }
    for (node, report) in reports(raft, |node| raft.status.was_heard(node)).await {
        let is_current = raft.status.replicated(node) >= Some(raft.catalog.applied());
        if report.damage.is_none() && is_current && raft.members.hand_over(Some(node)).await {
            tracing::warn!("transferred leadership because this master's catalog is damaged");
            return;
        }
    }
}

/// Monitors this master's disk, and gives up leadership if the disk is blocked while a quorum of
/// the other masters can write.
pub(super) async fn watch_own_disk(raft: &Raft) {
    let disk = raft.disk_progress();
    let changed = Notify::new();
    let resign = async {
        loop {
            changed.notified().await;
            while disk.is_stalled() {
                let should_resign = || raft.status.is_blocked() && raft.status.is_elected();
                if should_resign() && others_commit(raft).await && should_resign() {
                    tracing::warn!("giving up leadership because this master's disk has stalled");
                    // If the transfer fails, this master's silence leads to an election.
                    raft.members.hand_over(None).await;
                }
                sleep(ROUND_PAUSE).await;
            }
        }
    };
    let watch = raft.storage.full_disk.watch(|| changed.notify_one());
    tokio::join!(watch, resign, damaged_files::watch(raft));
}

/// Whether the other masters commit a test entry in time, although this master cannot store it.
/// Their own reports are not enough: shared storage blocks all masters at once, and an idle master
/// notices that late.
async fn others_commit(raft: &Raft) -> bool {
    let began = Instant::now();
    raft.core.write_blank().await.is_ok() && began.elapsed() < SUCCESSOR_LIMIT
}

impl Raft {
    pub fn masters_with_full_disks(&self) -> Vec<String> {
        let troubled = stalled_masters(self).into_iter().chain(failed_masters(self));
        troubled.map(|(master, _)| master.to_string()).chain(full_masters(self)).collect()
    }

    /// Returns the health findings about this master's catalog, the number of voters and, on the
    /// leader, the followers.
    pub fn findings(&self) -> Vec<Finding> {
        let verdict = if self.status.is_elected() { Verdict::Unavailable } else { Verdict::AtRisk };
        let own =
            self.catalog.damage().map(|reason| damaged(verdict, &self.status.address, &reason));
        // Without a leader, a full disk is reported as the reason for that instead.
        let full = self.status.leader().and_then(|_| full_disks(self));
        let full = full.map(|message| Finding::new(FindingCode::MasterDiskFull, message));
        if let Some(stray) = self.status.stray.get() {
            // A stray's other findings would ask for changes to the real cluster.
            return vec![stray.clone()];
        }
        let about = |code| {
            move |(master, message)| Finding::new(code, format!("on master {master}, {message}"))
        };
        let stalled = stalled_masters(self).into_iter().map(about(FindingCode::DiskStalled));
        let failed = failed_masters(self).into_iter().map(about(FindingCode::DiskFailed));
        let worn = disk_messages(self, damaged_files::warning(self), |report| &report.disk_wear);
        let worn = worn.into_iter().map(about(FindingCode::DiskWorn));
        let all = own.into_iter().chain(full).chain(stalled).chain(joining::finding(self));
        all.chain(failed)
            .chain(worn)
            .chain(stray::findings(self))
            .chain(naming::finding(self))
            .chain(follower_findings(self))
            .collect()
    }
}

/// The masters whose disks are known to have stalled, each with its own message.
fn stalled_masters(raft: &Raft) -> Vec<(ServerAddress, String)> {
    disk_messages(raft, raft.disk_stall(), |report| &report.disk_stall)
}

/// The masters whose disks are known to have failed, each with its own message.
fn failed_masters(raft: &Raft) -> Vec<(ServerAddress, String)> {
    disk_messages(raft, describe_disk_failure(raft), |report| &report.disk_failure)
}

/// A message that names this master's disk if the disk has failed, and `None` otherwise.
pub(super) fn describe_disk_failure(raft: &Raft) -> Option<String> {
    let why = raft.disk_failure()?;
    Some(format!(
        "disk {} has failed ({why}), so the master cannot vote or store changes: stop it, and \
         repair or replace the disk",
        parent(&raft.path).display()
    ))
}

/// This master's `own` message and those in the other masters' reports, each with its master.
fn disk_messages(
    raft: &Raft,
    own: Option<String>,
    message_of: fn(&MasterHealthReport) -> &Option<String>,
) -> Vec<(ServerAddress, String)> {
    let status = &raft.status;
    let observations = raft.observations.lock();
    let others = observations.reports.iter().filter_map(|(node, report)| {
        let message = bounded_sentence(message_of(report).as_ref()?);
        Some((status.address_of(*node)?, message))
    });
    let own = own.map(|message| (status.address.clone(), message));
    own.into_iter().chain(others).collect()
}

/// The addresses of the masters that are known to wait for disk space.
fn full_masters(raft: &Raft) -> Vec<String> {
    let status = &raft.status;
    let observations = raft.observations.lock();
    let others = observations
        .reports
        .iter()
        .filter(|(_, report)| report.is_disk_full && report.disk_failure.is_none());
    let others = others.filter_map(|(node, _)| status.address_of(*node));
    let is_full = status.full_disk.is_full() && raft.disk_failure().is_none();
    let own = is_full.then(|| status.address.clone());
    own.into_iter().chain(others).map(|at| at.to_string()).collect()
}

/// Returns a message about the masters whose disks are full, or else about one whose disk has failed.
pub(super) fn unwritable_disks(raft: &Raft) -> Option<String> {
    full_disks(raft).or_else(|| {
        let (master, message) = failed_masters(raft).into_iter().next()?;
        Some(format!("on master {master}, {message}"))
    })
}

/// Returns a message that names the masters with full disks and the remedy, or `None` if there are
/// none.
fn full_disks(raft: &Raft) -> Option<String> {
    let full = full_masters(raft);
    (!full.is_empty()).then(|| {
        format!(
            "the disk is full on master {}, which cannot vote or store changes: free space there, \
             and it resumes without a restart",
            full.join(" and on master ")
        )
    })
}

fn follower_findings(raft: &Raft) -> Vec<Finding> {
    let status = &raft.status;
    let observations = raft.observations.lock();
    let overdue = observations.log_ends.front().copied();
    let mut findings = Vec::new();
    for (node, address) in status.others().into_iter().filter(|(node, _)| status.was_heard(*node)) {
        let report = observations.reports.iter().find(|(id, _)| *id == node);
        if let Some((_, report)) = report {
            findings
                .extend(report.damage.iter().map(|why| damaged(Verdict::AtRisk, &address, why)));
            findings.extend(report.transfer_failure.iter().map(|failure| {
                let message = format!("master {address} cannot resynchronize: {failure}");
                Finding::new(FindingCode::CatalogTransferFailed, message)
            }));
        }
        let is_explained = report.is_some_and(|(_, report)| {
            report.disk_stall.is_some() || report.disk_failure.is_some()
        });
        if status.replicated(node) < overdue && !is_explained {
            let in_progress = !observations.has_stalled(node, Clock::System.boot());
            let message = format!(
                "master {address} has not caught up with the Raft log{}: do not stop another master \
                 until it has, and check its log if this persists",
                if in_progress { "" } else { ", and has not advanced for minutes" }
            );
            findings
                .push(Finding { in_progress, ..Finding::new(FindingCode::MasterLagging, message) });
        }
    }
    findings
}

fn damaged(verdict: Verdict, master: &ServerAddress, reason: &str) -> Finding {
    let message = format!(
        "the S3 catalog of master {master} is damaged ({reason}): it is repaired from another master \
         if one is healthy, otherwise run `dulse s3 rebuild`"
    );
    Finding::new(FindingCode::CatalogDamaged, message).at_most(verdict)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lagging_follower_stalls_unless_it_receives_entries_or_a_catalog() {
        let node = NodeId::random();
        let at = |secs| BootTime::default().plus(Duration::from_secs(secs));
        let mut observations = Observations::default();
        for (secs, position) in [(0, (None, 0)), (100, (None, 9)), (200, (Some(1), 9))] {
            observations.note_positions([(node, position)].into_iter(), at(secs));
            assert!(!observations.has_stalled(node, at(secs + 100)));
        }
        observations.note_positions([(node, (Some(1), 9))].into_iter(), at(300));
        assert!(observations.has_stalled(node, at(320)));
    }
}
