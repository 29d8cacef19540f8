//! Restores a key, a prefix or a bucket from the rows and needles of a backup.
//!
//! An existing bucket gets only current versions, as new uploads (`current`). A deleted bucket is
//! created again (`destination`), and gets every version at its old position (`history`).
//!
//! Each write is conditional on the key being as the decision saw it, so a concurrent write wins.
//! A dry run makes the same decisions, and omits the writes.

mod attempts;
mod backup_keys;
mod current;
mod damage;
mod destination;
mod history;
mod principals;
mod request;
mod run;
mod task;
mod transfer;

pub use backup_keys::{Presence, presence};
pub use request::{
    Amount, KeyScope, ObjectTarget, Omission, Outcome, RestoreReport, RestoreRequest,
};
pub use run::restore_objects;
