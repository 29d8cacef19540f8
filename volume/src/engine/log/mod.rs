//! A volume's log, and the commit path that makes writes durable.
//!
//! The order is always fence, append, sync, index, publish, acknowledge. A write passes through:
//!
//! 1. `queue`: the inbox of the volume's writer `thread`, which takes writes in batches
//!    (`batching`).
//! 2. `validate`: checks each `write` against the `existing` version of its needle, and encodes it.
//! 3. `commit`: steps the state machine of [`crate::replica`], and executes its actions.
//! 4. `tail`: those actions. It writes the records (`append`, `fill`), hands them to the other
//!    members (`outbox`), syncs, and publishes them to the map and the `index_file`.
//! 5. `pending`: holds the records and their clients until every member has acknowledged, or
//!    the volume has made no `progress` for too long.
//!
//! `volume_log` is the state that all of these share. `checkpoint` stores it in the [`sidecar`].
//! `buffered` lets replication read new records from memory. `snapshot` exposes the files for a
//! transfer, `follow` reads the log for the change feed and `increment` for backups.
//! `repair` overwrites a corrupt record, and `last_sector` moves the log's end past a bad sector.

mod append;
mod batching;
mod buffered;
mod checkpoint;
mod commit;
mod existing;
mod fill;
mod follow;
mod increment;
mod index_file;
mod last_sector;
mod outbox;
mod pending;
mod period;
mod progress;
mod queue;
mod repair;
pub mod sidecar;
mod snapshot;
mod tail;
mod thread;
mod validate;
mod volume_log;
mod write;

pub use self::{
    append::RecordBytes,
    fill::end_of_data,
    index_file::{IndexFile, load_rows},
    outbox::{Job, Outbox, Outgoing, Records, SendQueue},
    queue::{Incoming, Outcome, Queue},
    repair::{BadRecord, bad_record, intact_record, repair_record},
    snapshot::Snapshot,
    thread::{close, deliver, enqueue},
    write::{Write, WriteError, Written},
};
pub(in crate::engine) use self::{
    existing::ExistingVersion, fill::FillAhead, last_sector::is_filler_key, pending::Pending,
    progress::Progress, repair::overwrite_record, thread::enqueue_all, volume_log::Log,
};
pub(crate) use self::{
    follow::{LogGap, LogPage, LogPosition, follow},
    increment::{Committed, Increment},
    index_file::surviving_rows,
    period::begin_period,
    progress::report_receiving,
    repair::{is_current_for, locate_copy},
    thread::enqueue_if,
    write::PutCondition,
};
