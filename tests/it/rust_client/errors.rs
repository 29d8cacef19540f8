//! An example of `client/README.md`.

use std::time::Duration;

use dulse_client::{Client, ClientError, ErrorKind, Fid, Timeouts};

pub async fn exists(client: &Client, fid: Fid) -> Result<bool, ClientError> {
    let mut timeouts = Timeouts::default();
    timeouts.read = Duration::from_secs(10);
    match client.clone().with_timeouts(timeouts).head(fid).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}
