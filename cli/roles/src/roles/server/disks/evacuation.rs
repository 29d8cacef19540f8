//! Moves a master off a drained disk, and tells the masters which disks a drain has to wait for.
//!
//! The master stops and rejoins empty from a spare disk, as after a failure. Its old state stays untouched
//! until then, so it can go back if the other masters lose their quorum meanwhile.

use std::{collections::BTreeMap, time::Duration};

use dulse_master::{Colocation, Master};
use dulse_shared::{
    clock::Clock,
    wire::{Code, Problem},
};
use tokio::time::sleep;

use super::machine::Machine;

/// The pause between two requests to renew the leader's permission to move a master.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);
/// How long a master's move may go without the leader's permission before it is abandoned.
const REFUSAL_LIMIT: Duration = Duration::from_secs(15);

/// Learns from a ready master which disks are drained, and tells every running master which disks
/// hold masters.
pub(super) fn exchange(machine: &Machine) {
    if let Some(master) = machine.live.master().filter(|master| master.is_ready()) {
        let drained = master.drained_servers();
        machine.state.lock().drained = drained;
    }
    machine.live.masters().iter().for_each(|master| inform(machine, master));
}

/// Tells a master which disks hold masters.
pub(super) fn inform(machine: &Machine, master: &Master) {
    let state = machine.state.lock();
    let is_last = |disk| state.roster.disks().all(|it| it == disk || state.drained.contains(&it));
    let colocation = |disk| match state.master_needing(disk) {
        // A master in `--master-dir` needs no disk, but stops with the process.
        _ if machine.master_dirs.is_some() && is_last(disk) => {
            Colocation::SameProcess { master: machine.master_address(0).to_string() }
        }
        _ if machine.master_dirs.is_some() => Colocation::Separate,
        Some(index) => Colocation::SameDisk {
            master: machine.master_address(index).to_string(),
            has_spare: state.can_leave(index, disk),
        },
        None => Colocation::Separate,
    };
    let colocations: BTreeMap<_, _> =
        state.roster.disks().map(|disk| (disk, colocation(disk))).collect();
    master.report_colocations(colocations);
}

/// Moves one master, if one is on a drained disk and the leader permits it.
pub(super) async fn evacuate(machine: &Machine) {
    if machine.master_dirs.is_some() {
        return;
    }
    let Some(index) = machine.state.lock().master_to_move() else { return };
    if let Err(problem) = ask_permission(machine, index).await {
        return tracing::debug!("{problem}");
    }
    tracing::info!("master {} leaves its drained disk", machine.master_address(index));
    machine.state.lock().departing = Some(index);
    let clock = Clock::System;
    let mut permitted = Clock::System.boot();
    loop {
        sleep(RENEWAL_PAUSE).await;
        if machine.state.lock().departing.is_none() {
            return;
        }
        match ask_permission(machine, index).await {
            Ok(()) => permitted = clock.boot(),
            Err(problem) if clock.since(permitted) >= REFUSAL_LIMIT => {
                tracing::warn!("a master may have to return to its drained disk: {problem}");
                machine.state.lock().departing = None;
            }
            Err(_) => {}
        }
    }
}

async fn ask_permission(machine: &Machine, index: usize) -> Result<(), Problem> {
    let none_running = || Problem::new(Code::NotReady, "no master is running");
    let master = machine.live.master().ok_or_else(none_running)?;
    master.request_move(&machine.master_address(index), &machine.masters[index].peers).await
}
