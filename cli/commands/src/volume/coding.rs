//! `dulse volume encode`, `decode` and `shards`.

use std::time::Duration;

use clap::Args;
use dulse_cli_roles::flags::{AdminArgs, OutputArgs};
use dulse_client::{error::ClientError, files::client::Client, retry::poll_progress};
use dulse_shared::{
    eprintln,
    id::VolumeId,
    plural::counted,
    process::{Exit, failed, progress_bar::Bar},
    shell::ShellCommand,
    size::ByteSize,
    terminal::escaped,
    wire::{ChangeCoding, CodedVolume, CodingStage, CodingStatus, ErasureCode, ShardState},
};

use crate::{
    output::{add_table, say},
    runtime::succeed_if,
};

/// The polling interval.
const PAUSE: Duration = Duration::from_millis(100);

/// Erasure-code volumes now, or change their code.
///
/// An erasure-coded volume serves reads and deletes, and refuses uploads. The work continues if
/// this command is interrupted; run it again to see progress.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse volume encode 3 4 5\n  \
    dulse volume encode 3 --code 4+2")]
pub struct EncodeArgs {
    /// The volumes' ids.
    #[arg(value_name = "ID", required = true)]
    volumes: Vec<VolumeId>,
    /// Data and parity shards; with one parity shard, a second failure before the repair loses the volume
    /// [default: that of --erasure-coding, or the automatic one].
    #[arg(long, value_name = "K+M")]
    code: Option<ErasureCode>,
    #[command(flatten)]
    admin: AdminArgs,
}

impl EncodeArgs {
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let change = |&volume: &VolumeId| ChangeCoding::Encode { volume, code: self.code };
        let changes: Vec<_> = self.volumes.iter().map(change).collect();
        change_coding(&self.admin.connect()?, &changes).await
    }
}

/// Turn erasure-coded volumes back into replicated ones, or cancel their encoding.
///
/// They are then exempt from automatic coding until `dulse volume encode`.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  dulse volume decode 3")]
pub struct DecodeArgs {
    /// The volumes' ids.
    #[arg(value_name = "ID", required = true)]
    volumes: Vec<VolumeId>,
    #[command(flatten)]
    admin: AdminArgs,
}

impl DecodeArgs {
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let change = |&volume: &VolumeId| ChangeCoding::Decode { volume };
        let changes: Vec<_> = self.volumes.iter().map(change).collect();
        change_coding(&self.admin.connect()?, &changes).await
    }
}

/// Encodes or decodes volumes one after the other, and waits for each.
async fn change_coding(client: &Client, changes: &[ChangeCoding]) -> Result<(), Exit> {
    let mut are_all_done = true;
    for change in changes {
        match convert(client, *change).await {
            Ok(Ok(done)) => say::line(&done)?,
            Ok(Err(failure)) => {
                eprintln!("{failure}");
                are_all_done = false;
            }
            Err(error) if changes.len() > 1 => {
                eprintln!("{error}");
                are_all_done = false;
            }
            Err(error) => return Err(failed(error)),
        }
    }
    succeed_if(are_all_done)
}

/// Encodes or decodes one volume, and waits for the end. The inner result is the message for the
/// operator: `Ok` for success, and `Err` for a failure that left the volume's data unchanged.
async fn convert(
    client: &Client,
    change: ChangeCoding,
) -> Result<Result<String, String>, ClientError> {
    let (ChangeCoding::Encode { volume: id, .. } | ChangeCoding::Decode { volume: id }) = change;
    let mut status = client.erasure_coding(Some(change)).await?;
    let code = find(&status, id).map(|volume| volume.code);
    if matches!(change, ChangeCoding::Encode { .. })
        && code.is_some_and(|code| code.parity_shards() == 1)
    {
        eprintln!(
            "warning: with one parity shard, a second failure before the repair loses volume {id}"
        );
    }
    let mut display = ProgressDisplay::default();
    loop {
        if let Some(end) = end_of(change, code, &status) {
            display.clear();
            return Ok(end);
        }
        display.show(id, &status);
        status = poll_progress(PAUSE, || client.erasure_coding(None)).await?;
    }
}

fn find(status: &CodingStatus, id: VolumeId) -> Option<&CodedVolume> {
    status.volumes.iter().find(|volume| volume.id == id)
}

fn failure_of(status: &CodingStatus, id: VolumeId) -> Option<&str> {
    status.failures.iter().find(|failure| failure.volume == id).map(|failure| &*failure.error)
}

/// Returns the success or failure message of `change`, or `None` while it is still running. `code`
/// is the erasure code with which an encoding began.
fn end_of(
    change: ChangeCoding,
    code: Option<ErasureCode>,
    status: &CodingStatus,
) -> Option<Result<String, String>> {
    let (id, is_encoding) = match change {
        ChangeCoding::Encode { volume, .. } => (volume, true),
        ChangeCoding::Decode { volume } => (volume, false),
    };
    let Some(volume) = find(status, id) else {
        let encode = ShellCommand::new("dulse volume encode").arg(id.to_string());
        let replicated = format!("volume {id} is replicated, and stays so until `{encode}`");
        return Some(if is_encoding { Err(abandoned(status, id)) } else { Ok(replicated) });
    };
    match (is_encoding, volume.stage) {
        (true, CodingStage::Coded) if Some(volume.code) != code => Some(Err(abandoned(status, id))),
        (true, CodingStage::Coded) if volume.log_replicas >= volume.wanted_log_replicas => {
            let CodedVolume { code, logical_bytes, .. } = *volume;
            Some(Ok(format!(
                "volume {id} ({}) is erasure-coded as {code}",
                ByteSize(logical_bytes)
            )))
        }
        (true, CodingStage::Decoding)
        | (false, CodingStage::Encoding | CodingStage::Switching | CodingStage::Coded) => {
            Some(Err(format!("another command has changed the coding of volume {id}")))
        }
        _ => None,
    }
}

fn abandoned(status: &CodingStatus, id: VolumeId) -> String {
    let reason = failure_of(status, id).unwrap_or("the encoding was interrupted or cancelled");
    format!("cannot encode volume {id}: {reason}; its data is unchanged")
}

/// Shows the progress of an encoding or decoding: a line for each step, and a bar while a long step
/// runs.
#[derive(Default)]
struct ProgressDisplay {
    line: String,
    bar: Option<Bar>,
}

impl ProgressDisplay {
    fn show(&mut self, id: VolumeId, status: &CodingStatus) {
        let Some(volume) = find(status, id) else { return };
        let line = match (failure_of(status, id), volume.progress) {
            (Some(failure), _) => format!("volume {id}: {failure}; retrying"),
            (None, Some(progress)) => format!("volume {id}: {}", progress.task),
            (None, None) if volume.stage == CodingStage::Coded => {
                format!("volume {id}: copying its stub to more servers")
            }
            (None, None) => return,
        };
        if line != self.line {
            self.clear();
            eprintln!("{line}");
            self.line = line;
        }
        if let Some(progress) = volume.progress.filter(|progress| progress.total_bytes > 0) {
            let bar = self.bar.get_or_insert_with(|| Bar::new("", Some(progress.total_bytes)));
            bar.advance(progress.done_bytes);
        }
    }

    fn clear(&mut self) {
        if let Some(bar) = self.bar.take() {
            bar.clear();
        }
    }
}

/// List the erasure-coded volumes, or the shards of one.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse volume shards\n  \
    dulse volume shards 3 --json")]
pub struct ShardsArgs {
    /// Show the shards of this volume.
    #[arg(value_name = "ID")]
    volume: Option<VolumeId>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

impl ShardsArgs {
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let client = self.admin.connect()?;
        let volume = self.volume;
        let mut status = client.erasure_coding(None).await.map_err(failed)?;
        status.volumes.retain(|coded| volume.is_none_or(|id| coded.id == id));
        status.failures.retain(|failure| volume.is_none_or(|id| failure.volume == id));
        say::result(self.output.json, &status, render(&status, volume.is_some()).trim_end())?;
        let unknown = volume.filter(|_| status.volumes.is_empty());
        if let Some(id) = unknown {
            eprintln!("volume {id} is not erasure-coded");
        }
        succeed_if(unknown.is_none())
    }
}

pub(crate) fn savings_line(status: &CodingStatus) -> String {
    let CodingStatus { policy, saved_bytes, coded_volumes, .. } = status;
    let effect = if *saved_bytes < 0 { "more than replicas" } else { "saved" };
    let size = ByteSize(saved_bytes.unsigned_abs());
    format!("coding    {policy}, {} coded, {size} {effect}\n", counted(coded_volumes, "volume"))
}

/// Describes the space that erasure coding saves, and how many failure domains the cluster can
/// lose.
pub(crate) fn summary(status: &CodingStatus) -> String {
    let CodingStatus { failure_domains, tolerated_master_failures, .. } = status;
    let mut text = savings_line(status);
    if let Some(tolerated) = status.tolerated_failures {
        text += &format!(
            "tolerates losing {tolerated} of {failure_domains} failure domains (data), and \
             {tolerated_master_failures} of the masters (availability)\n"
        );
    }
    text
}

fn render(status: &CodingStatus, with_shards: bool) -> String {
    let mut text = summary(status);
    text.extend(
        status
            .failures
            .iter()
            .map(|failure| format!("volume {}: {}\n", failure.volume, escaped(&failure.error))),
    );
    let head = ["VOLUME", "COLLECTION", "CODE", "STATE", "SHARDS", "TOLERATES", "SIZE", "STORED"];
    add_table(&mut text, head, status.volumes.iter().map(volume_row).collect());
    for volume in status.volumes.iter().filter(|_| with_shards) {
        let rows = volume.shards.iter().enumerate().map(|(number, shard)| {
            [number.to_string(), shard.server.clone(), format!("{:?}", shard.state).to_lowercase()]
        });
        add_table(&mut text, ["SHARD", "SERVER", "STATE"], rows.collect());
    }
    text
}

fn volume_row(volume: &CodedVolume) -> [String; 8] {
    let intact = volume.shards.iter().filter(|shard| shard.state == ShardState::Intact).count();
    let state = match volume.progress {
        Some(at) => format!(
            "{} ({} %)",
            at.task,
            (at.done_bytes * 100).checked_div(at.total_bytes).unwrap_or(0)
        ),
        None => volume.stage.words().to_owned(),
    };
    [
        volume.id.to_string(),
        volume.collection.to_string(),
        volume.code.to_string(),
        state,
        format!("{intact} of {}", volume.shards.len()),
        volume
            .tolerated_failures
            .map_or_else(|| "unreadable".to_owned(), |count| count.to_string()),
        ByteSize(volume.logical_bytes).to_string(),
        ByteSize(volume.stored_bytes).to_string(),
    ]
}
