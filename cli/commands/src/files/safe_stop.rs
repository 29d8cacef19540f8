//! Lets a command finish its requests in progress after a signal.

use std::time::Duration;

use dulse_shared::{
    eprintln,
    process::{Exit, Signals},
};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How long the requests in progress may take after a signal, unless a second one arrives.
const FINISH_LIMIT: Duration = Duration::from_secs(10);

/// Runs a command that a signal asks to stop, so that it can account for its requests in progress.
/// Prints `warning` if it has to be cut off.
pub(super) async fn run_to_safe_stop(
    mut signals: Signals,
    command: impl AsyncFnOnce(&CancellationToken) -> Result<(), Exit>,
    warning: &str,
) -> Result<(), Exit> {
    let interrupted = CancellationToken::new();
    let mut running = Box::pin(command(&interrupted));
    let code = tokio::select! {
        outcome = &mut running => return outcome,
        code = signals.next() => code,
    };
    interrupted.cancel();
    tokio::select! {
        outcome = running => if let Err(Exit::Failed(error)) = outcome {
            eprintln!("error: {error}");
        },
        _ = timeout(FINISH_LIMIT, signals.next()) => eprintln!("{warning}"),
    }
    Err(Exit::Interrupted(code))
}
