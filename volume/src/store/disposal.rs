//! Takes replicas out of service, by trashing them or setting them aside, and acts on the replicas
//! that an operator names.

use std::{io, sync::Arc};

use dulse_shared::{
    id::VolumeId,
    wire::{
        Epoch, VolumeScrub,
        replicas::{ChosenReplica, Differences, NamedReplica, SetAsideReplica, SurplusReplica},
    },
};

use super::Store;
use crate::{
    disk::{DataDir, SetAside, SetAsideEntry},
    engine::{
        expiry::give_up,
        log::{bad_record, close},
        marks,
        volume::Volume,
    },
    replica::{Disposal, LogExtent},
};

/// Closes a replica, trashes its files or sets them aside, and removes it from the store. The
/// caller must hold the volume's lock in `changing`.
pub(super) fn dispose(store: &Store, volume: &Arc<Volume>, disposal: Disposal) -> io::Result<()> {
    close(volume);
    match disposal {
        Disposal::Trash => volume.withdraw()?,
        Disposal::SetAside => {
            let _setting_aside = store.0.setting_aside.lock();
            marks::set_aside(volume)?;
            // List it before it leaves the store, so that every heartbeat has the replica in one of
            // its lists.
            list_set_aside(store);
        }
    }
    store.remove(volume);
    Ok(())
}

/// Which records of a surplus replica may go to the trash even if the member that it is compared
/// with lacks them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Expendable {
    Nothing,
    UncommittedTail,
}

/// What a current member has reported about its replica.
pub(crate) struct MemberState {
    pub(crate) log: LogExtent,
    /// The result of a scrub that has just ended. Only a foreign replica needs it.
    pub(crate) scrub: Option<VolumeScrub>,
}

/// Removes a surplus replica, unless it has accepted a newer epoch. The state of a current member
/// decides whether the replica is trashed or set aside.
pub(crate) fn remove_surplus(
    store: &Store,
    order: &SurplusReplica,
    expendable: Expendable,
    MemberState { log: member, scrub }: &MemberState,
) -> io::Result<()> {
    let _changing = store.0.changing.lock(order.mark.volume);
    let Some(volume) = store.open_volume(order.mark.volume) else { return Ok(()) };
    marks::learn_mark(&volume, order.mark)?;
    let disposal = match marks::disposal(&volume, member)? {
        _ if volume.is_foreign() => match scrub {
            Some(scrub) => foreign_disposal(&volume, order.digest, scrub),
            None => return Ok(()),
        },
        _ if marks::is_other_import(&volume, member, order.digest)? => Disposal::SetAside,
        disposal if expendable == Expendable::UncommittedTail => disposal,
        disposal if marks::is_duplicate(&volume, member, order.digest)? => disposal,
        _ => Disposal::SetAside,
    };
    if volume.dir().liveness().is_in_service() && give_up(&volume, order.epoch) {
        dispose(store, &volume, disposal)?;
        tracing::info!("removed the replica of volume {}: it is no longer needed", volume.id());
    }
    Ok(())
}

/// Where a foreign replica goes. It has lost its history along with its sidecar, so only its digest
/// can be compared with the member's. It is also kept if it may have an intact copy of a record
/// that the member's `scrub` found corrupt.
fn foreign_disposal(volume: &Volume, digest: u64, scrub: &VolumeScrub) -> Disposal {
    let is_intact = |key| volume.locate(key).is_some() && bad_record(volume, key).is_none();
    let may_be_needed = scrub.more_findings > 0
        || scrub.findings.iter().any(|finding| finding.key.is_none_or(is_intact));
    if volume.report().digest == digest && !may_be_needed {
        Disposal::Trash
    } else {
        Disposal::SetAside
    }
}

/// Sets a second copy of an adopted volume aside, with its differences and their `list`. Does nothing
/// if the copy has been adopted or removed since it was compared.
pub(crate) fn set_aside_second_copy(
    store: &Store,
    copy: &Arc<Volume>,
    differences: &Differences,
    list: &str,
) -> io::Result<()> {
    let _changing = store.0.changing.lock(copy.id());
    let is_open = store.open_volume(copy.id()).is_some_and(|open| Arc::ptr_eq(&open, copy));
    // A copy that was adopted has an epoch.
    if !is_open || !give_up(copy, Epoch::default()) {
        return Ok(());
    }
    close(copy);
    let _setting_aside = store.0.setting_aside.lock();
    let path = marks::set_aside(copy)?;
    let recorded = SetAside::of(copy.dir()).record_differences(&path, differences, list);
    list_set_aside(store);
    store.remove(copy);
    recorded
}

/// The replicas that are set aside, as last listed. It does not block.
pub(crate) fn set_aside(store: &Store) -> Vec<SetAsideReplica> {
    store.0.set_aside.lock().clone()
}

/// Lists the set-aside replicas again, to notice those that an operator has moved away or put back.
pub(crate) fn refresh_set_aside(store: &Store) {
    // Skip the listing, which could block on a stalled disk.
    if store.0.dirs.iter().any(|dir| dir.liveness().is_stalled()) {
        return;
    }
    let _setting_aside = store.0.setting_aside.lock();
    list_set_aside(store);
}

fn list_set_aside(store: &Store) {
    match entries(store) {
        Ok(entries) => {
            let reports = entries.into_iter().map(|(dir, entry)| SetAside::of(dir).report(entry));
            let reports = reports.collect();
            *store.0.set_aside.lock() = reports;
        }
        Err(error) => tracing::error!("cannot list the replicas that are set aside: {error}"),
    }
}

fn entries(store: &Store) -> io::Result<Vec<(&Arc<DataDir>, SetAsideEntry)>> {
    let mut entries = Vec::new();
    for dir in store.0.dirs.iter().filter(|dir| dir.failure().is_none()) {
        entries.extend(SetAside::of(dir).entries()?.into_iter().map(|entry| (dir, entry)));
    }
    Ok(entries)
}

fn find_entry<'a>(
    store: &'a Store,
    id: VolumeId,
    name: &str,
) -> io::Result<(&'a Arc<DataDir>, SetAsideEntry)> {
    let mut entries = entries(store)?.into_iter();
    entries.find(|(_, entry)| entry.volume.id == id && entry.name == name).ok_or_else(not_here)
}

fn not_here() -> io::Error {
    io::Error::other("the server does not have that replica")
}

/// Describes the log of the replica that an operator has chosen for a reset. A set-aside replica is
/// first put back, and one with gaps is opened past them.
pub(crate) fn choose(store: &Store, named: &NamedReplica) -> io::Result<ChosenReplica> {
    let _changing = store.0.changing.lock(named.volume);
    if let Some(name) = &named.set_aside {
        let result = put_back(store, named.volume, name);
        let _setting_aside = store.0.setting_aside.lock();
        list_set_aside(store);
        result?;
    } else if named.skips_gaps {
        open_past_gaps(store, named.volume)?;
    }
    marks::describe_log(&*store.open_volume(named.volume).ok_or_else(not_here)?)
}

/// Opens the replica again, unless an earlier request has already taken it past its gaps.
fn open_past_gaps(store: &Store, id: VolumeId) -> io::Result<()> {
    let old = store.open_volume(id);
    let mut found = Vec::new();
    for dir in store.0.dirs.iter().filter(|dir| dir.failure().is_none()) {
        let names = dir.volume_names().map_err(io::Error::other)?;
        found.extend(names.into_iter().filter(|name| name.id == id).map(|name| (dir, name)));
    }
    let [(dir, name)] = found.as_slice() else { return Err(not_here()) };
    if store.0.replaced.lock().contains(&id) {
        return Err(io::Error::other("other files of the volume are arriving"));
    }
    if let Some(old) = old {
        if !marks::release_if_it_has_gaps(&old) {
            return Ok(());
        }
        store.0.unserved.lock().note(name, "it is being opened again");
        store.remove(&old);
        close(&old);
    }
    let opened = store.0.opener.open_past_gaps(dir, name).map(|volume| store.insert(volume));
    let mut unserved = store.0.unserved.lock();
    unserved.remove(id);
    if let Err(error) = &opened {
        unserved.note(name, &error.to_string());
    }
    store.0.changed.send_replace(());
    opened.map_err(io::Error::other)
}

fn put_back(store: &Store, id: VolumeId, name: &str) -> io::Result<()> {
    let (dir, entry) = {
        let _setting_aside = store.0.setting_aside.lock();
        find_entry(store, id, name)?
    };
    if store.0.unserved.lock().has(id) || store.0.replaced.lock().contains(&id) {
        return Err(io::Error::other(
            "other files of the volume are arriving or cannot be opened: see `dulse status`",
        ));
    }
    if let Some(present) = &store.open_volume(id) {
        dispose(store, present, Disposal::SetAside)?;
    }
    let _setting_aside = store.0.setting_aside.lock();
    SetAside::of(dir).put_back(&entry)?;
    let volume = store.0.opener.open(dir, &entry.volume).map_err(|error| {
        store.0.unserved.lock().note(&entry.volume, &error.to_string());
        io::Error::other(error)
    })?;
    // Mark it as stale, because this log becomes the volume's only with the reset, which may fail.
    marks::declare_stale(&volume);
    store.0.foreign.note(&volume);
    store.insert(volume);
    store.0.changed.send_replace(());
    Ok(())
}

/// Moves the named replica to the trash, even if it has records that no other replica has.
pub(crate) fn trash(store: &Store, named: &NamedReplica) -> io::Result<()> {
    let Some(name) = &named.set_aside else {
        return take_out(store, named.volume, Disposal::Trash);
    };
    let _changing = store.0.changing.lock(named.volume);
    let _setting_aside = store.0.setting_aside.lock();
    let (dir, entry) = find_entry(store, named.volume, name)?;
    SetAside::of(dir).trash(&entry, store.shared().clock.wall_ns())?;
    list_set_aside(store);
    store.0.changed.send_replace(());
    Ok(())
}

/// Takes the volume's open replica out of service, even if it has records that no other replica
/// has.
pub(crate) fn take_out(store: &Store, id: VolumeId, disposal: Disposal) -> io::Result<()> {
    let _changing = store.0.changing.lock(id);
    let volume = store.open_volume(id).ok_or_else(not_here)?;
    if give_up(&volume, Epoch(u64::MAX)) {
        dispose(store, &volume, disposal)
    } else {
        Err(io::ErrorKind::TimedOut.into())
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::{
        clock::Clock,
        id::NeedleKey,
        wire::{JobPhase, ScrubFinding, VolumeJob},
    };

    use super::*;
    use crate::{
        disk::simulated::SimulatedDisk,
        store::test_store::{create_volume, middle_of, open},
    };

    #[test]
    fn a_foreign_replica_is_trashed_only_if_it_has_nothing_that_the_member_lacks() {
        let disk = SimulatedDisk::new(1);
        let (store, _) = open(&disk, &Clock::manual(1));
        let volume = create_volume(&store);
        let (path, offset) = middle_of(2);
        disk.fill_with_zeros(&path, offset..offset + 8);
        let digest = volume.report().digest;
        let disposal = |digest, corrupt_keys: &[u64], more_findings| {
            let finding = |key: &u64| ScrubFinding {
                offset: 8,
                key: NeedleKey::new(*key),
                fid: None,
                reason: String::new(),
            };
            let job = VolumeJob {
                volume: volume.id(),
                collection: volume.collection().clone(),
                phase: JobPhase::Idle,
                done_bytes: 0,
                total_bytes: 0,
                completed: 1,
            };
            let findings = corrupt_keys.iter().map(finding).collect();
            let scrub = VolumeScrub {
                job,
                repaired: 0,
                is_repairing: false,
                completed_at_secs: 1,
                findings,
                more_findings,
            };
            foreign_disposal(&volume, digest, &scrub)
        };
        assert_eq!(disposal(digest, &[], 0), Disposal::Trash);
        assert_eq!(disposal(digest, &[2], 0), Disposal::Trash);
        assert_eq!(disposal(digest, &[2, 3], 0), Disposal::SetAside);
        assert_eq!(disposal(digest, &[2], 1), Disposal::SetAside);
        assert_eq!(disposal(digest, &[0], 0), Disposal::SetAside, "an aborted scrub has no key");
        assert_eq!(disposal(digest ^ 1, &[], 0), Disposal::SetAside);
    }
}
