//! Has a member scrub its replica before a foreign replica of the same volume is removed, because
//! the foreign one may have the only intact copy of a record.
//!
//! A scrub that finds corruption starts repairs, so it is repeated while the findings get fewer.
//! Nothing here waits: each heartbeat advances the work by one request. The leader's order is kept,
//! because the leader stops repeating it once the volume has opened without the foreign replica.

use std::{collections::HashMap, io, time::Duration};

use dulse_shared::{
    clock::{BootTime, Clock},
    id::VolumeId,
    net::{peer::PeerClient, routes},
    wire::{
        ScrubReport, StartScrub, VolumeScrub,
        awaited_job::{AwaitedJob, JobStatus},
        queries::JobQuery,
        replicas::SurplusReplica,
    },
};

const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failed request, and the time that the member has for repairs between scrubs.
const PAUSE: Duration = Duration::from_secs(5);

pub(super) type MemberScrubs = HashMap<VolumeId, MemberScrub>;

/// The scrubs of one member's replica.
#[derive(Debug)]
pub(super) struct MemberScrub {
    /// The first order that named the member. Its digest predates the volume's later writes.
    pub(super) order: SurplusReplica,
    progress: Progress,
}

#[derive(Debug, Default)]
struct Progress {
    awaited: Option<AwaitedJob>,
    /// The number of findings of the previous scrub, if there was one.
    previous_findings: Option<u64>,
    next_request_at: BootTime,
}

impl MemberScrub {
    pub(super) fn new(order: SurplusReplica) -> Self {
        Self { order, progress: Progress::default() }
    }

    /// Starts or polls a scrub on the order's member. Returns the last scrub's result once it is
    /// clean, or repairs have stopped to reduce its findings. Fails with `NotFound` if the member
    /// no longer has the volume.
    pub(super) async fn advance(
        &mut self,
        peers: &PeerClient,
        clock: &Clock,
    ) -> io::Result<Option<VolumeScrub>> {
        let Self { order: SurplusReplica { member, mark, .. }, progress } = self;
        if clock.boot() < progress.next_request_at {
            return Ok(None);
        }
        let response = if progress.awaited.is_some() {
            peers
                .fetch(
                    member,
                    routes::SCRUB_REPORT.with(&JobQuery { volume: Some(mark.volume) }),
                    TIMEOUT,
                )
                .await
        } else {
            let request = StartScrub { volume: Some(mark.volume) };
            peers.post(member, routes::START_SCRUB, &request, TIMEOUT).await
        };
        if response.is_err() {
            progress.next_request_at = clock.boot().plus(PAUSE);
        }
        let scrub = only_volume(response.map_err(io::Error::other)?)?;
        if progress.awaited.is_none() {
            progress.awaited = Some(AwaitedJob::of(&scrub.job));
            return Ok(None);
        }
        Ok(progress.is_final(&scrub, clock.boot()).then_some(scrub))
    }
}

impl Progress {
    /// Whether `polled` is the result to act on. If another scrub is needed, none is awaited
    /// afterwards.
    fn is_final(&mut self, polled: &VolumeScrub, now: BootTime) -> bool {
        let Some(awaited) = self.awaited else { return false };
        match awaited.status(&polled.job) {
            JobStatus::Pending => return false,
            JobStatus::Lost => {}
            JobStatus::Completed => {
                let findings = polled.more_findings.saturating_add(polled.findings.len() as u64);
                let has_stalled = self.previous_findings.is_some_and(|before| findings >= before);
                if findings == 0 || has_stalled {
                    return true;
                }
                self.previous_findings = Some(findings);
                self.next_request_at = now.plus(PAUSE);
            }
        }
        self.awaited = None;
        false
    }
}

fn only_volume(mut report: ScrubReport) -> io::Result<VolumeScrub> {
    let absent = || io::Error::new(io::ErrorKind::NotFound, "the member does not serve the volume");
    report.volumes.pop().ok_or_else(absent)
}

#[cfg(test)]
mod tests {
    use dulse_shared::{
        id::Collection,
        wire::{JobPhase, VolumeJob},
    };

    use super::*;

    /// Polls the scrub that was started after `completed_before` others.
    fn is_final(
        scrub: &mut Progress,
        completed_before: u64,
        (phase, completed): (JobPhase, u64),
        more_findings: u64,
    ) -> bool {
        let job = VolumeJob {
            volume: VolumeId::new(1).unwrap(),
            collection: Collection::default(),
            phase,
            done_bytes: 0,
            total_bytes: 0,
            completed,
        };
        scrub.awaited = Some(AwaitedJob { completed_before });
        let polled = VolumeScrub {
            job,
            repaired: 0,
            is_repairing: false,
            completed_at_secs: 1,
            findings: Vec::new(),
            more_findings,
        };
        scrub.is_final(&polled, BootTime::default())
    }

    #[test]
    fn only_a_scrub_that_ends_after_the_request_counts() {
        let mut scrub = Progress::default();
        assert!(!is_final(&mut scrub, 3, (JobPhase::Running, 3), 0));
        assert!(scrub.awaited.is_some());
        assert!(!is_final(&mut scrub, 3, (JobPhase::Idle, 0), 0));
        assert!(scrub.awaited.is_none(), "the member has restarted, so it is asked again");
        assert!(is_final(&mut scrub, 0, (JobPhase::Idle, 1), 0));
    }

    #[test]
    fn scrubs_are_repeated_while_repairs_reduce_their_findings() {
        let mut scrub = Progress::default();
        let ends = [(0, 3), (1, 2), (2, 2)].map(|(before, findings)| {
            is_final(&mut scrub, before, (JobPhase::Idle, before + 1), findings)
        });
        assert_eq!(ends, [false, false, true]);
    }
}
