//! Runs a command that is a client of a cluster, and turns its outcome into an exit status.

use std::io::ErrorKind;

use dulse_client::{ClientError, command::Outcome};
use dulse_process::{Exit, Signals, one_line, run_command, until_signal};

/// The signal that ends other programs when their output is closed.
pub(super) const SIGPIPE: i32 = 13;

/// Runs a command until it ends or a signal arrives. Dropping it removes its unfinished files.
pub(crate) fn run_interruptible(
    command: impl Future<Output = Result<(), Exit>>,
) -> Result<(), Exit> {
    run_command(until_signal(Box::pin(command)))
}

/// Runs a command that handles signals itself.
pub(crate) fn run_with_signals(
    command: impl AsyncFnOnce(Signals) -> Result<(), Exit>,
) -> Result<(), Exit> {
    run_command(Box::pin(async { command(Signals::listen()?).await }))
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
