//! `dulse cluster events`: prints cluster events, one per line.

use std::time::Duration;

use clap::Args;
use dulse_cli_roles::flags::{ClientArgs, OutputArgs};
use dulse_client::{error::ClientError, files::client::Client};
use dulse_shared::{
    process::{Exit, failed},
    terminal::escaped,
};
use serde::{Deserialize, Serialize};

use crate::output::{
    say::{self, PrintError},
    utc::to_second,
};

/// The polling interval when following events.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
struct EventList {
    events: Vec<ListedEvent>,
}

#[derive(Serialize, Deserialize)]
struct ListedEvent {
    at_ms: u64,
    /// The event's kind, kept as a string because a newer master may have more kinds.
    kind: String,
    server: String,
    text: String,
}

/// Show cluster events: servers joining and leaving, elections and volume changes.
#[derive(Debug, Args)]
#[command(
    before_help = "Examples:\n  dulse cluster events\n  dulse cluster events --follow --json"
)]
pub struct EventsArgs {
    /// Keep printing new events.
    #[arg(long, short)]
    follow: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    master: ClientArgs,
}

impl EventsArgs {
    pub(super) async fn run(&self) -> Result<(), Exit> {
        let client = self.master.connect(None)?;
        let mut seen_ms = 0;
        let mut told = fetch(&client, seen_ms).await.map_err(failed)?;
        loop {
            for event in &told.events {
                print(event, self.output.json)?;
                seen_ms = event.at_ms;
            }
            if !self.follow {
                return Ok(());
            }
            told = next(&client, seen_ms).await;
        }
    }
}

async fn fetch(client: &Client, seen_ms: u64) -> Result<EventList, ClientError> {
    client.fetch_from_master(&format!("/cluster/events?since={seen_ms}&kinds=all")).await
}

/// Polls until a master responds. Only the first error is printed.
async fn next(client: &Client, seen_ms: u64) -> EventList {
    let mut is_told = false;
    loop {
        tokio::time::sleep(PAUSE).await;
        match fetch(client, seen_ms).await {
            Ok(told) => return told,
            Err(error) if !is_told => {
                say::error(&error);
                is_told = true;
            }
            Err(_) => {}
        }
    }
}

fn print(event: &ListedEvent, json: bool) -> Result<(), PrintError> {
    let at = to_second(event.at_ms / 1_000).unwrap_or_default();
    say::result(
        json,
        event,
        &format!("{at}  {:<15}  {}", event.kind.replace('_', " "), escaped(&event.text)),
    )
}
