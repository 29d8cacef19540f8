//! The marker file that says that `dulse minio` has served a data directory with a root key.
//!
//! A server that lost its variables would otherwise open the store to MinIO's default key. Listening
//! only on loopback does not prevent that, because a proxy may publish the port.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use dulse_shared::process::Exit;
use dulse_volume::disk::{RealDisk, durable_replace};
use tokio::{
    task::spawn_blocking,
    time::{Instant, timeout_at},
};

use crate::{flags::is_minio, roles::mounts::is_initialized};

/// The marker's name. Only its existence counts. The extension is one that every release allows in
/// a directory without data.
pub(in crate::roles) const FILE: &str = "root-key.dulse";
const TEXT: &str = "This store has a root key, so `dulse minio` does not start without one.\n";
/// How long a start waits for its markers, because one stalled disk of several must not stop it.
const WRITE_LIMIT: Duration = Duration::from_secs(5);

/// The data directories that get the marker. The default has none.
#[derive(Default)]
pub(in crate::roles) struct RootKeyMarker(Vec<PathBuf>);

impl RootKeyMarker {
    /// Refuses MinIO's default key if one of `dirs` has the marker. Nothing is written to disk.
    pub(in crate::roles) fn examine(dirs: &[PathBuf], has_default_key: bool) -> Result<Self, Exit> {
        if !is_minio() {
            return Ok(Self::default());
        }
        if !has_default_key {
            return Ok(Self(dirs.to_vec()));
        }
        match dirs.iter().find(|dir| dir.join(FILE).exists()) {
            Some(dir) => Err(Exit::Usage(format!(
                "the store in {} had a root key, but none is set now, and with MinIO's well-known \
                 default anyone could read it: set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD. An empty \
                 variable counts as unset",
                dir.display()
            ))),
            None => Ok(Self::default()),
        }
    }

    /// Writes the missing markers. Call this once the storage has opened its directories. A failure
    /// is only logged, so that a full or failed disk does not stop the server.
    pub(in crate::roles) async fn leave(&self) {
        let deadline = Instant::now() + WRITE_LIMIT;
        let start = |dir: &PathBuf| {
            let dir = dir.clone();
            spawn_blocking(move || write(&dir))
        };
        let writes: Vec<_> = self.0.iter().map(start).collect();
        for (dir, write) in self.0.iter().zip(writes) {
            if timeout_at(deadline, write).await.is_err() {
                tracing::warn!("the disk of {} is slow to take {FILE}", dir.display());
            }
        }
    }
}

fn write(dir: &Path) {
    let path = dir.join(FILE);
    // A directory without an identity may be a mount point without its disk.
    if is_initialized(dir)
        && !path.exists()
        && let Err(error) = durable_replace(&RealDisk, &path, TEXT.as_bytes())
    {
        tracing::warn!(
            "cannot write {}: {error}. Create it yourself, so that a start without the root key is \
             refused",
            path.display()
        );
    }
}
