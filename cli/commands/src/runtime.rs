//! Runs a command that is a client of a cluster, and turns its outcome into an exit status.

use std::io::ErrorKind;

use dulse_cli_roles::command_log;
use dulse_client::ClientError;
use dulse_shared::process::{Exit, Signals, one_line};

use crate::calls::Outcome;

/// The number of SIGPIPE, the signal that ends other programs when their output is closed.
pub(super) const SIGPIPE: i32 = 13;

/// Runs a command until it ends or a signal arrives. A signal drops the command's future, which
/// removes its unfinished files.
pub fn run_interruptible(command: impl Future<Output = Result<(), Exit>>) -> Result<(), Exit> {
    run_with_signals(async |mut signals| {
        tokio::select! {
            outcome = command => outcome,
            code = signals.next() => Err(Exit::Interrupted(code)),
        }
    })
}

/// Runs a command that handles signals itself, on a single-threaded runtime, which is enough for a
/// client.
pub fn run_with_signals(
    command: impl AsyncFnOnce(Signals) -> Result<(), Exit>,
) -> Result<(), Exit> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Exit::Failed(format!("cannot start the async I/O runtime: {error}")))?;
    let command = Box::pin(async { command(Signals::listen()?).await });
    let outcome = runtime.block_on(command_log::logged(command));
    // A read from a terminal may block its thread indefinitely.
    runtime.shutdown_background();
    outcome
}

pub(super) fn to_exit(outcome: Result<Outcome, ClientError>) -> Result<(), Exit> {
    match outcome {
        Ok(Outcome::Done) => Ok(()),
        Ok(Outcome::Partial) => Err(Exit::Reported),
        // The reader has closed the pipe, as `head` does.
        Err(ClientError::Sink { source, .. }) if source.kind() == ErrorKind::BrokenPipe => {
            Err(Exit::Interrupted(SIGPIPE))
        }
        Err(error) => Err(Exit::Failed(one_line(&error))),
    }
}
