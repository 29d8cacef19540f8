//! Elections and heartbeats: when they are due, and what slow disks need to win a vote.

pub(super) mod early_votes;
pub(super) mod ticker;
pub(super) mod timing;
pub(super) mod vote_hold;
