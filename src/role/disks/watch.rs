//! The watch over one disk: whether it works, and which one it is.
//!
//! A disk is touched only by its own watch, one call at a time, so one that hangs delays no other.

use std::{io, sync::Arc, time::Duration};

use dulse_shared::{clock::Clock, net::tasks::Tasks};
use dulse_volume::disk::IDENTITY_FILE;
use tokio::{task::spawn_blocking, time::timeout};

use super::{
    directory,
    machine::Machine,
    state::{Condition, Mount},
    survey::name_of,
};

/// Between two looks, which the kernel answers from its cache.
const LOOK_PAUSE: Duration = Duration::from_millis(250);
/// Between two test writes. Each costs a sync, and a busy disk shows its failure without one.
const PROBE_PAUSE: Duration = Duration::from_secs(5);
/// A disk that takes longer has failed. Linux gives a SCSI command as long.
const HANG_LIMIT: Duration = Duration::from_secs(30);

pub(super) async fn watch(machine: Arc<Machine>, disk: usize, tasks: Tasks) {
    let (clock, mut probed) = (Clock::System, None);
    loop {
        let is_probed = probed.is_none_or(|at| clock.since(at) >= PROBE_PAUSE);
        let shared = machine.clone();
        let mut look = spawn_blocking(move || examine(&shared, disk, is_probed));
        let found = loop {
            tokio::select! {
                () = tasks.stopped() => return,
                found = timeout(HANG_LIMIT, &mut look) => match found {
                    Ok(found) => break found.unwrap_or_else(|error| Err(error.to_string())),
                    Err(_) => note(&machine, disk, Err(format!("it has not responded for {HANG_LIMIT:?}"))),
                }
            }
        };
        probed = if is_probed { Some(clock.boot()) } else { probed }.filter(|_| found.is_ok());
        note(&machine, disk, found);
        if !tasks.pause(LOOK_PAUSE).await {
            return;
        }
    }
}

/// Identifies the disk, and brings its copy of the roster up to date.
fn examine(machine: &Machine, disk: usize, is_probed: bool) -> Result<Mount, String> {
    let dir = &machine.dirs[disk];
    let contents = match directory::read(dir)? {
        Some(contents) => contents,
        None if machine.state.lock().is_in_use(disk) => {
            return Err(format!("its {IDENTITY_FILE} is gone"));
        }
        None => directory::adopt(dir, &machine.dirs).inspect(|_| {
            tracing::info!("{} is a new, empty disk and replaces the former one", dir.display());
        })?,
    };
    let mut state = machine.state.lock();
    if let Some(theirs) = contents.identity.cluster
        && *state.cluster.get_or_insert(theirs) != theirs
    {
        return Err(format!("it belongs to another cluster ({theirs}); mount the right disk"));
    }
    // This disk was away at the start, and the others had missed a change.
    if let Some(stored) = &contents.roster
        && stored.generation > state.roster.generation
        && stored.masters().len() == state.roster.masters().len()
    {
        state.roster = stored.clone();
    }
    state.roster.note_disk(&name_of(dir), contents.identity.server);
    let roster = state.roster.clone();
    drop(state);
    if contents.roster.as_ref() != Some(&roster) {
        unless_full(directory::store_roster(dir, &roster))?;
    } else if is_probed {
        unless_full(directory::probe(dir))?;
    }
    Ok(Mount { server: contents.identity.server, device: contents.device })
}

/// A full disk still serves reads and deletes.
fn unless_full(written: io::Result<()>) -> Result<(), String> {
    written.or_else(|error| match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Ok(()),
        _ => Err(format!("cannot write to it: {error}")),
    })
}

fn note(machine: &Machine, disk: usize, found: Result<Mount, String>) {
    let now = found.map_or_else(Condition::Failed, Condition::Working);
    let before = std::mem::replace(&mut machine.state.lock().disks[disk].condition, now.clone());
    let dir = machine.dirs[disk].display();
    match (&before, &now) {
        _ if before == now => {}
        (_, Condition::Failed(why)) => tracing::error!("disk {dir} is out of service: {why}"),
        (Condition::Failed(_), _) => tracing::info!("disk {dir} is back in service"),
        _ => {}
    }
}
