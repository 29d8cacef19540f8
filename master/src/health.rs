//! How the cluster is, in words: the first thing on the page.
//!
//! Pure. What is unavailable comes before what is at risk, and each sentence names the things
//! and what to do.

use std::{borrow::Cow, collections::BTreeMap};

use dulse_shared::{
    id::VolumeId,
    size::ByteSize,
    wire::{Condition, MasterReport, MasterRole},
};
use serde::Serialize;

use crate::{
    cluster_state::ClusterState,
    topology::Topology,
    volume_layout::{Layouts, Repairs, Standing},
};

/// A master that was not heard for so long is gone.
pub(crate) const MASTER_SILENCE_MS: u64 = 3_000;
/// Changes that a master may lack at any moment.
const MAX_BEHIND: u64 = 1_000;
/// Volume ids named in one sentence; the table lists all.
const MAX_NAMED: usize = 10;
/// Contradictions quoted in their finding; the status page lists the rest.
const MAX_CONTRADICTIONS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    Healthy,
    /// Everything can be read; something needs attention.
    AtRisk,
    /// Something cannot be read or written.
    Unavailable,
}

impl Verdict {
    /// For people.
    pub(crate) const fn words(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::AtRisk => "at risk",
            Self::Unavailable => "unavailable",
        }
    }

    /// What it means for those who use the cluster.
    pub(crate) const fn meaning(self) -> &'static str {
        match self {
            Self::Healthy => "All data is readable and fully replicated, and writes are accepted.",
            Self::AtRisk => "All data is readable, but the findings below need attention.",
            Self::Unavailable => "Some data cannot currently be read or written.",
        }
    }

    /// For style sheets.
    pub(crate) const fn class(self) -> &'static str {
        match self {
            Self::AtRisk => "at-risk",
            Self::Healthy | Self::Unavailable => self.words(),
        }
    }

    /// The colour that it has.
    pub(crate) const fn shade(self) -> &'static str {
        match self {
            Self::Healthy => "good",
            Self::AtRisk => "warn",
            Self::Unavailable => "bad",
        }
    }
}

/// The verdict and why.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Health {
    /// The gravest of the findings.
    pub(crate) verdict: Verdict,
    /// What was found, gravest first; empty when all is well.
    pub(crate) findings: Vec<Finding>,
}

/// One thing that is not as it should be.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Finding {
    /// How grave it is.
    pub(crate) verdict: Verdict,
    /// A stable word for programs.
    pub(crate) code: Cow<'static, str>,
    /// What and what to do.
    pub(crate) sentence: String,
}

/// Judges the whole picture.
pub(crate) fn judge(
    why_leaderless: Option<String>,
    masters: &[MasterReport],
    state: &ClusterState,
    topology: &Topology,
    layouts: &Layouts,
) -> Health {
    let mut findings = Vec::new();
    if let Some(sentence) = why_leaderless {
        findings.push(Finding::new(Verdict::Unavailable, "NO_LEADER", sentence));
    }
    if topology.alive().next().is_none() {
        let sentence = "no volume server is connected: start one with `dulse volume --dir DIR \
                        --master HOST:PORT`, using this master's address";
        findings.push(Finding::new(Verdict::Unavailable, "NO_VOLUME_SERVER", sentence));
    }
    findings.extend(by_standing(layouts));
    let is_read = |id| layouts.volumes.get(&id).is_some_and(|volume| !volume.holders.is_empty());
    findings.extend(crate::trouble::findings(topology, is_read));
    findings.extend(troubled_masters(masters));
    findings.extend(gone_servers(state, topology));
    findings.extend(nothing_writable(topology, layouts));
    if !layouts.contradictions.is_empty() {
        let first = layouts.contradictions.iter().take(MAX_CONTRADICTIONS);
        let first = first.map(ToString::to_string).collect::<Vec<_>>().join("; ");
        let sentence = format!(
            "{} volume reports conflict with the cluster state (full list at /ui): {first}",
            layouts.contradictions.len()
        );
        findings.push(Finding::new(Verdict::AtRisk, "CONTRADICTION", sentence));
    }
    Health { verdict: Verdict::Healthy, findings: Vec::new() }.with(findings)
}

impl Health {
    /// Adds findings, and updates the order and the verdict.
    pub(crate) fn with(mut self, findings: impl IntoIterator<Item = Finding>) -> Self {
        self.findings.extend(findings);
        self.findings.sort_by_key(|finding| std::cmp::Reverse(finding.verdict));
        self.verdict = self.findings.first().map_or(Verdict::Healthy, |finding| finding.verdict);
        self
    }
}

impl Finding {
    pub(crate) fn new(
        verdict: Verdict,
        code: impl Into<Cow<'static, str>>,
        sentence: impl Into<String>,
    ) -> Self {
        Self { verdict, code: code.into(), sentence: sentence.into() }
    }
}

fn by_standing(layouts: &Layouts) -> Vec<Finding> {
    let mut groups: BTreeMap<Standing, Vec<VolumeId>> = BTreeMap::new();
    for (id, volume) in &layouts.volumes {
        groups.entry(volume.standing).or_default().push(*id);
    }
    let finding = |(standing, ids): (Standing, Vec<VolumeId>)| {
        let (verdict, code) = gravity(standing)?;
        let repairs = match standing {
            Standing::MissingCopies => repairs_in_words(layouts.repairs),
            _ => String::new(),
        };
        let sentence = describe(ids, standing) + &repairs;
        Some(Finding::new(verdict, code, sentence))
    };
    groups.into_iter().filter_map(finding).collect()
}

fn describe(ids: Vec<VolumeId>, standing: Standing) -> String {
    match standing.sentence().strip_prefix("is ") {
        Some(rest) if ids.len() > 1 => format!("{} are {rest}", named(ids)),
        _ => format!("{} {}", named(ids), standing.sentence()),
    }
}

fn repairs_in_words(Repairs { copies, done_bytes, total_bytes }: Repairs) -> String {
    match copies {
        0 => String::new(),
        _ => format!(
            "; {copies} being copied, {} of {} done",
            ByteSize(done_bytes),
            ByteSize(total_bytes)
        ),
    }
}

/// Standings that are part of a volume's ordinary life are no findings.
pub(crate) const fn gravity(standing: Standing) -> Option<(Verdict, &'static str)> {
    match standing {
        Standing::Writable | Standing::Closed | Standing::Creating | Standing::Stopping => None,
        Standing::Behind => Some((Verdict::AtRisk, "VOLUME_BEHIND")),
        Standing::MissingCopies => Some((Verdict::AtRisk, "VOLUME_UNDER_REPLICATED")),
        Standing::OnServer(condition) => match condition {
            Condition::LowSpace | Condition::NoRoom => Some((Verdict::AtRisk, "LOW_SPACE")),
            Condition::Corrupt => Some((Verdict::AtRisk, "VOLUME_CORRUPT")),
            Condition::Damaged => Some((Verdict::AtRisk, "VOLUME_DAMAGED")),
            Condition::Failed => Some((Verdict::AtRisk, "VOLUME_FAILED")),
            _ => None,
        },
        Standing::Diverged => Some((Verdict::AtRisk, "VOLUME_DIVERGED")),
        Standing::OtherKind => Some((Verdict::Unavailable, "VOLUME_OTHER_KIND")),
        Standing::NotThere => Some((Verdict::Unavailable, "VOLUME_MISSING")),
        Standing::ServerGone => Some((Verdict::Unavailable, "VOLUME_UNAVAILABLE")),
    }
}

pub(crate) fn named(mut ids: Vec<VolumeId>) -> String {
    ids.sort_unstable();
    let listed: Vec<String> = ids.iter().take(MAX_NAMED).map(ToString::to_string).collect();
    let noun = if ids.len() == 1 { "volume" } else { "volumes" };
    match ids.len().checked_sub(MAX_NAMED) {
        Some(more) if more > 0 => format!("{noun} {} and {more} more", listed.join(", ")),
        _ => format!("{noun} {}", listed.join(", ")),
    }
}

/// Masters that the leader, which alone knows, has not heard lately.
fn troubled_masters(masters: &[MasterReport]) -> Vec<Finding> {
    let leads = |master: &MasterReport| master.is_this_one && master.role == MasterRole::Leader;
    if !masters.iter().any(leads) {
        return Vec::new();
    }
    let finding = |master: &MasterReport| {
        let MasterReport { address, heard_ms, entries_behind, .. } = master;
        if heard_ms.is_none_or(|ms| ms > MASTER_SILENCE_MS) {
            let sentence = format!(
                "master {address} is unreachable: restart it, or replace it with `dulse cluster \
                 masters add` followed by `remove {address}`; do not stop another master until \
                 then"
            );
            return Some(Finding::new(Verdict::AtRisk, "MASTER_GONE", sentence));
        }
        if master.role == MasterRole::Learner {
            let message = format!(
                "master {address} is joining and cannot vote yet: do not stop another master"
            );
            return Some(Finding::new(Verdict::AtRisk, "MASTER_JOINING", message));
        }
        let behind = entries_behind.filter(|behind| *behind > MAX_BEHIND)?;
        let sentence = format!(
            "master {address} is {behind} log entries behind the leader: do not stop another \
             master until it catches up"
        );
        Some(Finding::new(Verdict::AtRisk, "MASTER_BEHIND", sentence))
    };
    masters.iter().filter(|master| !master.is_this_one).filter_map(finding).collect()
}

fn gone_servers(state: &ClusterState, topology: &Topology) -> Vec<Finding> {
    let gone = topology.servers().filter(|server| {
        let is_gone = !server.is_alive && !server.url.is_empty() && !server.stopping;
        is_gone && !state.has_forgotten(server.id, server.incarnation)
    });
    let finding = |server: &crate::topology::VolumeServer| {
        let url = &server.url;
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
        Finding::new(Verdict::AtRisk, "SERVER_GONE", sentence)
    };
    gone.map(finding).collect()
}

/// Nothing to write to, and nothing to grow into.
fn nothing_writable(topology: &Topology, layouts: &Layouts) -> Option<Finding> {
    let capacity = &layouts.capacity;
    topology.alive().next()?;
    if capacity.free_slots > 0 || capacity.writable_volumes > 0 {
        return None;
    }
    let sentence = format!(
        "the cluster is full: none of the {} volumes is writable, and none of the {} volume slots \
         is free on a disk with enough space; add a volume server or free disk space",
        layouts.volumes.len(),
        capacity.max_volumes
    );
    Some(Finding::new(Verdict::Unavailable, "FULL", sentence))
}

#[cfg(test)]
mod tests {
    use dulse_shared::{clock::BootTime, wire::VolumeReport};

    use super::*;
    use crate::{
        cluster_state::Command,
        testing::{LIMIT, dir, heartbeat, plain_layout, report, server},
    };

    /// Volume 1 with so many bytes, on a server with so many slots.
    fn findings(size_bytes: u64, slots: u32) -> Vec<String> {
        let key = plain_layout();
        let mut state = ClusterState::default();
        state.apply(&Command::CreateVolumes {
            collection: key.collection,
            placement: key.placement,
            ttl: key.ttl,
            disk: key.disk,
            members: vec![vec![(server(1), dulse_shared::wire::Incarnation(1))]],
        });
        let mut topology = Topology::default();
        let mut heard = heartbeat(1, vec![VolumeReport { size_bytes, ..report(1) }]);
        heard.dirs = vec![dir(slots, 1)];
        topology.receive(heard, BootTime::default()).unwrap();
        let health = judge(None, &[], &state, &topology, &Layouts::build(&state, &topology, LIMIT));
        health.findings.into_iter().map(|finding| finding.sentence).collect()
    }

    #[test]
    fn a_cluster_in_which_nothing_is_writable_says_so_and_why() {
        assert!(findings(LIMIT - 1, 1).is_empty(), "the volume is");
        assert!(findings(LIMIT, 2).is_empty(), "another can be made");
        let full = "the cluster is full: none of the 1 volumes is writable, and none of the 1 \
                    volume slots is free on a disk with enough space; add a volume server or free \
                    disk space";
        assert_eq!(findings(LIMIT, 1), [full]);
    }

    #[test]
    fn a_finding_agrees_in_number_with_its_volumes() {
        let text =
            |n| describe((1..=n).filter_map(VolumeId::new).collect(), Standing::MissingCopies);
        assert!(text(1).starts_with("volume 1 is under-replicated: "));
        assert!(text(2).starts_with("volumes 1, 2 are under-replicated: "));
    }

    #[test]
    fn many_volumes_are_named_up_to_a_limit() {
        let ids = |n: u32| (1..=n).filter_map(VolumeId::new).collect();
        assert_eq!(named(ids(1)), "volume 1");
        assert_eq!(named(ids(3)), "volumes 1, 2, 3");
        assert_eq!(named(ids(12)), "volumes 1, 2, 3, 4, 5, 6, 7, 8, 9, 10 and 2 more");
    }
}
