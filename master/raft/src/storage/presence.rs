//! Stops a master whose database is no longer at its path, even while the master writes nothing.
//!
//! The master's next start would not find what it has acknowledged, so it must not count as a
//! working master.

use std::{future::pending, io, path::Path, time::Duration};

use dulse_shared::{
    clock::Clock,
    disk::{DiskFailure, PinnedPath},
};
use tokio::{task::spawn_blocking, time::sleep};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until two checks in a row find that the file is no longer at `path`, and returns the error
/// message.
pub(crate) async fn await_loss(path: &Path) -> String {
    // A simulated database has no file.
    let Ok(pinned) = PinnedPath::new(path) else { return pending().await };
    let mut has_failed = false;
    loop {
        let next_tick = Clock::System.until_tick(CHECK_INTERVAL);
        sleep(if has_failed { CHECK_INTERVAL } else { next_tick }).await;
        let pinned = pinned.clone();
        match spawn_blocking(move || pinned.check()).await {
            // The disk has failed, which its probe reports.
            Ok(Err(error)) if DiskFailure::Unreadable.caused(&error) => has_failed = false,
            Ok(Err(error)) if has_failed => return describe_loss(&error),
            checked => has_failed = matches!(checked, Ok(Err(_))),
        }
    }
}

/// Formats the error for a master's file that is no longer at its path, with the remedy.
pub(crate) fn describe_loss(error: &io::Error) -> String {
    format!(
        "the master cannot use its files: {error}; mount the disk or put the files back, and \
         start it again"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_check_that_fails_after_a_stall_is_repeated_a_whole_interval_later() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("raft.redb");
        std::fs::write(&path, b"").unwrap();
        let stall = async {
            std::fs::remove_file(&path).unwrap();
            // Blocks the runtime's only thread past one tick, until shortly before the next.
            std::thread::sleep(Clock::System.until_tick(CHECK_INTERVAL) + CHECK_INTERVAL * 3 / 4);
            Clock::System.boot()
        };
        let (reason, resumed) = tokio::join!(biased; await_loss(&path), stall);
        assert!(reason.contains("cannot use its files"), "{reason}");
        let waited = Clock::System.since(resumed);
        assert!(waited >= CHECK_INTERVAL, "{waited:?}");
    }
}
