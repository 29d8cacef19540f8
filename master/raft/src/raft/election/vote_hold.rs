//! Gives an election on slow disks the time that it needs.
//!
//! A candidate needs two more syncs after its voters have stored their votes, and a rival would
//! begin the next term meanwhile. So a master that has spent time on a vote *holds* it for a
//! multiple of that time: it calls no election, and refuses pre-votes for anybody else. On a fast
//! disk, a hold ends long before the next election is due. A hold only delays elections, so safety
//! does not depend on it.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::raft::type_config::LeaderId;

/// The length of a hold, as a multiple of the time spent on the vote: the candidate's two syncs,
/// and a margin.
const HOLD_FACTOR: u32 = 3;
/// The longest hold. It covers two syncs on the slowest disk that does not count as stalled.
pub(in crate::raft) const MAX_HOLD: Duration = Duration::from_secs(6);

/// The candidate that this master waits for. Clones share the hold.
#[derive(Clone, Default)]
pub(in crate::raft) struct VoteHold(Arc<Mutex<Option<Held>>>);

#[derive(Clone, Copy)]
struct Held {
    candidate: LeaderId,
    until: Instant,
}

impl VoteHold {
    /// Begins to hold a vote for `candidate`, while it is stored.
    pub(in crate::raft) fn begin(&self, candidate: LeaderId) -> PendingVote<'_> {
        let began = Instant::now();
        *self.0.lock() = Some(Held { candidate, until: began + MAX_HOLD });
        PendingVote { hold: self, candidate, began, remaining: Duration::ZERO }
    }

    /// The candidate and term whose vote is held now.
    pub(in crate::raft) fn candidate(&self) -> Option<LeaderId> {
        self.0.lock().filter(|held| Instant::now() < held.until).map(|held| held.candidate)
    }
}

/// A vote that is being stored. Dropping it unfinished ends the hold.
pub(in crate::raft) struct PendingVote<'a> {
    hold: &'a VoteHold,
    candidate: LeaderId,
    began: Instant,
    remaining: Duration,
}

impl PendingVote<'_> {
    /// Extends the hold in proportion to the time that the vote took.
    pub(in crate::raft) fn finish(mut self) {
        self.remaining = (self.began.elapsed() * HOLD_FACTOR).min(MAX_HOLD);
    }
}

impl Drop for PendingVote<'_> {
    fn drop(&mut self) {
        let mut held = self.hold.0.lock();
        if let Some(held) = held.as_mut().filter(|held| held.candidate == self.candidate) {
            held.until = Instant::now() + self.remaining;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::type_config::NodeId;

    fn candidate(term: u64) -> LeaderId {
        LeaderId { term, voted_for: NodeId::random() }
    }

    #[test]
    fn a_vote_is_held_in_proportion_to_the_time_that_it_took_up_to_a_limit() {
        let ms = Duration::from_millis;
        for (took, least) in [(ms(600), ms(1_800)), (ms(9_000), MAX_HOLD)] {
            let hold = VoteHold::default();
            let mut pending = hold.begin(candidate(1));
            let finished = Instant::now();
            pending.began = finished - took;
            pending.finish();
            let until = hold.0.lock().unwrap().until;
            assert!((finished + least..=Instant::now() + MAX_HOLD).contains(&until));
        }
    }

    #[test]
    fn an_abandoned_vote_ends_only_its_own_hold() {
        let hold = VoteHold::default();
        let rival = candidate(2);
        let own = hold.begin(candidate(2));
        let stored = hold.begin(rival);
        drop(own);
        assert_eq!(hold.candidate(), Some(rival));
        drop(stored);
        assert_eq!(hold.candidate(), None);
    }
}
