//! The rows that decide when a needle may be deleted: garbage queues, fid batches and holds.

pub mod batches;
pub mod garbage;
pub mod holds;
