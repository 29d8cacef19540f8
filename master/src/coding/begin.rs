//! The first step of an encoding or a decoding, or the reason why it cannot begin.

use std::cmp::Reverse;

use dulse_shared::{
    id::ServerId,
    wire::{
        Coding, Condition, ErasureCode, Generation, GenerationId, Member, VolumeConfig,
        VolumeReport, VolumeState,
    },
};

use super::sites::Sites;
use crate::{
    cluster_state::{ClusterState, Recoding, TWO_REPLICAS},
    copy_rooms::CopyRooms,
    plan::{
        coding::{begin_decoding, begin_encoding},
        replication::Room,
    },
    topology::{Topology, VolumeServer},
};

/// What the row of a needle adds to a base.
const BYTES_PER_ROW: u64 = 24;

/// The cluster as of one moment.
#[derive(Clone, Copy)]
pub(super) struct Picture<'a> {
    pub(super) state: &'a ClusterState,
    pub(super) topology: &'a Topology,
}

impl Picture<'_> {
    /// Begins a new generation with this code, or with the automatic one.
    pub(super) fn encode(
        self,
        config: &VolumeConfig,
        code: Option<ErasureCode>,
    ) -> Result<Recoding, String> {
        check_kind(config)?;
        let report = self.check_members(config)?;
        let base_bytes = report.live_bytes + report.live_needles * BYTES_PER_ROW;
        let sites = Sites::of(self.state, self.topology, config);
        let (code, holders) = match code {
            Some(code) => (code, sites.place(code, base_bytes)?),
            None => sites.choose(base_bytes)?,
        };
        self.check_room_for_log(config, code, &sites)?;
        let encoder = self.encoder(config).ok_or("the volume has no replica")?;
        let generation = Generation { id: GenerationId::random(), code, encoder, holders };
        let coding = begin_encoding(config, generation).ok_or("the volume is being converted")?;
        Ok(self.recoding(config, Some(coding)))
    }

    /// Begins to turn the members into full replicas.
    pub(super) fn decode(self, config: &VolumeConfig, coding: &Coding) -> Result<Recoding, String> {
        let recoding = self.recoding(config, begin_decoding(coding));
        let staying =
            self.topology.reports_of(config).filter(|(at, _)| !recoding.dismissed.contains(&at.id));
        for (server, report) in staying {
            let needed = report.live_bytes.saturating_sub(report.size_bytes);
            if server.largest_room_bytes(&config.disk) < needed {
                return Err(format!(
                    "{} needs {needed} bytes of free space for a full replica",
                    server.url
                ));
            }
        }
        Ok(recoding)
    }

    /// The step to a coding state, without the members that it does not need.
    pub(super) fn recoding(self, config: &VolumeConfig, coding: Option<Coding>) -> Recoding {
        let next = VolumeConfig { coding: coding.clone().map(Box::new), ..config.clone() };
        // In any other state the members' logs may differ.
        let dismissed = match config.state {
            VolumeState::Writable if next.log_copies() < config.log_copies() => {
                self.surplus_members(&next)
            }
            _ => Vec::new(),
        };
        Recoding { id: config.id, epoch: config.epoch, coding, dismissed, stays_replicated: None }
    }

    /// The members beyond those that are needed. Those stay that the replication setting would choose, and among
    /// them those with the most free space.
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
                let stays = !self.state.is_leaving(config.id, server.id);
                (stays, is_new_rack == needs_rack, server.largest_room_bytes(&config.disk))
            });
            kept.extend(left.pop());
        }
        left.into_iter().map(|server| server.id).collect()
    }

    /// The report of one member, if all are there and take deletes.
    fn check_members(&self, config: &VolumeConfig) -> Result<&VolumeReport, String> {
        let reports: Vec<&VolumeReport> =
            self.topology.reports_of(config).map(|(_, report)| report).collect();
        let is_whole =
            config.state == VolumeState::Writable && reports.len() == config.members.len();
        let (true, Some(first)) = (is_whole, reports.first()) else {
            return Err("a replica is missing or being resynchronized: try again when `dulse status` is healthy".to_owned());
        };
        let is_lasting = |report: &&&VolumeReport| report.condition > Condition::Sealed;
        match reports.iter().find(is_lasting) {
            Some(report) => Err(format!("the volume {}", report.condition.sentence())),
            None => Ok(first),
        }
    }

    /// Without the replicas that its log needs, a coded volume would refuse deletes.
    fn check_room_for_log(
        self,
        config: &VolumeConfig,
        code: ErasureCode,
        sites: &Sites,
    ) -> Result<(), String> {
        let with_slot =
            sites.rooms.iter().filter(|room| room.free_slots > 0 || config.has_member(room.server));
        if with_slot.count() <= code.parity_shards() {
            return Err(format!(
                "code {code} needs a free volume slot on {} servers: raise --max-volumes",
                code.parity_shards() + 1
            ));
        }
        let doubled = VolumeConfig { placement: TWO_REPLICAS, ..config.clone() };
        let mut rooms = CopyRooms::new(self.state, self.topology, std::iter::empty());
        if config.placement.copies() == 1 && rooms.find(&doubled, None, |_| false) == Room::Nowhere
        {
            return Err("the volume needs a second replica first, and no server of its rack has space for one: \
                 see `dulse collection replication`".to_owned());
        }
        Ok(())
    }

    /// A member that stays, has no known corruption, and encodes the fewest other volumes.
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

/// Refuses the volumes that are never coded.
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
