//! An example of `client/README.md`.

use dulse_client::{Client, ClientError, Fid, UploadOptions};

pub async fn copy(from: &Client, fid: Fid, to: &Client) -> Result<Fid, ClientError> {
    let download = from.read(fid).await?;
    let info = download.info().clone();
    let options = UploadOptions { name: info.name, mime: info.mime, ..Default::default() };
    Ok(to.upload_stream(download.into_stream(), &options).await?.fid)
}
