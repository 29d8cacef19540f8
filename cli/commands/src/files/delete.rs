//! `dulse delete`: deletes needles and prints their fids.

use std::path::PathBuf;

use clap::Args;
use dulse_cli_roles::flags::{ClientArgs, OutputArgs, parse_fid};
use dulse_client::files::client::Client;
use dulse_shared::{
    id::Fid,
    process::{Exit, Signals},
};
use futures_util::{StreamExt, stream};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

use super::{fid_list::with_listed_fids, safe_stop::run_to_safe_stop};
use crate::{output::say, runtime::succeed_if};

/// The maximum number of concurrent deletes. Each spends most of its time waiting for a disk.
const CONCURRENCY: usize = 64;

/// Delete files by their fids.
#[derive(Debug, Args)]
#[command(before_help = "Examples:\n  \
    dulse delete 3,01637037d6 3,02b4f1a2c9\n  \
    dulse delete --fids-file orphans.txt")]
pub struct DeleteArgs {
    /// Fids to delete, or the files' URLs.
    #[arg(required_unless_present = "fids_file", value_name = "FID|URL", value_parser = parse_fid)]
    fids: Vec<Fid>,
    /// File with fids, one to a line or in a CSV column named fid; - is standard input.
    #[arg(long, value_name = "FILE")]
    fids_file: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    master: ClientArgs,
}

impl DeleteArgs {
    pub(crate) async fn run(&self, mut signals: Signals) -> Result<(), Exit> {
        let fids = tokio::select! {
            fids = with_listed_fids(&self.fids, self.fids_file.as_deref()) => fids?,
            code = signals.next() => return Err(Exit::Interrupted(code)),
        };
        let client = self.master.connect_for_files()?;
        let delete =
            async |interrupted: &_| delete(&client, &fids, self.output.json, interrupted).await;
        let warning = "deletes were cut off, and may have succeeded: see `dulse undelete --help`";
        run_to_safe_stop(signals, delete, warning).await
    }
}

#[derive(Serialize)]
struct Deleted {
    fid: Fid,
    size: u64,
}

/// Deletes needles concurrently, and prints the deleted fids in order. A failure does not stop the remaining deletes.
/// Once `interrupted`, it begins no further delete.
async fn delete(
    client: &Client,
    fids: &[Fid],
    json: bool,
    interrupted: &CancellationToken,
) -> Result<(), Exit> {
    let mut is_complete = true;
    let delete = async |fid: &Fid| (*fid, client.delete(*fid).await);
    let fids = fids.iter().take_while(|_| !interrupted.is_cancelled());
    let mut outcomes = stream::iter(fids).map(delete).buffered(CONCURRENCY);
    while let Some((fid, outcome)) = outcomes.next().await {
        match outcome {
            Ok(size) => {
                say::defer_error(say::result(json, &Deleted { fid, size }, &fid.to_string()));
            }
            Err(error) => {
                say::error(&error);
                is_complete = false;
            }
        }
    }
    succeed_if(is_complete)
}
