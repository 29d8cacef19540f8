//! An example of `client/README.md`.

use dulse_client::{Client, ClientError, Fid, NeedleInfo, UploadOptions};

pub async fn copy(from: &Client, fid: Fid, to: &Client) -> Result<Fid, ClientError> {
    let download = from.read(fid).await?;
    let NeedleInfo { name, mime, metadata, .. } = download.info().clone();
    let options = UploadOptions { name, mime, metadata, ..Default::default() };
    Ok(to.upload_stream(download.into_stream(), &options).await?.fid)
}
