//! An example of `client/README.md`.

use dulse_client::{Client, ClientError, Fid, LinkOptions};

pub async fn link_for_a_photo(client: &Client) -> Result<(Fid, String), ClientError> {
    let types = vec!["image/*".to_owned()];
    let options = LinkOptions { max_bytes: Some(20 << 20), types, ..Default::default() };
    let link = client.upload_link(&options).await?;
    Ok((link.fid, link.upload_url))
}
