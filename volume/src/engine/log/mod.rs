//! How writes become durable: append → sync → index → visible → answer, in that order always.
//!
//! - `queue`, `waiting`, `thread`: what waits to be written, and the thread that commits it.
//! - `judge`: which writes pass, against the newest state. `commit`: the steps of the replica. `tail`:
//!   what they do to the files. `pending`: what is not committed yet.
//! - `snapshot`: all of it, for a server that is given a copy. `parcel`: what goes to other members.
//! - `volume_log`: the `Log` that the thread owns while it works. `checkpoint`: what a start reads.
//! - `append_records`, `fill`, `index_file`, [`sidecar`]: the files. `mend`: a record that the disk gives wrong.

mod append;
mod batching;
mod checkpoint;
mod commit;
mod existing;
mod fill;
mod index_file;
mod outbox;
mod pending;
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
    existing::Existing, fill::FillAhead, pending::Pending, thread::enqueue_all, volume_log::Log,
};

// Released names.
pub use self::{
    outbox::{Job as Errand, Outgoing as Parcel, SendQueue as Line},
    queue::Incoming as Heard,
    repair::{intact_record as sound_record, repair_record as mend},
    thread::deliver as hear,
};
