//! `dulse collection list`: all collections with their sizes, and the trash.

use dulse_client::{error::ClientError, files::client::Client};
use dulse_shared::{plural::counted, size::ByteSize};
use serde::{Deserialize, Serialize};

use super::{Outcome, say, table::add_table};

#[derive(Serialize, Deserialize)]
struct CollectionList {
    collections: Vec<Collection>,
    trash_bytes: u64,
}

#[derive(Serialize, Deserialize)]
struct Collection {
    name: String,
    volumes: usize,
    coded_volumes: usize,
    #[serde(default)]
    unreported_volumes: usize,
    replication: Vec<String>,
    live_needles: u64,
    live_bytes: u64,
    garbage_bytes: u64,
}

/// Prints the collections. Their sizes count one replica of each volume.
pub async fn list_collections(client: &Client, json: bool) -> Result<Outcome, ClientError> {
    let list: CollectionList = client.fetch_from_master("/cluster/collections").await?;
    let count = counted(list.collections.len(), "collection");
    let mut text = format!("{count}, {} in the trash\n", ByteSize(list.trash_bytes));
    let head = ["COLLECTION", "VOLUMES", "CODED", "NEEDLES", "LIVE", "GARBAGE", "REPLICATION"];
    add_table(&mut text, head, list.collections.iter().map(row).collect());
    say::result(json, &list, text.trim_end())?;
    Ok(Outcome::Done)
}

/// Returns a collection's name for display. The default collection is `''`, as on the command line.
pub(super) fn label(name: &str) -> &str {
    if name.is_empty() { "''" } else { name }
}

fn row(collection: &Collection) -> [String; 7] {
    let bound = if collection.unreported_volumes > 0 { "at least " } else { "" };
    [
        label(&collection.name).to_owned(),
        collection.volumes.to_string(),
        collection.coded_volumes.to_string(),
        format!("{bound}{}", collection.live_needles),
        format!("{bound}{}", ByteSize(collection.live_bytes)),
        format!("{bound}{}", ByteSize(collection.garbage_bytes)),
        collection.replication.join(", "),
    ]
}
