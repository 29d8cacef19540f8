//! Runs a command that is a client of a cluster, until it ends or a signal stops it.

use dulse_cli_roles::command_log;
use dulse_shared::{
    net::peer::connect_patiently,
    process::{Exit, Signals},
};

/// Like [`run_interruptible`], for a long command, which gives each connection more time.
pub(crate) fn run_patiently(command: impl Future<Output = Result<(), Exit>>) -> Result<(), Exit> {
    connect_patiently();
    run_interruptible(command)
}

/// Runs a command until it ends or a signal arrives. A signal drops the command's future, which
/// removes its unfinished files.
pub(crate) fn run_interruptible(
    command: impl Future<Output = Result<(), Exit>>,
) -> Result<(), Exit> {
    run_with_signals(async |mut signals| {
        tokio::select! {
            outcome = command => outcome,
            code = signals.next() => Err(Exit::Interrupted(code)),
        }
    })
}

/// Runs a command that handles signals itself, on a single-threaded runtime, which is enough for a
/// client.
pub(crate) fn run_with_signals(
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

/// The end of a command that has already reported each of its failures.
pub(crate) fn succeed_if(is_complete: bool) -> Result<(), Exit> {
    if is_complete { Ok(()) } else { Err(Exit::Reported) }
}
