//! The private messages between servers, the framing of their calls, and the tests of disks and
//! the runtimes that several crates share.
//!
//! Their JSON must stay readable during a rolling upgrade, so a new field needs a default, and a
//! new variant needs a feature level.

pub mod access;
pub mod awaited_job;
pub mod body_custody;
pub mod call;
pub mod chunk_mark;
pub mod clock_report;
pub mod coding_poll;
pub mod corruption;
pub mod dedicated_runtime;
pub mod disk_probe;
pub mod disk_progress;
pub mod erase;
pub mod heartbeat;
pub mod inventory;
pub mod json_request;
pub mod listing;
pub mod marks;
pub mod needle_restore;
pub mod pending_copies;
pub mod replicas;
pub mod server_state;
pub mod staging;
pub mod status;
pub mod undelete;
pub mod upload_query;
pub mod verification;
pub mod wrong_port;
