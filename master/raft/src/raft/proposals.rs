//! Proposes commands, with limits on their number, their size and their duration.

use std::{pin::pin, sync::Arc, time::Duration};

use tokio::{sync::Semaphore, time::timeout};

use super::{error::ProposeError, status::Status, type_config::Core};
use crate::cluster_state::{Outcome, desired::Proposal};

/// The maximum number of concurrent proposals. Each stays in memory until it is applied.
const MAX_PROPOSALS: usize = 1_024;
/// The maximum size of a command, as JSON.
const MAX_COMMAND_BYTES: usize = 512 << 10;
/// The timeout for committing a command while no quorum confirms this leader.
pub(super) const LIMIT: Duration = Duration::from_secs(5);
/// The longer commit timeout that applies while a quorum confirms this leader. The command then
/// waits for a disk, which may be a follower's.
const STALLED_LIMIT: Duration = Duration::from_secs(60);

/// The maximum wait for pending proposals after a transfer of leadership. The new leader decides
/// them within a few round trips.
const HANDOVER_LIMIT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct Proposals {
    core: Core,
    places: Semaphore,
    /// The node's status, present only if proposals should keep waiting for a slow disk.
    status: Option<Arc<Status>>,
}

impl Proposals {
    pub(super) fn new(core: Core) -> Self {
        Self { core, places: Semaphore::new(MAX_PROPOSALS), status: None }
    }

    /// Makes proposals wait longer while this master remains the leader. Used for clients' commands,
    /// where waiting is better than an unknown outcome.
    pub(super) fn outlasting_stalls(self, status: Arc<Status>) -> Self {
        Self { status: Some(status), ..self }
    }

    /// Commits and applies `command`, and returns its outcome. Fails unless this master leads. A
    /// refusal by the state machine is an outcome, not an error.
    pub async fn propose(&self, command: impl Into<Proposal>) -> Result<Outcome, ProposeError> {
        let command = command.into();
        check_size(&command)?;
        let _place = self.places.try_acquire().map_err(|_| ProposeError::Overloaded)?;
        let mut writing = pin!(self.core.client_write(command));
        let mut waited = Duration::ZERO;
        let written = loop {
            if let Ok(written) = timeout(LIMIT, &mut writing).await {
                break written?;
            }
            waited += LIMIT;
            if waited >= STALLED_LIMIT || !self.waits_for_disk() {
                let reason = format!("the Raft commit timed out after {} s", waited.as_secs());
                return Err(ProposeError::Unknown { reason });
            }
        };
        written.data.ok_or_else(|| ProposeError::Unknown {
            reason: "the Raft log entry was applied but returned no result".to_owned(),
        })
    }

    fn waits_for_disk(&self) -> bool {
        self.status.as_ref().is_some_and(|status| status.is_elected())
    }

    /// Waits, after a transfer of leadership, until the new leader has decided the pending
    /// proposals.
    pub(super) async fn await_outcomes(&self) {
        let decided = async {
            while self.places.available_permits() < MAX_PROPOSALS {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        drop(timeout(HANDOVER_LIMIT, decided).await);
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
