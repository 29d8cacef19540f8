//! Replicas whose files were removed, moved or replaced while the volume was open. Such files are
//! called *displaced*.
//!
//! - `probe`: detects displaced files. The replica is then damaged: it takes no writes, and the
//!   masters treat it as lost.
//! - `restore`: writes the files again from the open volume file, which has all that the replica
//!   acknowledged. Its log is unchanged, so it rejoins like a replica that was unreachable.

mod probe;
mod restore;

pub(in crate::engine) use self::probe::{Displacement, has_ended};
pub(crate) use self::{
    probe::{is_displaced, probe_unless_busy},
    restore::{restore_if_due, restore_now},
};
