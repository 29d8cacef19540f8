//! Volumes with copies on other servers: what the masters tell of them, and where those servers are.

use std::{
    collections::{BTreeSet, HashMap},
    io,
    sync::Arc,
};

use dulse_shared::{
    id::{ClusterId, ServerId, VolumeId},
    wire::{Condition, CopyReport, Epoch, LogReport, Neighbour, VolumeConfig, VolumeState},
};
use parking_lot::Mutex;

use super::{Store, StoreError, parallel::in_parallel, stubs::check_staged_stub};
use crate::engine::{
    log::{Snapshot, close},
    salvage::repair_staged,
    volume::Volume,
};

/// Configurations that are taken over side by side.
const CONFIGURED_AT_ONCE: usize = 16;

/// Where other volume servers are reached.
#[derive(Debug)]
pub struct Neighbours {
    me: ServerId,
    known: Mutex<HashMap<ServerId, Neighbour>>,
}

impl Neighbours {
    pub(super) fn of(me: ServerId) -> Self {
        Self { me, known: Mutex::default() }
    }

    /// Takes note of where other servers are.
    pub fn meet(&self, servers: Vec<Neighbour>) {
        let mut known = self.known.lock();
        known.extend(servers.into_iter().map(|known| (known.server, known)));
    }

    /// Where a server is reached, once a master told it.
    pub(crate) fn find(&self, server: ServerId) -> Option<Neighbour> {
        self.known.lock().get(&server).cloned()
    }

    /// All servers that have or had copies of volumes here.
    pub(crate) fn all(&self) -> Vec<Neighbour> {
        let known = self.known.lock();
        known.values().filter(|known| known.server != self.me).cloned().collect()
    }

    /// The other servers that may have answered writes of a volume, as far as it is known where they are,
    /// and how many there are.
    pub(crate) fn others(&self, volume: &Volume) -> (Vec<Neighbour>, usize) {
        let config = volume.config();
        let holders = config.holders().map(|member| member.server);
        let others: BTreeSet<ServerId> = holders.filter(|id| *id != self.me).collect();
        (others.iter().filter_map(|id| self.find(*id)).collect(), others.len())
    }

    /// Where the writes of a volume are ordered, if that is another server.
    pub(crate) fn primary(&self, volume: &Volume) -> Option<Neighbour> {
        let config = volume.config();
        let first = config.members.first().filter(|_| config.state == VolumeState::Writable)?;
        if first.server == self.me { None } else { self.find(first.server) }
    }
}

impl Store {
    /// Puts what was copied from another server in the place of the copy here, if that is still wanted
    /// in `epoch`. Reading all of it takes a while, in which the volume is not here.
    ///
    /// The received files are first verified and repaired from `old`, which stays if that fails.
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
            let _changing = self.0.changing.lock();
            let config = (*old.config()).clone();
            if config.epoch != epoch {
                return Ok(());
            }
            close(old);
            old.withdraw().map_err(|error| StoreError::of(id, &error))?;
            self.0.replaced.lock().insert(id);
            self.remove(old);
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
        let accepted = adopted.accept_config(cluster, config);
        // Another server may have the records that are still corrupt.
        adopted.ask_to_mend(None);
        accepted.map(drop).map_err(|error| StoreError::of(id, &error))
    }

    /// Takes over configurations, several at a time: each takes some syncs.
    pub fn configure_all(&self, cluster: ClusterId, configs: &[VolumeConfig]) -> Vec<CopyReport> {
        let reports = Mutex::new(Vec::new());
        in_parallel(configs, CONFIGURED_AT_ONCE, |config| {
            let report = self.configure(cluster, config.clone());
            reports.lock().extend(report);
        });
        reports.into_inner()
    }

    /// Takes over a configuration, makes the copy that it gives to this server, and says how far the
    /// log goes; nothing if there is none.
    fn configure(&self, cluster: ClusterId, config: VolumeConfig) -> Option<CopyReport> {
        let id = config.id;
        if self.0.replaced.lock().contains(&id) {
            let run = self.0.opener.shared.run;
            return Some(CopyReport { id, log: LogReport { run, epoch: config.epoch, tip: None } });
        }
        let is_given = config.state == VolumeState::Repairing { target: self.server() };
        if is_given
            && self.open_volume(id).is_none()
            && let Err(error) = self.create(cluster, config.clone())
        {
            tracing::error!("cannot create a replica of volume {id}: {error}");
            return None;
        }
        self.check_cluster(cluster).ok()?;
        // Files of another program are nobody's copy.
        let volume = self.open_volume(id).filter(|volume| !volume.is_foreign())?;
        match volume.accept_config(cluster, config) {
            Ok(log) => Some(CopyReport { id, log }),
            // On its way to the trash, where another one can be made in a moment, or busy.
            Err(error)
                if volume.condition() == Condition::Deleted
                    || error.kind() == io::ErrorKind::TimedOut =>
            {
                let run = self.0.opener.shared.run;
                Some(CopyReport { id, log: LogReport { run, epoch: Epoch(0), tip: None } })
            }
            Err(error) => {
                tracing::error!("cannot update the configuration of volume {id}: {error}");
                None
            }
        }
    }

    /// Something that a volume sent to another server is lost: the masters have to begin a new epoch.
    pub fn note_stuck(&self, id: VolumeId, to: ServerId) {
        if let Some(volume) = self.open_volume(id).filter(|volume| volume.config().names(to)) {
            volume.note_stuck();
            self.0.changed.send_replace(());
        }
    }
}
