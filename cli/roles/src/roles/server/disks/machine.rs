//! The configuration and state that all tasks of a server with several disks share.

use std::{path::PathBuf, sync::Arc, time::Duration};

use dulse_master::MasterConfig;
use dulse_shared::net::{address::ServerAddress, metrics::Metrics};
use dulse_volume::VolumeServerConfig;
use parking_lot::Mutex;

use super::state::{DiskCondition, MachineState};
use crate::{roles::server::master_dirs::MasterDirs, routing::disks::LiveRoles};

/// The interval at which tasks poll the shared state of the disks.
pub(super) const TICK: Duration = Duration::from_millis(100);

pub(super) struct Machine {
    /// The absolute paths of the data directories, in the order of `--dir`.
    pub(super) dirs: Vec<PathBuf>,
    /// The configuration of each directory's volume server, in the order of `--dir`.
    pub(super) volumes: Vec<VolumeServerConfig>,
    /// The configuration of each master in this process. A master's directory is chosen each time
    /// that it starts.
    pub(super) masters: Vec<MasterConfig>,
    /// The directories of `--master-dir`. With them, no master runs on a data disk.
    pub(super) master_dirs: Option<MasterDirs>,
    pub(super) metrics: Metrics,
    pub(super) state: Mutex<MachineState>,
    pub(super) live: Arc<LiveRoles>,
}

impl Machine {
    pub(super) fn master_address(&self, master: usize) -> ServerAddress {
        let MasterConfig { listening, port, cluster_port, .. } = &self.masters[master];
        ServerAddress {
            host: listening.advertise.clone(),
            port: *port,
            cluster_port: *cluster_port,
        }
    }

    /// Why a disk, or a role on it, has failed. None if neither has.
    pub(super) fn failure(&self, disk: usize) -> Option<String> {
        let state = self.state.lock();
        let disk = &state.disks[disk];
        match &disk.condition {
            DiskCondition::Failed(why) => Some(why.clone()),
            _ => disk.volume_failure.clone().or_else(|| disk.master_failure.clone()),
        }
    }

    /// A message for each disk that has failed or has a failed role.
    pub(super) fn failures(&self) -> Vec<String> {
        let message = |(disk, dir): (usize, &PathBuf)| {
            let why = self.failure(disk)?;
            let config = &self.volumes[disk];
            let host = &config.listening.advertise;
            let port = config.port;
            Some(format!("disk {} ({host}:{port}) has failed: {why}", dir.display()))
        };
        let mut messages: Vec<String> = self.dirs.iter().enumerate().filter_map(message).collect();
        let failures = self.state.lock().master_dir_failures.clone();
        for (master, dir) in self.master_dirs.iter().flat_map(MasterDirs::paths).enumerate() {
            if let Some(why) = failures.get(&master) {
                let address = self.master_address(master);
                messages
                    .push(format!("disk {} (master {address}) has failed: {why}", dir.display()));
            }
        }
        messages
    }
}
