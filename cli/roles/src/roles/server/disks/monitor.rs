//! Monitors one disk: whether it works, and which disk it is.
//!
//! Each disk is checked only by its own monitor, one call at a time, so a disk that hangs delays no
//! other. A stall is not a failure: the roles on the disk keep running, and report it.
//!
//! The roles also make the test writes of a disk in service. The monitor makes one only before it
//! puts a disk in service, and after a role has failed there.

use std::{io, path::Path, sync::Arc, time::Duration};

use dulse_shared::{
    disk::probe::{DiskProbe, blames_disk},
    id::ServerId,
    net::tasks::Tasks,
    wire::FeatureLevel,
};
use dulse_volume::disk::IDENTITY_FILE;
use tokio::{task::spawn_blocking, time::timeout};

use super::{
    directory::{self, DiskIdentity},
    discovery::{check_mounted, name_of},
    machine::Machine,
    roster::DiskRoster,
    state::{DiskCondition, Mount},
};
use crate::roles::{mounts, server::master_dirs::set_master_aside};

/// The pause between two checks of a disk, which the kernel serves from its cache.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a disk's first check may take before the server starts without the disk. This equals
/// Linux's timeout for a SCSI command.
const START_LIMIT: Duration = Duration::from_secs(30);

pub(super) async fn monitor(machine: Arc<Machine>, disk: usize, tasks: Tasks) {
    loop {
        let shared = machine.clone();
        let mut check = spawn_blocking(move || examine(&shared, disk));
        let found = loop {
            tokio::select! {
                () = tasks.stopped() => return,
                found = timeout(START_LIMIT, &mut check) => if let Ok(found) = found {
                    break found.unwrap_or_else(|error| Err(error.to_string()));
                }
            }
            if machine.state.lock().disks[disk].condition == DiskCondition::Unexamined {
                let reason = format!("it has not responded for {START_LIMIT:?}");
                set_condition(&machine, disk, Err(reason));
            }
        };
        set_condition(&machine, disk, found);
        if !tasks.pause(POLL_INTERVAL).await {
            return;
        }
    }
}

/// Identifies the disk, updates its copy of the roster, and tests it unless it is trusted.
fn examine(machine: &Machine, disk: usize) -> Result<Mount, String> {
    let dir = &machine.dirs[disk];
    // Read the mount point before the identity, so that a disk that is unmounted in between is not
    // recorded as moved.
    let mount_point = mounts::mount_point(dir);
    let stored = match directory::read(dir) {
        Ok(stored) => stored,
        Err(error) if error.is_shortage => {
            return machine.state.lock().mounted(disk).map(|known| known.mount).ok_or(error.why);
        }
        Err(error) => return Err(error.why),
    };
    let contents = identify(machine, disk, stored)?;
    let mut state = machine.state.lock();
    if let Some(theirs) = contents.identity.cluster
        && *state.cluster.get_or_insert(theirs) != theirs
    {
        return Err(format!("it belongs to another cluster ({theirs}); mount the right disk"));
    }
    if let Some(stored) = &contents.roster {
        state.roster.catch_up(stored);
    }
    if FeatureLevel(contents.identity.version) >= FeatureLevel::CONVERGENCE {
        state.roster.upgrade(ServerId::random());
    }
    state.roster.note_disk(&name_of(dir), contents.identity.server);
    if let Some(mount_point) = mount_point {
        state.roster.note_mount_point(&name_of(dir), name_of(&mount_point));
    }
    if machine.master_dirs.is_some() {
        state.roster.reassign_masters();
    }
    let roster = state.roster.clone();
    let was_working = state.mounted(disk).is_some();
    let is_suspect = std::mem::take(&mut state.disks[disk].is_suspect) || !was_working;
    drop(state);
    if is_suspect && let Some(fault) = DiskProbe::of(dir).find_fault() {
        return Err(fault);
    }
    if !was_working {
        mounts::record(dir);
    }
    let mut written = Ok(());
    if contents.roster.as_ref() != Some(&roster) {
        take_over_if_foreign(dir, &contents, &roster)?;
        written = directory::store_roster(dir, &roster);
    }
    if written.is_ok() {
        machine.state.lock().disks[disk].stored_masters = roster.masters().to_vec();
    }
    unless_blameless(written)?;
    if let Some(master_dirs) = machine.master_dirs.as_ref().filter(|_| !was_working) {
        unless_blameless(master_dirs.record_in(dir))?;
    }
    Ok(Mount { server: contents.identity.server, device: contents.device })
}

fn identify(
    machine: &Machine,
    disk: usize,
    stored: Option<DiskIdentity>,
) -> Result<DiskIdentity, String> {
    let dir = &machine.dirs[disk];
    if let Some(contents) = stored {
        let roster = machine.state.lock().roster.clone();
        return check_mounted(dir, &contents, &roster).map(|()| contents);
    }
    let state = machine.state.lock();
    if state.is_in_use(disk) {
        return Err(format!("its {IDENTITY_FILE} is gone"));
    }
    let last_mount_point = state.roster.mount_point(&name_of(dir)).map(Path::to_owned);
    drop(state);
    let contents = directory::adopt(dir, &machine.dirs, last_mount_point.as_deref())?;
    tracing::info!("{} is a new, empty disk", dir.display());
    Ok(contents)
}

/// Ensures that a disk from another machine does not bring that machine's master with it.
fn take_over_if_foreign(
    dir: &Path,
    contents: &DiskIdentity,
    own: &DiskRoster,
) -> Result<(), String> {
    let Some(foreign) = contents.roster.as_ref().filter(|stored| !stored.has_same_owner(own))
    else {
        return Ok(());
    };
    tracing::warn!(
        "{} comes from another machine: its volumes are served here, but not its master",
        dir.display()
    );
    // This disk held one of this machine's masters when it left, and has held the other machine's
    // master since.
    if [own, foreign].iter().all(|roster| roster.masters().contains(&contents.identity.server)) {
        set_master_aside(dir).map_err(|error| format!("cannot rename `master`: {error}"))?;
    }
    Ok(())
}

/// Ignores a write error that says nothing about the disk, such as a lack of space.
fn unless_blameless(written: io::Result<()>) -> Result<(), String> {
    match written {
        Err(error) if blames_disk(&error) => Err(format!("cannot write to it: {error}")),
        _ => Ok(()),
    }
}

fn set_condition(machine: &Machine, disk: usize, found: Result<Mount, String>) {
    let now = found.map_or_else(DiskCondition::Failed, DiskCondition::Working);
    let mut state = machine.state.lock();
    let before = std::mem::replace(&mut state.disks[disk].condition, now.clone());
    state.disks[disk].has_refused_master &= before == now;
    drop(state);
    let dir = machine.dirs[disk].display();
    match (&before, &now) {
        _ if before == now => {}
        (_, DiskCondition::Failed(why)) => tracing::error!("disk {dir} is out of service: {why}"),
        (DiskCondition::Failed(_), _) => tracing::info!("disk {dir} is back in service"),
        _ => {}
    }
}
