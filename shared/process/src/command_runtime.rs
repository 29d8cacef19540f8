//! The event loop of a command. It is not generic, so that it is compiled here, with optimization.

use std::pin::Pin;

use crate::{exit::Exit, signals::Signals};

pub type Command<'a> = Pin<Box<dyn Future<Output = Result<(), Exit>> + 'a>>;

/// A client needs only one thread.
pub fn run_command(command: Command<'_>) -> Result<(), Exit> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Exit::Failed(format!("cannot start the async I/O runtime: {error}")))?;
    let outcome = runtime.block_on(command);
    // A read from a terminal may block its thread indefinitely.
    runtime.shutdown_background();
    outcome
}

/// Drops the command if a signal arrives.
pub fn until_signal(command: Command<'_>) -> Command<'_> {
    Box::pin(async {
        let mut signals = Signals::listen()?;
        tokio::select! {
            outcome = command => outcome,
            code = signals.next() => Err(Exit::Interrupted(code)),
        }
    })
}
