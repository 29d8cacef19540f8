//! `dulse volume show`: one volume with its replicas and shards.

use clap::Args;
use dulse_cli_roles::flags::{ClientArgs, OutputArgs};
use dulse_shared::{
    id::VolumeId,
    process::{Exit, failed},
    size::ByteSize,
    terminal::escaped,
    wire::VolumeReport,
};
use serde::Deserialize;

use crate::{
    collection::label,
    output::{add_table, say},
};

#[derive(Deserialize)]
struct Volume {
    collection: String,
    replication: String,
    erasure_coding: Option<String>,
    ttl: String,
    disk: String,
    state: String,
    reason: String,
    replicas: Vec<Replica>,
    shards: Vec<Shard>,
}

#[derive(Deserialize)]
struct Replica {
    server: String,
    role: String,
    state: String,
    report: Option<VolumeReport>,
}

#[derive(Deserialize)]
struct Shard {
    server: String,
    state: String,
}

/// Show a volume's state, replicas and shards.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse volume show 3")]
pub struct ShowArgs {
    /// The volume's id, which is the part of a fid before the comma.
    #[arg(value_name = "ID")]
    volume: VolumeId,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    master: ClientArgs,
}

impl ShowArgs {
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let client = self.master.connect(None)?;
        let path = format!("/cluster/volumes/{}", self.volume);
        if self.output.json {
            say::json(
                &client.fetch_from_master::<serde_json::Value>(&path).await.map_err(failed)?,
            )?;
        } else {
            say::report(
                render(&client.fetch_from_master(&path).await.map_err(failed)?).trim_end(),
            )?;
        }
        Ok(())
    }
}

fn render(volume: &Volume) -> String {
    let state = format!("{}: it {}", volume.state.replace('_', " "), volume.reason);
    let fields = [
        ("state", &*state),
        ("collection", label(&volume.collection)),
        ("replication", &volume.replication),
        ("coding", volume.erasure_coding.as_deref().unwrap_or_default()),
        ("TTL", &volume.ttl),
        ("disk type", &volume.disk),
    ];
    let present = fields.iter().filter(|(_, value)| !value.is_empty());
    let mut text = String::new();
    text.extend(present.map(|(name, value)| format!("{name:<13}{}\n", escaped(value))));
    let head = ["REPLICA", "ROLE", "STATE", "FILE SIZE", "NEEDLES", "GARBAGE"];
    add_table(&mut text, head, volume.replicas.iter().map(replica_row).collect());
    let shards = volume.shards.iter().enumerate();
    let shards = shards
        .map(|(number, shard)| [number.to_string(), shard.server.clone(), shard.state.clone()]);
    add_table(&mut text, ["SHARD", "SERVER", "STATE"], shards.collect());
    text
}

fn replica_row(replica: &Replica) -> [String; 6] {
    let cell = |of: fn(&VolumeReport) -> String| replica.report.as_ref().map_or("-".to_owned(), of);
    [
        replica.server.clone(),
        replica.role.clone(),
        replica.state.replace('_', " "),
        cell(|report| ByteSize(report.size_bytes).to_string()),
        cell(|report| report.live_needles.to_string()),
        cell(|report| ByteSize(report.garbage_bytes).to_string()),
    ]
}
