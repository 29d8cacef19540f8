//! The steps of a history that end with a surplus replica, other than a move and a drain.
//!
//! Whatever discards a replica, those that stay must then have every file: a later scrub might repair
//! them from the trash, but only while that lasts.

use super::steps::History;
use crate::worn_disks::{commands::Outcome, server::Ending, volume::Stopped};

/// The free space of a simulated disk that is not short of it.
const AMPLE_BYTES: u64 = 1 << 40;

impl History {
    /// The command that sets the replication. A collection's setting hides the default for good, so a
    /// history changes only one of them.
    pub(super) fn replication_words(&mut self, replicas: usize, kept: usize) -> String {
        let placement = format!("00{}", replicas - 1);
        if self.seed % 5 == 4 {
            // The name of the default collection is empty.
            return format!("collection replication  {placement} --yes");
        }
        let keep = format!(" --keep {}", self.cluster.address(kept));
        let keep = self.pick(&[&keep[..], ""]);
        format!("cluster set-replication {placement}{keep} --yes")
    }

    pub(super) fn set_replicas(&mut self, words: &str, replicas: usize) -> Result<(), Stopped> {
        if self.volume.set_replicas(&self.cluster, words, replicas)? == Outcome::Refused {
            self.note("refusal", String::new());
        } else if self.volume.has_losses() {
            // Nothing is discarded, but the only replica must not restart with a damaged sidecar.
            self.volume.scrub(&self.cluster)?;
        }
        Ok(())
    }

    /// Makes the disk of the member `source` so small that a balance moves its replica.
    pub(super) fn balance(&mut self, source: usize) -> Result<(), Stopped> {
        let Self { cluster, volume, .. } = self;
        // During a repair of the volume, the balance would move the ballast instead.
        if !volume.await_members(cluster)?.contains(&source) {
            return Ok(());
        }
        // A balance never takes a server's last volume, because the target would then be fuller.
        let query =
            format!("collection=ballast&replication=000&dataNode={}", cluster.address(source));
        volume.wait(cluster, "the ballast is created", || {
            let grown = cluster.ask_master(&format!("/vol/grow?count=1&{query}"));
            if grown["count"] == 1 { Ok(()) } else { Err(grown.to_string()) }
        })?;
        let disk = &cluster.servers[source].disk;
        let size_bytes = volume.size_bytes(cluster, source).unwrap_or(0);
        let files = disk.paths().into_iter().filter_map(|path| disk.contents(&path));
        let used_bytes: u64 = files.map(|bytes| bytes.len() as u64).sum();
        // A balance ignores a difference of less than a twentieth of the disk.
        let must_move = used_bytes < 14 * size_bytes && !volume.has_losses();
        disk.limit_free_bytes(3 * size_bytes);
        let has_moved = || !volume.members(cluster).contains(&source);
        let balanced = volume.repeat(cluster, "cluster balance", |end| {
            (end.is_success == Some(true) && (has_moved() || !must_move)).then(has_moved)
        });
        disk.limit_free_bytes(AMPLE_BYTES);
        volume.complete(cluster, "collection delete ballast --yes")?;
        if balanced? {
            self.note("balanced replica", format!("of {source}"));
        }
        Ok(())
    }

    /// Stops a member until its replica is replaced, so that it returns with a surplus one.
    pub(super) fn return_late(&mut self, server: usize) -> Result<(), Stopped> {
        self.cluster.servers[server].disk.forgive();
        self.cluster.servers[server].end(Ending::Stop);
        let replaced = self.volume.await_members(&self.cluster);
        self.cluster.servers[server].start();
        replaced.map(drop)
    }

    /// Waits until those of the `former` members that have left have no replica, and asserts that the
    /// members then have every file. Lost files keep a replica for ever.
    pub(super) fn await_discards(&mut self, former: &[usize]) -> Result<(), Stopped> {
        let Self { cluster, volume, .. } = self;
        let members = volume.await_members(cluster)?;
        let has_left = |server: &&usize| !members.contains(server);
        let left: Vec<usize> = former.iter().filter(has_left).copied().collect();
        if left.is_empty() || volume.has_losses() || volume.is_coded(cluster) {
            return Ok(());
        }
        volume.wait(cluster, &format!("the replicas on {left:?} are discarded"), || {
            let is_kept = |server: &usize| {
                cluster.servers[*server].is_running()
                    && !volume.dat(cluster, *server).bytes.is_empty()
            };
            let members = volume.members(cluster);
            let kept = left.iter().find(|server| is_kept(server) && !members.contains(server));
            kept.map_or(Ok(()), |server| Err(format!("{server} keeps its replica")))
        })?;
        volume.assert_intact_on(cluster, &volume.members(cluster));
        self.note("discard", format!("on {left:?}"));
        Ok(())
    }
}
