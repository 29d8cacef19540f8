//! The flags of `dulse changes`, which follows the change feed.

use std::{io::ErrorKind, path::PathBuf, time::Duration};

use clap::Args;
use dulse_cli_roles::flags::{ChangesTokenArgs, ClientArgs, parse_duration};
use dulse_shared::process::Exit;

use super::follower::{ChangesRequest, changes};
use crate::output::say::CLOSED_PIPE;

const MIN_INTERVAL: Duration = Duration::from_millis(10);

/// Print the uploads and deletes of files stored by fid, as JSON lines.
///
/// The output begins with the existing files. A line with "op":"reset" means that a volume's files
/// are listed again, for example because changes were missed.
#[derive(Debug, Args)]
#[command(before_help = "Example:\n  \
    dulse changes --changes-token-file changes.token --cursor-file cursors.json >> changes.jsonl")]
pub struct ChangesArgs {
    /// File that keeps the position between runs [default: start from the beginning].
    #[arg(long, value_name = "FILE")]
    cursor_file: Option<PathBuf>,
    /// Exit after printing the changes so far.
    #[arg(long)]
    once: bool,
    /// Pause between two polls, at least 10ms.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = parse_pause)]
    interval: Duration,
    #[command(flatten)]
    token: ChangesTokenArgs,
    #[command(flatten)]
    master: ClientArgs,
}

impl ChangesArgs {
    pub(crate) async fn run(self) -> Result<(), Exit> {
        let token = self.token.read()?.ok_or_else(|| {
            Exit::Usage("the change feed needs its token: pass --changes-token-file".to_owned())
        })?;
        let Self { cursor_file, interval, once, .. } = self;
        let request = ChangesRequest { token, cursor_file, interval, once };
        changes(&self.master.connect(None)?, &request).await.map_err(|error| match error.kind() {
            ErrorKind::BrokenPipe => CLOSED_PIPE,
            _ => Exit::Failed(error.to_string()),
        })
    }
}

fn parse_pause(text: &str) -> Result<Duration, String> {
    let pause = Some(parse_duration(text)?).filter(|pause| *pause >= MIN_INTERVAL);
    pause.ok_or_else(|| "must be at least 10ms".to_owned())
}
