//! Runs the [`DiskProbe`] of a data directory through its [`Disk`](crate::disk::Disk).

use std::{
    io::{self, IoSlice},
    sync::Arc,
    time::Duration,
};

use dulse_shared::{
    clock::Clock,
    disk::probe::{DiskProbe, TestFile},
};
use tokio::time::sleep;

use super::{fail_while_serving, stall::DiskLiveness};
use crate::disk::VolumeFile;

/// How often the probe's task looks whether the directory has failed. It wakes with the heartbeats.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

struct SpoolFile(Arc<dyn VolumeFile>);

impl TestFile for SpoolFile {
    fn write(&self, data: &[u8]) -> io::Result<()> {
        self.0.write_vectored_at(&[IoSlice::new(data)], 0).map(drop)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn read_from_disk(&self) -> io::Result<()> {
        self.0.forget_cached(0..self.0.direct_alignment() as u64)?;
        self.0.read_at(&mut [0], 0).map(drop)
    }
}

impl DiskLiveness<'_> {
    /// Tests the directory's disk, and fails the directory if the disk does. Calls `on_change` after
    /// that, and whenever the disk's status changes. Ends once the directory has failed for any
    /// reason, because its path may then lead into an empty mount point.
    pub(crate) async fn watch(self, on_change: impl Fn() + Sync) {
        let dir = self.0;
        let files = dir.files.clone();
        let probe = DiskProbe::new(dir.progress.clone(), &dir.path, move |path| {
            Ok(Box::new(SpoolFile(files.spool(path)?)))
        });
        let watching = probe.clone().watch(|| {
            if let Some(reason) = probe.failure() {
                fail_while_serving(dir, &reason);
            }
            on_change();
        });
        let failed = async {
            while dir.failure().is_none() {
                sleep(Clock::System.until_tick(POLL_INTERVAL)).await;
            }
        };
        tokio::select! {
            () = watching => {}
            () = failed => {}
        }
    }
}
