//! What must hold in a simulated cluster. The truth is read from the simulated servers, never from the leader.

use std::collections::BTreeMap;

use dulse_master_raft::{
    cluster_state::{Command, Recoding, desired::DesiredChange},
    finding::{Finding, Verdict},
};
use dulse_shared::{
    capacity::Work,
    id::{ServerId, VolumeId},
    shell::ShellCommand,
    wire::{ChangeCoding, CodingStage, FeatureLevel, VolumeConfig},
};

use super::{
    jobs::shard_bytes,
    server::{RESERVE_BYTES, SimServer, VOLUME_BYTES},
    world::World,
};
use crate::{
    coding::conversion::plan, convergence::served_layouts, placement::MIN_VOLUME_SPACE_BYTES,
};

/// The maximum number of remedies tried for one finding: the upgrade, and a server for each shard
/// of a volume.
const MAX_REMEDIES: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Oracle {
    /// Acknowledged data survives the reported tolerance, and no job is planned beyond its limit.
    Safety,
    /// Without faults, deletes succeed, garbage is reclaimed, and added capacity restores uploads.
    Liveness,
    /// The verdict matches attempted requests, and a printed remedy clears its finding.
    Status,
    /// A converged cluster moves nothing, even after an upgrade.
    Stability,
}

#[derive(Debug)]
pub(super) struct Violation {
    pub(super) oracle: Oracle,
    pub(super) detail: String,
}

pub(super) type Checked<T = ()> = Result<T, Violation>;

impl Oracle {
    pub(super) fn violated<T>(self, detail: String) -> Checked<T> {
        Err(Violation { oracle: self, detail })
    }

    fn require(self, holds: bool, detail: impl FnOnce() -> String) -> Checked {
        if holds { Ok(()) } else { self.violated(detail()) }
    }
}

/// Checks everything that must hold once faults have stopped and the cluster has converged.
pub(super) fn check_converged(world: &mut World) -> Checked {
    world.converge()?;
    world.retire_drained();
    world.converge()?;
    nothing_is_lost(world)?;
    the_verdict_is_true(world)?;
    the_tolerance_is_true(world)?;
    deleting_frees_space(world)?;
    spare_capacity_is_used(world)?;
    trash_blocks_nothing(world)?;
    the_flags_are_met(world)
}

/// Checks that the shards of a new shard generation fit on the servers planned for them.
pub(super) fn shards_fit(world: &World, recoding: &Recoding) -> Checked {
    let was_pending = |config: &VolumeConfig| {
        config.coding.as_deref().and_then(|coding| coding.pending()).is_some()
    };
    let Some(generation) = recoding.coding.as_ref().and_then(|coding| coding.pending()) else {
        return Ok(());
    };
    if world.config(recoding.id).is_none_or(|config| was_pending(&config)) {
        return Ok(());
    }
    let bytes = shard_bytes(
        world.acknowledged.get(&recoding.id).map_or(0, |needles| needles.len()),
        generation,
    );
    let mut holders = generation.holders.iter().map(|holder| &world.fleet[*holder]);
    let full = holders.find(|holder| {
        holder.is_up && !holder.can_take(holder.work_for_shard(recoding.id, Work::Placement), bytes)
    });
    Oracle::Safety.require(full.is_none(), || {
        format!("a shard of volume {} does not fit on {:?}", recoding.id, full.map(SimServer::url))
    })
}

fn nothing_is_lost(world: &World) -> Checked {
    for (volume, _) in world.acknowledged.iter().filter(|(_, needles)| !needles.is_empty()) {
        let is_readable =
            world.config(*volume).is_some_and(|config| world.is_readable(&config, &[]));
        Oracle::Safety
            .require(is_readable, || format!("acknowledged needles of volume {volume} are lost"))?;
    }
    Ok(())
}

/// Checks that every volume survives every combination of as many losses as the cluster reports to
/// tolerate.
pub(super) fn the_tolerance_is_true(world: &World) -> Checked {
    let tolerance = world.assess().tolerance;
    let by_server: fn(&SimServer) -> u128 = |server| server.id.as_u128();
    for (tolerated, domain_of) in
        [(tolerance.servers, by_server), (tolerance.machines, |server| server.machine.into())]
    {
        for config in world.configs() {
            let mut domains: BTreeMap<u128, Vec<ServerId>> = BTreeMap::new();
            let holders =
                world.fleet.servers.iter().filter(|server| {
                    config.has_member(server.id) || config.has_shard_on(server.id)
                });
            holders
                .for_each(|server| domains.entry(domain_of(server)).or_default().push(server.id));
            let count = tolerated.unwrap_or(0).min(domains.len());
            for chosen in
                (1..1_u32 << domains.len()).filter(|chosen| chosen.count_ones() as usize == count)
            {
                let lost = domains.values().enumerate().filter(|(at, _)| chosen >> at & 1 == 1);
                let lost: Vec<ServerId> = lost.flat_map(|(_, servers)| servers.clone()).collect();
                Oracle::Safety.require(world.is_readable(&config, &lost), || {
                    format!(
                        "{tolerance:?} is reported, but volume {} is lost with {lost:?}",
                        config.id
                    )
                })?;
            }
        }
    }
    Ok(())
}

/// Checks that the verdict is "unavailable" exactly if an upload or a read fails, and "healthy"
/// only if nothing is wrong.
pub(super) fn the_verdict_is_true(world: &mut World) -> Checked {
    world.observe();
    let health = world.assess().health;
    let configs = world.configs();
    let takes_uploads =
        served_layouts(world.cluster()).iter().all(|layout| world.could_upload(&layout.key));
    let is_readable = configs.iter().all(|config| world.is_readable(config, &[]));
    Oracle::Status.require(
        (health.verdict == Verdict::Unavailable) != (takes_uploads && is_readable),
        || format!("uploads work: {takes_uploads}, reads work: {is_readable}, but {health:?}"),
    )?;
    let is_amiss = |config: &&VolumeConfig| {
        let active = config.coding.as_deref().and_then(|coding| coding.active());
        let lacks_shards = active.is_some_and(|active| {
            world.fleet.count_shards(config.id, active, |server| server.is_up)
                < active.code.total_shards()
        });
        !world.takes_deletes(config) || config.members.len() < config.log_copies() || lacks_shards
    };
    let amiss = configs.iter().find(is_amiss).filter(|_| health.verdict == Verdict::Healthy);
    Oracle::Status.require(amiss.is_none(), || format!("healthy with {amiss:?}"))?;
    let has_single = configs.iter().any(|config| config.members.len() == 1);
    Oracle::Status.require(!(has_single && health.summary.contains("all its replicas")), || {
        health.summary.clone()
    })
}

/// Checks that garbage is reclaimed. Only a volume that lacks a full replica or a shard, with no
/// server to take it, may keep its garbage.
fn deleting_frees_space(world: &World) -> Checked {
    let findings = world.assess().health.findings;
    let excused = ["VOLUME_UNDER_REPLICATED", "VOLUME_DEGRADED", "DRAIN_BLOCKED"];
    if findings.iter().any(|finding| excused.contains(&&*finding.code)) {
        return Ok(());
    }
    for config in world.configs() {
        Oracle::Liveness.require(world.takes_deletes(&config), || {
            format!("deletes are refused by {config:?}")
        })?;
        if cannot_be_decoded(world, &config) {
            continue;
        }
        for server in config.members.iter().map(|member| &world.fleet[member.server]) {
            let replica = &server.replicas[&config.id];
            Oracle::Liveness.require(!server.is_due_for_vacuum(replica), || {
                format!("the garbage on {} is never reclaimed from {config:?}", server.url())
            })?;
        }
    }
    Ok(())
}

/// Whether a member lacks the space for its full replica, and the stub has nowhere to go. No vacuum runs meanwhile.
fn cannot_be_decoded(world: &World, config: &VolumeConfig) -> bool {
    let is_decoding =
        config.coding.as_deref().is_some_and(|coding| coding.stage == CodingStage::Decoding);
    let has_space = |server: &SimServer| {
        server.can_create(Work::Placement) && server.can_take(Work::Placement, 2 * VOLUME_BYTES)
    };
    let can_move =
        world.staying().into_iter().any(|id| !config.has_member(id) && has_space(&world.fleet[id]));
    is_decoding && !can_move
}

/// Checks that uploads with two replicas are not refused while moving one replica would leave two
/// machines with capacity.
fn spare_capacity_is_used(world: &mut World) -> Checked {
    let key = world.layout("");
    if key.placement.copies() != 2 || world.could_upload(&key) {
        return Ok(());
    }
    let staying: Vec<&SimServer> = world.staying().into_iter().map(|id| &world.fleet[id]).collect();
    let is_ample = |server: &&&SimServer| {
        server.max_volumes.is_none() && server.can_take(Work::Placement, 2 * VOLUME_BYTES)
    };
    let configs = world.configs();
    let movable = configs.iter().filter(|config| {
        config.coding.is_none() && config.members.len() > 1 && world.takes_deletes(config)
    });
    for (to, config) in staying
        .iter()
        .filter(is_ample)
        .flat_map(|to| movable.clone().map(move |config| (to, config)))
    {
        let is_apart =
            config.members.iter().all(|member| world.fleet[member.server].machine != to.machine);
        let helps = |from: &&&SimServer| {
            let freed_bytes =
                from.replicas.get(&config.id).map_or(0, |replica| replica.file_bytes());
            config.has_member(from.id)
                && from.available_bytes() + freed_bytes >= RESERVE_BYTES + MIN_VOLUME_SPACE_BYTES
        };
        if let Some(from) = staying
            .iter()
            .filter(|from| from.max_volumes.is_none())
            .find(helps)
            .filter(|_| is_apart)
        {
            let id = config.id;
            let from = from.url();
            let to = to.url();
            return Oracle::Liveness
                .violated(format!("moving volume {id} from {from} to {to} would restore uploads"));
        }
    }
    Ok(())
}

/// Checks that the trash blocks no work: emptying it must not let anything proceed.
fn trash_blocks_nothing(world: &mut World) -> Checked {
    let findings = world.assess().health.findings;
    let before = world.fleet.transferred_bytes;
    if findings.is_empty() {
        return Ok(());
    }
    world.fleet.servers.iter_mut().for_each(|server| server.trash_bytes = 0);
    world.converge()?;
    let is_unchanged = world.fleet.transferred_bytes == before
        && world.assess().health.findings.len() == findings.len();
    Oracle::Liveness.require(is_unchanged, || format!("the trash was in the way: {findings:?}"))
}

/// Checks that a healthy cluster has finished its drains, and has the replication and codes that it
/// wants, or says why not.
fn the_flags_are_met(world: &World) -> Checked {
    let assessment = world.assess();
    let desired = world.cluster().log.desired();
    if assessment.health.verdict != Verdict::Healthy {
        return Ok(());
    }
    let leaving = world.cluster().log.read(|state| state.leaving.clone());
    let is_noticed = |code| assessment.notices.iter().any(|notice| notice.code == code);
    for config in world.configs() {
        let is_left =
            leaving.iter().any(|server| config.has_member(*server) || config.has_shard_on(*server));
        let is_converted =
            config.coding.as_deref().is_some_and(|coding| coding.stage != CodingStage::Coded);
        let is_below = config.placement.copies() < world.default_replication.placement.copies();
        let is_narrowed = desired.wanted_codes.contains_key(&config.id);
        let is_told = (!is_below || is_noticed("REPLICATION_BELOW_DEFAULT"))
            && (!is_narrowed || is_noticed("CODE_NARROWED"))
            && (!is_converted || is_noticed("ERASURE_CODING_FAILED"));
        Oracle::Status
            .require(!is_left && is_told, || format!("healthy, and stalled at {config:?}"))?;
    }
    Ok(())
}

/// Applies the remedy of the most severe finding, until the cluster is healthy.
pub(super) fn remedies_work(world: &mut World) -> Checked {
    let mut tried: Vec<Finding> = Vec::new();
    while let Some(finding) = world.assess().health.findings.into_iter().next() {
        let attempts = tried.iter().filter(|known| known.code == finding.code).count();
        world.history.push(format!("remedy for {}", finding.code));
        if attempts >= MAX_REMEDIES || !apply_remedy(world, &finding) {
            return Oracle::Status.violated(format!("no remedy clears {finding:?}"));
        }
        tried.push(finding);
        check_converged(world)?;
    }
    Ok(())
}

/// Applies the remedy that a finding names, and returns whether there was one that could be
/// applied.
fn apply_remedy(world: &mut World, Finding { sentence, commands, .. }: &Finding) -> bool {
    let is_old = world.cluster().feature_level() < FeatureLevel::HIGHEST;
    if sentence.contains("finalize-upgrade") && is_old {
        world.finalize_upgrade();
    } else if ["add a volume server", "add servers", "add a failure domain"]
        .iter()
        .any(|words| sentence.contains(words))
    {
        world.add_ample_server();
    } else if sentence.contains("dulse cluster balance") {
        if is_old {
            world.finalize_upgrade();
        }
        world.commit(DesiredChange::ReleaseInherited);
    } else if let Some(ids) = decoded_by(commands) {
        return ids.into_iter().all(|id| decode(world, id));
    } else {
        return false;
    }
    true
}

/// Simulates `dulse volume decode`. If its error names a server that needs more free space, that
/// server gets it. Returns `false` for any other error.
fn decode(world: &mut World, volume: VolumeId) -> bool {
    match plan(world.cluster(), volume, ChangeCoding::Decode { volume }).unwrap() {
        Ok(recoding) => {
            world.commit(DesiredChange::WantCode { volume, code: None });
            world.commit(Command::RecodeVolume(recoding));
            true
        }
        Err(reason) => {
            let is_named =
                |server: &&mut SimServer| reason.starts_with(&format!("{} needs", server.url()));
            let named = world.fleet.servers.iter_mut().find(is_named);
            named.map(|server| server.total_bytes += RESERVE_BYTES + 4 * VOLUME_BYTES).is_some()
        }
    }
}

/// The volumes that `commands` decode, or `None` unless all are `dulse volume decode` commands.
fn decoded_by(commands: &[ShellCommand]) -> Option<Vec<VolumeId>> {
    let id = |command: &ShellCommand| {
        command.as_str().strip_prefix("dulse volume decode ")?.parse().ok()
    };
    commands.iter().map(id).collect::<Option<Vec<_>>>().filter(|ids| !ids.is_empty())
}

/// Checks that an upgrade moves no data, unless the cluster refuses uploads or has an empty coded
/// volume to recycle.
pub(super) fn an_upgrade_moves_nothing(world: &mut World) -> Checked {
    check_converged(world)?;
    let has_emptied = world.configs().iter().any(|config| {
        config.coding.is_some()
            && world.acknowledged.get(&config.id).is_none_or(|needles| needles.is_empty())
    });
    let may_move = has_emptied || !world.could_upload(&world.layout(""));
    let before = world.fleet.transferred_bytes;
    world.change_leader();
    world.finalize_upgrade();
    world.converge()?;
    let moved_bytes = world.fleet.transferred_bytes - before;
    Oracle::Stability
        .require(may_move || moved_bytes == 0, || format!("an upgrade moved {moved_bytes} bytes"))
}
