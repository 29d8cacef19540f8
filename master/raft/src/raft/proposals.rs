//! Proposes commands, with limits on their number, their size and their duration.

use std::time::Duration;

use tokio::sync::Semaphore;

use super::{error::ProposeError, type_config::Core};
use crate::cluster_state::{Outcome, desired::Proposal};

/// Concurrent proposals. Each stays in memory until it is applied.
const MAX_PROPOSALS: usize = 1_024;
/// The largest command, as JSON.
const MAX_COMMAND_BYTES: usize = 512 << 10;
/// A command that is not committed by then lacks a quorum.
const LIMIT: Duration = Duration::from_secs(5);

/// A new leader settles its predecessor's entries within a few round trips.
const HANDOVER_LIMIT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct Proposals {
    core: Core,
    places: Semaphore,
}

impl Proposals {
    pub(super) fn new(core: Core) -> Self {
        Self { core, places: Semaphore::new(MAX_PROPOSALS) }
    }

    /// Commits and applies `command`, and returns its outcome. Fails unless this master leads. A
    /// refusal by the state machine is an outcome, not an error.
    pub async fn propose(&self, command: impl Into<Proposal>) -> Result<Outcome, ProposeError> {
        let command = command.into();
        check_size(&command)?;
        let _place = self.places.try_acquire().map_err(|_| ProposeError::Overloaded)?;
        let written = tokio::time::timeout(LIMIT, self.core.client_write(command)).await;
        let written = written.map_err(|_| ProposeError::Unknown {
            reason: format!("the Raft commit timed out after {} s", LIMIT.as_secs()),
        })??;
        written.data.ok_or_else(|| ProposeError::Unknown {
            reason: "the Raft log entry was applied but returned no result".to_owned(),
        })
    }

    /// After a transfer of leadership, waits until the successor has decided the open proposals.
    pub(super) async fn await_outcomes(&self) {
        let decided = async {
            while self.places.available_permits() < MAX_PROPOSALS {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        drop(tokio::time::timeout(HANDOVER_LIMIT, decided).await);
    }
}

fn check_size(command: &Proposal) -> Result<(), ProposeError> {
    let encoded = serde_json::to_vec(command)
        .map_err(|error| ProposeError::Unknown { reason: error.to_string() })?;
    if encoded.len() > MAX_COMMAND_BYTES {
        return Err(ProposeError::TooLarge { bytes: encoded.len(), limit: MAX_COMMAND_BYTES });
    }
    Ok(())
}
