//! Ends the uploads whose links have expired.
//!
//! Before a primary creates a draft, it leaves a *reminder* on its disk: an empty file in `drafts`, named by
//! the fid and the link's expiry. It later asks whichever server is then the primary to delete the fid,
//! provided that it is still a draft.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use axum::http::Request;
use dulse_shared::{
    id::Fid,
    wire::{Code, Problem},
};

use super::draft::Upload;
use crate::{
    disk::{DataDir, OpenMode},
    http::{chunk_deletes::send_delete, delete::ONLY_DRAFT, state::PublicPort},
    io::blocking::on_blocking_pool,
};

const DIRECTORY: &str = "drafts";
/// How long a draft outlasts its link. A PATCH that began in time may still run, and clocks differ.
pub(in crate::http) const GRACE_SECS: u64 = 3600;
const INTERVAL: Duration = Duration::from_secs(20);

/// Durably leaves the reminder of an upload.
pub(super) async fn leave(upload: &Upload, expires_at_secs: u64) -> Result<(), Problem> {
    let volume = upload.volume.clone();
    let name = format!("{}.{expires_at_secs}", upload.fid);
    let left = on_blocking_pool(move || {
        let files = volume.dir().files();
        let directory = volume.dir().path().join(DIRECTORY);
        files.create_dir(&directory)?;
        files.open(&directory.join(name), OpenMode::WriteOrCreate)?.sync_data()?;
        files.sync_dir(&directory)
    });
    left.await.map_err(|error| {
        Problem::new(
            Code::VolumeUnavailable,
            format!("cannot begin the upload: {error}; try again"),
        )
    })
}

/// Follows this server's reminders, until the process stops.
pub(in crate::http) async fn end_abandoned_uploads(port: PublicPort) {
    let port = port.for_trusted_clients();
    let store = &port.settings.store;
    loop {
        tokio::time::sleep(store.shared().clock.until_tick(INTERVAL)).await;
        let Some(now_secs) = store.shared().clock_trust.secs_to_delete_by() else { continue };
        for dir in store.data_dirs().iter().filter(|dir| dir.liveness().is_in_service()) {
            if let Err(error) = follow(&port, dir, now_secs).await {
                tracing::warn!(
                    "cannot end the abandoned uploads of {}: {error}",
                    dir.path().display()
                );
            }
        }
    }
}

/// A reminder stays until its fid is known to have no draft.
async fn follow(port: &PublicPort, dir: &Arc<DataDir>, now_secs: u64) -> io::Result<()> {
    let listed = dir.clone();
    for (fid, path) in on_blocking_pool(move || due(&listed, now_secs)).await? {
        let request = Request::delete(format!("/{fid}?{ONLY_DRAFT}=true")).body(());
        match send_delete(port.clone(), request.map_err(io::Error::other)?.into_parts().0).await {
            Ok(()) => {
                let files = dir.files().clone();
                on_blocking_pool(move || files.remove(&path)).await?;
            }
            Err(why) => tracing::debug!(volume = %fid.volume, "cannot delete a draft yet: {why}"),
        }
    }
    Ok(())
}

fn due(dir: &DataDir, now_secs: u64) -> io::Result<Vec<(Fid, PathBuf)>> {
    let directory = dir.path().join(DIRECTORY);
    let entries = match dir.files().list(&directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let if_due = |name: &str| {
        let (fid, expires_at_secs) = name.split_once('.')?;
        let is_due = expires_at_secs.parse::<u64>().ok()?.saturating_add(GRACE_SECS) <= now_secs;
        is_due.then_some((fid.parse().ok()?, directory.join(name)))
    };
    Ok(entries.iter().filter_map(|entry| if_due(&entry.name)).collect())
}
