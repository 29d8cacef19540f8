//! `dulse collection list`: all collections with their sizes, and the trash.

use clap::Args;
use dulse_cli_roles::flags::{ClientArgs, OutputArgs};
use dulse_shared::{
    plural::counted,
    process::{Exit, failed},
    size::ByteSize,
};
use serde::{Deserialize, Serialize};

use crate::output::{add_table, say};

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

/// List the collections with their sizes, and the size of the trash.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse collection list --json")]
pub struct ListArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    master: ClientArgs,
}

impl ListArgs {
    /// Prints the collections. Their sizes count one replica of each volume.
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let client = self.master.connect(None)?;
        let list: CollectionList =
            client.fetch_from_master("/cluster/collections").await.map_err(failed)?;
        let count = counted(list.collections.len(), "collection");
        let mut text = format!("{count}, {} in the trash\n", ByteSize(list.trash_bytes));
        let head = ["COLLECTION", "VOLUMES", "CODED", "NEEDLES", "LIVE", "GARBAGE", "REPLICATION"];
        add_table(&mut text, head, list.collections.iter().map(row).collect());
        say::result(self.output.json, &list, text.trim_end())?;
        Ok(())
    }
}

/// Returns a collection's name for display. The default collection is `''`, as on the command line.
pub(crate) fn label(name: &str) -> &str {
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
