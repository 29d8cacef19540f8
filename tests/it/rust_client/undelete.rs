//! The README's example of a listing and an undelete.

use std::time::{Duration, SystemTime};

use dulse_client::{Client, ClientError, Fid, ListOptions, Outcome, UndeleteOptions};

pub async fn all_fids(client: &Client) -> Result<Vec<Fid>, ClientError> {
    let mut fids = Vec::new();
    client.list(&ListOptions::default()).await?.for_each(|file| {
        fids.push(file.fid);
        Ok(())
    })?;
    Ok(fids)
}

pub async fn undo_last_hour(client: &Client, now: SystemTime) -> Result<Vec<Fid>, ClientError> {
    let since = Some(now - Duration::from_secs(3_600));
    let mut files = client.undelete(&UndeleteOptions { since, ..Default::default() }).await?.files;
    files.retain(|_, outcome| *outcome == Outcome::Restored);
    Ok(files.into_keys().collect())
}
