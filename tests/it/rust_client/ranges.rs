//! An example of `client/README.md`.

use dulse_client::{Bytes, Client, ClientError, Fid};

pub async fn last_bytes(client: &Client, fid: Fid, count: u64) -> Result<Bytes, ClientError> {
    let size = client.head(fid).await?.size.unwrap_or(0);
    let download = client.read_range(fid, size.saturating_sub(count)..size).await?;
    download.into_bytes(count).await
}
