//! The store's part in replication: accepts configurations, installs transferred files, and knows
//! the addresses of other replicas.

use std::{
    collections::{BTreeSet, HashMap},
    io,
    sync::Arc,
};

use dulse_shared::{
    id::{ClusterId, ServerId, VolumeId},
    wire::{
        Condition, CopyReport, Epoch, LogReport, Neighbour, VolumeConfig, VolumeState,
        marks::VolumeMark, replicas::ReplicaStatus,
    },
};
use parking_lot::Mutex;

use super::{
    Store, StoreError, copy_states::note_copy_error, disposal::dispose, parallel::in_parallel,
    staged_copies::install_staged_copy, stubs::check_staged_stub,
};
use crate::engine::{log::Snapshot, marks, salvage::repair_staged, volume::Volume};

/// How many configurations are accepted in parallel.
const CONFIGURED_AT_ONCE: usize = 16;

/// The addresses of other volume servers.
#[derive(Debug)]
pub struct Neighbours {
    me: ServerId,
    known: Mutex<HashMap<ServerId, Neighbour>>,
}

impl Neighbours {
    pub(super) fn of(me: ServerId) -> Self {
        Self { me, known: Mutex::default() }
    }

    /// Records the addresses of other servers.
    pub fn meet(&self, servers: Vec<Neighbour>) {
        let mut known = self.known.lock();
        known.extend(servers.into_iter().map(|known| (known.server, known)));
    }

    /// A server's address, once a master has reported it.
    pub(crate) fn find(&self, server: ServerId) -> Option<Neighbour> {
        self.known.lock().get(&server).cloned()
    }

    /// All servers that hold or held a replica of one of this server's volumes.
    pub(crate) fn all(&self) -> Vec<Neighbour> {
        let known = self.known.lock();
        known.values().filter(|known| known.server != self.me).cloned().collect()
    }

    /// The other servers that may have acknowledged writes to a volume. Returns those whose address
    /// is known, and the number of all of them.
    pub(crate) fn others(&self, volume: &Volume) -> (Vec<Neighbour>, usize) {
        let config = volume.config();
        let holders = config.holders().map(|member| member.server);
        let others: BTreeSet<ServerId> = holders.filter(|id| *id != self.me).collect();
        (others.iter().filter_map(|id| self.find(*id)).collect(), others.len())
    }

    /// The primary of a writable volume, if that is another server.
    pub(crate) fn primary(&self, volume: &Volume) -> Option<Neighbour> {
        let config = volume.config();
        let first = config.members.first().filter(|_| config.state == VolumeState::Writable)?;
        if first.server == self.me { None } else { self.find(first.server) }
    }
}

impl Store {
    /// Replaces the replica `old` with the staged files of a transfer, if it is still in `epoch`.
    /// The volume is absent while the new files are scanned, which takes a while.
    ///
    /// The received files are first verified, and repaired from `old`. If that fails, `old` stays.
    /// If `old` has possibly committed records that the new files lack, it is set aside instead of
    /// trashed.
    pub fn replace_copy(
        &self,
        old: &Arc<Volume>,
        epoch: Epoch,
        snapshot: Snapshot,
    ) -> Result<(), StoreError> {
        let id = old.id();
        let cluster = self.cluster().ok_or(StoreError::NoCluster)?;
        repair_staged(old, &self.0.dirs, &snapshot).map_err(|error| StoreError::of(id, &error))?;
        check_staged_stub(self, old).map_err(|error| StoreError::of(id, &error))?;
        let config = {
            let _changing = self.0.changing.lock(id);
            let config = (*old.config()).clone();
            let is_open = self.open_volume(id).is_some_and(|open| Arc::ptr_eq(&open, old));
            if config.epoch != epoch || !is_open {
                return Ok(());
            }
            self.0.replaced.lock().insert(id);
            let disposal = marks::disposal(old, &snapshot.log);
            disposal.and_then(|disposal| dispose(self, old, disposal)).map_err(|error| {
                self.0.replaced.lock().remove(&id);
                StoreError::of(id, &error)
            })?;
            config
        };
        let dir = self.0.dirs.iter().find(|dir| dir.path() == old.dir().path());
        let adopted = dir.ok_or(StoreError::NoRoom(id)).and_then(|dir| {
            let adopted = self.0.opener.adopt(dir, cluster, config.clone(), snapshot);
            adopted.map_err(|error| StoreError::of(id, &error))
        });
        if let Ok(volume) = &adopted {
            self.insert(volume.clone());
        }
        self.0.replaced.lock().remove(&id);
        self.0.changed.send_replace(());
        let adopted = adopted?;
        let accepted = accept(&adopted, cluster, config, marks::mark_of(old));
        // Another server may have the records that are still corrupt.
        adopted.ask_to_mend(None);
        accepted.map(drop).map_err(|error| StoreError::of(id, &error))
    }

    /// Accepts configurations in parallel, because each takes several syncs.
    pub fn configure_all(&self, cluster: ClusterId, configs: &[VolumeConfig]) -> Vec<CopyReport> {
        let statuses = configure_replicas(self, cluster, configs, &[]).into_iter();
        statuses.map(|ReplicaStatus { id, log, .. }| CopyReport { id, log }).collect()
    }

    /// Accepts a configuration, and creates the replica if it makes this server a repair target.
    /// Returns the log position, or `None` if there is no replica.
    fn configure(
        &self,
        cluster: ClusterId,
        config: VolumeConfig,
        mark: Option<VolumeMark>,
    ) -> Option<ReplicaStatus> {
        let id = config.id;
        if self.0.replaced.lock().contains(&id) {
            let run = self.0.opener.shared.run;
            return Some(ReplicaStatus::untested(
                id,
                LogReport { run, epoch: config.epoch, tip: None },
            ));
        }
        let is_given = config.state == VolumeState::Repairing { target: self.server() };
        // This report makes the master wait. Without any report, it would give up on this target
        // for a minute.
        let run = self.0.opener.shared.run;
        let not_yet = ReplicaStatus::untested(id, LogReport { run, epoch: Epoch(0), tip: None });
        if is_given && let Err(error) = install_staged_copy(self, cluster, &config) {
            tracing::warn!(
                "cannot use the staged copy of volume {id}, so it is copied again: {error}"
            );
        }
        if is_given && self.open_volume(id).is_none() {
            match self.create(cluster, config.clone()) {
                Ok(_) => {}
                // The request has overtaken the response to the first heartbeat.
                Err(StoreError::NoCluster) => return Some(not_yet),
                Err(error) => {
                    tracing::error!("cannot create a replica of volume {id}: {error}");
                    note_copy_error(self, id, &error);
                    return None;
                }
            }
        }
        self.check_cluster(cluster).ok()?;
        // A foreign volume is not a replica.
        let volume = self.open_volume(id).filter(|volume| !volume.is_foreign())?;
        match accept(&volume, cluster, config, mark) {
            Ok(status) => Some(status),
            // The replica is busy, or is on its way to the trash, after which a new one can be
            // created.
            Err(error)
                if volume.condition() == Condition::Deleted
                    || error.kind() == io::ErrorKind::TimedOut =>
            {
                Some(not_yet)
            }
            Err(error) => {
                tracing::error!("cannot update the configuration of volume {id}: {error}");
                note_copy_error(self, id, &error);
                None
            }
        }
    }

    /// Marks a volume as stuck because a message to server `to` was lost. The masters then begin a
    /// new epoch.
    pub fn note_stuck(&self, id: VolumeId, to: ServerId) {
        if let Some(volume) = self.open_volume(id).filter(|volume| volume.config().names(to)) {
            volume.note_stuck();
            self.0.changed.send_replace(());
        }
    }
}

/// Like [`Store::configure_all`], with the volumes' marks.
pub(crate) fn configure_replicas(
    store: &Store,
    cluster: ClusterId,
    configs: &[VolumeConfig],
    marks: &[VolumeMark],
) -> Vec<ReplicaStatus> {
    let statuses = Mutex::new(Vec::new());
    in_parallel(configs, CONFIGURED_AT_ONCE, |config| {
        let mark = marks.iter().find(|mark| mark.volume == config.id).copied();
        let status = store.configure(cluster, config.clone(), mark);
        statuses.lock().extend(status);
    });
    statuses.into_inner()
}

fn accept(
    volume: &Volume,
    cluster: ClusterId,
    config: VolumeConfig,
    mark: Option<VolumeMark>,
) -> io::Result<ReplicaStatus> {
    if let Some(mark) = mark {
        marks::learn_mark(volume, mark)?;
    }
    marks::status(volume, volume.accept_config(cluster, config)?)
}
