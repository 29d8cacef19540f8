//! Elections and heartbeats: when they are due, and what slow disks need to win a vote.

mod early_votes;
pub(super) mod ticker;
pub(super) mod timing;
pub(super) mod vote_hold;
