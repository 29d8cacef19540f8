//! An example of `client/README.md`.

use std::error::Error;

use dulse_client::{Client, Fid, Source, UploadOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::new(&["127.0.0.1:9333"])?;
    store_and_fetch(&client).await
}

pub async fn store_and_fetch(client: &Client) -> Result<(), Box<dyn Error>> {
    let mut options = UploadOptions { name: Some("hello.txt".to_owned()), ..Default::default() };
    options.assign.collection = "notes".parse()?;
    let stored = client.upload(&Source::from("hello, world"), &options).await?;

    // Keep the fid in your database, not the URL: volumes move.
    let fid: Fid = stored.fid.to_string().parse()?;
    let max_bytes = 1 << 20;
    assert_eq!(client.read(fid).await?.into_bytes(max_bytes).await?, "hello, world");

    client.delete(fid).await?;
    Ok(())
}
