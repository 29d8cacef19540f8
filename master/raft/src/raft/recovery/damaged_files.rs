//! Remembers that a master has rejoined after damage, for as long as it has its old files. The
//! cluster is whole again within seconds, and an operator must still learn of the disk.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use dulse_shared::disk::parent;
use tokio::{task::spawn_blocking, time::sleep};

use crate::raft::node::Raft;

/// The name prefix of the subdirectory that receives the files. A number follows it.
pub(super) const ASIDE_PREFIX: &str = "damaged-";
const POLL_PAUSE: Duration = Duration::from_secs(2);

/// Keeps `raft.damaged_files` current. Such files appear only before a start.
pub(in crate::raft) async fn watch(raft: &Raft) {
    loop {
        let dir = parent(&raft.path).to_owned();
        let found = spawn_blocking(move || find(&dir)).await.ok().flatten();
        raft.damaged_files.lock().clone_from(&found);
        if found.is_none() {
            return;
        }
        sleep(POLL_PAUSE).await;
    }
}

fn find(dir: &Path) -> Option<PathBuf> {
    let entries = fs::read_dir(dir).ok()?.flatten();
    let aside = entries.filter(|it| it.file_name().to_string_lossy().starts_with(ASIDE_PREFIX));
    aside.map(|entry| entry.path()).max()
}

/// The message for the status, if this master has damaged files.
pub(in crate::raft) fn warning(raft: &Raft) -> Option<String> {
    let aside = raft.damaged_files.lock().clone()?;
    Some(format!(
        "the disk of {} had a damaged database, and may fail: replace it, or check it and delete {}",
        parent(&raft.path).display(),
        aside.display()
    ))
}
