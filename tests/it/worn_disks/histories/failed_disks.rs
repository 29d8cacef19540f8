//! The steps of a history in which a member's whole file system fails, while its volume is idle.

use dulse_volume::disk::simulated::Health;

use super::steps::History;
use crate::worn_disks::{commands::backup_words, server::Ending, volume::Stopped};

impl History {
    /// Lets the disk of one of two members fail. Its replica must be replaced without a command. A
    /// disk that still reads must first give up every file that the other replica lacks.
    pub(super) fn fail_replica(&mut self, server: usize, health: Health) -> Result<(), Stopped> {
        let Self { cluster, volume, .. } = self;
        let mut others = volume.await_members(cluster)?;
        others.retain(|other| *other != server);
        let disk = cluster.servers[server].disk.clone();
        disk.forgive();
        disk.set_health(health);
        if health == Health::Dead {
            let gone = volume.intact_keys_on(cluster, &[server]);
            let left = volume.intact_keys_on(cluster, &others);
            volume.lost.extend(gone.difference(&left));
        }
        volume.wait(cluster, &format!("the replica on {server} is replaced"), || {
            let members = volume.members(cluster);
            let is_replaced = members.len() == 2 && !members.contains(&server);
            if is_replaced { Ok(()) } else { Err(format!("{members:?}")) }
        })?;
        volume.verify(cluster)?;
        cluster.servers[server].end(Ending::Kill);
        volume.complete(cluster, &format!("cluster forget {} --yes", cluster.address(server)))?;
        cluster.add_server();
        Ok(())
    }

    /// Makes the disk of the only replica read-only. A backup must have every file that is not lost.
    /// The operator then repairs the file system, and restarts the server.
    pub(super) fn back_up_read_only_replica(&mut self, server: usize) -> Result<(), Stopped> {
        let Self { cluster, volume, .. } = self;
        let disk = cluster.servers[server].disk.clone();
        disk.forgive();
        disk.set_health(Health::ReadOnly);
        volume.wait(cluster, "the status names the disk", || {
            let findings = cluster.findings().concat();
            if findings.contains("DIRECTORY_FAILED") { Ok(()) } else { Err(findings) }
        })?;
        let backup = tempfile::tempdir().unwrap();
        volume.complete_or_refuse(cluster, &backup_words(backup.path()))?;
        volume.verify_backup(cluster, backup.path());
        disk.set_health(Health::Working);
        self.end_and_start(server, Ending::Kill, &[server]);
        Ok(())
    }
}
