//! Decides from a volume server's reports whether a scrub or a vacuum that was started has ended.
//! Pure.

use crate::wire::{JobPhase, VolumeJob};

/// A job that was started on one volume. Jobs have no ids, so it is recognized by the volume's
/// count of completed jobs.
#[derive(Clone, Copy, Debug)]
pub struct AwaitedJob {
    pub completed_before: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JobStatus {
    Pending,
    /// The job has finished or failed. A later one may be running.
    Completed,
    /// The volume is idle without having completed the job, so its server has restarted.
    Lost,
}

impl AwaitedJob {
    /// The job that `started` describes, in the response to the request that started it.
    pub fn of(started: &VolumeJob) -> Self {
        Self { completed_before: started.completed }
    }

    /// The job's status, according to a later report about its volume.
    pub fn status(self, polled: &VolumeJob) -> JobStatus {
        if polled.completed > self.completed_before {
            JobStatus::Completed
        } else if polled.phase == JobPhase::Idle {
            JobStatus::Lost
        } else {
            JobStatus::Pending
        }
    }
}
