//! Elections and heartbeats: when they are due, and what slow disks need to win a vote.

pub(super) mod suspend;
pub(super) mod ticker;
pub(super) mod timing;
pub(super) mod vote_hold;
