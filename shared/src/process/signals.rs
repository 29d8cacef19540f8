//! The signals that stop a command or a server.

use tokio::signal::unix::{Signal, SignalKind, signal};

use super::Exit;

pub fn listen_for(kind: SignalKind) -> Result<Signal, Exit> {
    signal(kind).map_err(|error| Exit::Failed(format!("cannot listen for signals: {error}")))
}

/// A listener for SIGTERM and SIGINT.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    pub fn listen() -> Result<Self, Exit> {
        Ok(Self {
            interrupt: listen_for(SignalKind::interrupt())?,
            terminate: listen_for(SignalKind::terminate())?,
        })
    }

    /// Waits for the next signal, and returns its number.
    pub async fn next(&mut self) -> i32 {
        tokio::select! {
            _ = self.interrupt.recv() => SignalKind::interrupt().as_raw_value(),
            _ = self.terminate.recv() => SignalKind::terminate().as_raw_value(),
        }
    }
}
