//! Plans the first step of encoding or decoding a volume, or explains why it cannot begin.

use std::cmp::Reverse;

use dulse_master_raft::cluster_state::{ClusterState, Recoding, TWO_REPLICAS};
use dulse_shared::{
    capacity::Work,
    id::ServerId,
    wire::{
        Coding, CodingStage, Condition, ErasureCode, Generation, GenerationId, Member,
        VolumeConfig, VolumeReport, VolumeState,
    },
};

use super::{
    cluster_view::ClusterView,
    sites::{ShardSites, base_bytes},
    stalled_decoding::StalledDecoding,
};
use crate::{
    placement::TargetFinder,
    plan::coding::{begin_decoding, begin_encoding},
    topology::{VolumeServer, host_of},
};

/// An upper bound on the bytes that a needle takes in a stub, including its index entry and a later
/// tombstone.
const STUB_BYTES_PER_NEEDLE: u64 = 128;

impl ClusterView<'_> {
    /// Plans the start of a new shard generation with `code`, or with an automatically chosen code
    /// if it is `None`. The error says why encoding cannot begin.
    pub(crate) fn encode(
        self,
        config: &VolumeConfig,
        code: Option<ErasureCode>,
    ) -> Result<Recoding, String> {
        check_kind(config)?;
        let report = self.check_members(config)?;
        let base_bytes = base_bytes(report.live_bytes, report.live_needles);
        let sites = ShardSites::of(self.state, self.topology, config);
        let (code, holders) = match code {
            Some(code) => (code, sites.place(code, base_bytes)?),
            None => sites.choose(base_bytes)?,
        };
        self.check_space_for_log(config, report, code, &sites)?;
        let encoder = self.encoder(config).ok_or("the volume has no replica")?;
        let generation = Generation { id: GenerationId::random(), code, encoder, holders };
        let coding = begin_encoding(config, generation).ok_or("the volume is being converted")?;
        Ok(self.recoding(config, Some(coding)))
    }

    /// Plans the start of decoding, which turns the volume's stubs back into full replicas.
    pub(crate) fn decode(self, config: &VolumeConfig, coding: &Coding) -> Result<Recoding, String> {
        let recoding = self.recoding(config, begin_decoding(coding));
        let mut staying =
            self.topology.reports_of(config).filter(|(at, _)| !recoding.dismissed.contains(&at.id));
        if let Some(stalled) =
            staying.find_map(|(member, report)| StalledDecoding::on(member, report, config))
        {
            return Err(stalled.to_string());
        }
        Ok(recoding)
    }

    /// Plans the conversion to a narrower code, or back to replicas, for a volume that has more
    /// shards than there are failure domains.
    pub(super) fn narrow(
        self,
        config: &VolumeConfig,
        coding: &Coding,
        sites: &ShardSites,
    ) -> Result<Recoding, String> {
        let can_encode =
            config.state == VolumeState::Writable && coding.stage == CodingStage::Coded;
        match sites.widest_code() {
            Some(_) if can_encode => self.encode(config, None),
            _ => self.decode(config, coding),
        }
    }

    /// Builds the change that sets the volume's coding state to `coding`, and dismisses the members
    /// that it then no longer needs.
    pub(crate) fn recoding(self, config: &VolumeConfig, coding: Option<Coding>) -> Recoding {
        let next = VolumeConfig { coding: coding.clone().map(Box::new), ..config.clone() };
        // Unless the volume is writable, the members' logs may differ, so none is dismissed.
        let dismissed = match config.state {
            VolumeState::Writable if next.log_copies() < config.log_copies() => {
                self.surplus_members(&next)
            }
            _ => Vec::new(),
        };
        Recoding { id: config.id, epoch: config.epoch, coding, dismissed, stays_replicated: None }
    }

    /// The members that the volume no longer needs. Members that fit the replication setting are
    /// kept first, and then those with the most free space.
    fn surplus_members(self, config: &VolumeConfig) -> Vec<ServerId> {
        let mut left: Vec<&VolumeServer> =
            self.topology.reports_of(config).map(|(server, _)| server).collect();
        if left.len() < config.members.len() {
            return Vec::new();
        }
        let mut kept: Vec<&VolumeServer> = Vec::new();
        while kept.len() < config.log_copies() && !left.is_empty() {
            let needs_rack = kept.len() <= config.placement.other_racks().into();
            left.sort_by_key(|server| {
                let is_new_rack = kept.iter().all(|other| other.rack != server.rack);
                let is_new_machine =
                    kept.iter().all(|other| host_of(&other.url) != host_of(&server.url));
                let stays = !self.state.is_leaving(config.id, server.id);
                (
                    stays,
                    is_new_rack == needs_rack,
                    is_new_machine,
                    server.usable_bytes(&config.disk, Work::Placement),
                )
            });
            kept.extend(left.pop());
        }
        left.into_iter().map(|server| server.id).collect()
    }

    /// Checks that all members are present and accept deletes, and returns one member's report.
    fn check_members(&self, config: &VolumeConfig) -> Result<&VolumeReport, String> {
        let reports: Vec<&VolumeReport> =
            self.topology.reports_of(config).map(|(_, report)| report).collect();
        let has_all_replicas =
            config.state == VolumeState::Writable && reports.len() == config.members.len();
        let (true, Some(first)) = (has_all_replicas, reports.first()) else {
            return Err("a replica is missing or being resynchronized: try again when `dulse status` is healthy".to_owned());
        };
        let is_lasting = |report: &&&VolumeReport| report.condition > Condition::Sealed;
        match reports.iter().find(is_lasting) {
            Some(report) => Err(format!("the volume {}", report.condition.sentence())),
            None => Ok(first),
        }
    }

    /// Checks that there is space for the stubs that a coded volume needs. Without them it would
    /// refuse deletes.
    fn check_space_for_log(
        self,
        config: &VolumeConfig,
        report: &VolumeReport,
        code: ErasureCode,
        sites: &ShardSites,
    ) -> Result<(), String> {
        let stub_bytes = report.live_needles * STUB_BYTES_PER_NEEDLE;
        let with_space =
            sites.capacities.iter().filter(|capacity| capacity.reclaim_bytes > stub_bytes);
        if with_space.count() <= code.parity_shards() {
            return Err(format!(
                "code {code} needs space for a stub on {} servers: free disk space or add a volume server",
                code.parity_shards() + 1
            ));
        }
        let doubled = VolumeConfig { placement: TWO_REPLICAS, ..config.clone() };
        let mut finder = TargetFinder::new(self.state, self.topology, std::iter::empty());
        if config.placement.copies() == 1 && !finder.has_target(&doubled) {
            return Err("the volume needs a second replica first, and no server of its rack has space for one: \
                 see `dulse collection replication`".to_owned());
        }
        Ok(())
    }

    /// Chooses the member that encodes the volume. Prefers one without known corruption, then one
    /// that is not leaving, then the least busy.
    fn encoder(self, config: &VolumeConfig) -> Option<Member> {
        let rank = |member: &&Member| {
            let report = self.topology.live_report(member.server, config.id);
            let is_sound = report.is_some_and(|(_, report)| !report.has_bad_needles);
            let busy = pending_generations(self.state)
                .filter(|other| other.encoder.server == member.server);
            (is_sound, !self.state.is_leaving(config.id, member.server), Reverse(busy.count()))
        };
        config.members.iter().max_by_key(rank).copied()
    }
}

fn pending_generations(state: &ClusterState) -> impl Iterator<Item = &Generation> {
    state.configs().filter_map(|config| config.coding.as_deref()?.pending())
}

/// Fails for volumes that are never erasure-coded: those with a TTL, and those replicated across
/// data centers.
pub(super) fn check_kind(config: &VolumeConfig) -> Result<(), String> {
    if !config.ttl.is_none() {
        return Err(
            "volumes with a TTL are not erasure-coded, because they expire whole".to_owned()
        );
    }
    if config.placement.other_data_centers() > 0 {
        return Err(
            "volumes that are replicated across data centers are not erasure-coded, because \
                    every read would cross them"
                .to_owned(),
        );
    }
    Ok(())
}
