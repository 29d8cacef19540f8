//! Data directories and their files. No other module touches the file system.
//!
//! - `file`: the [`Disk`] and [`VolumeFile`] traits. `real` and [`simulated`] implement them.
//! - `bad_sectors`: tells a worn disk's errors from others. `zero_filled`: reads past them.
//! - `direct_writer`: long writes past the page cache. `platform`: what only Linux offers.
//! - `read_queue`: the clients' reads that wait for the disk.
//! - `data_dir`, `identity`, `open_dirs`, `names`: directories, their identity, and the names in them.
//! - `mount_guard`, `presence`: whether paths still name the open directories and files.
//!   `probe_schedule`: which are checked when.
//! - `dirty`: the volumes of a directory that have changed.
//! - `capacity`, `space`: free space and its admission control. `trash`: deleted files.
//! - `set_aside`: replicas that are kept for an operator.
//! - `shard_file`, `stub`: the files of erasure-coded volumes. `seaweedfs_shards`: those of
//!   SeaweedFS.

mod bad_sectors;
mod capacity;
mod client_use;
mod data_dir;
mod direct_writer;
mod dirty;
mod file;
mod identity;
mod json_file;
pub(crate) mod log_ends;
mod mount_guard;
mod names;
mod open_dirs;
mod platform;
pub(crate) mod presence;
mod probe_schedule;
mod read_queue;
mod real;
mod releases;
pub(crate) mod seaweedfs_shards;
mod set_aside;
mod shard_file;
pub mod simulated;
mod space;
pub(crate) mod stub;
#[cfg(test)]
mod test_dir;
pub(crate) mod token_file;
mod trash;
mod zero_filled;

pub use bad_sectors::is_bad_sector;
pub(crate) use bad_sectors::{
    BadSectors, SectorDisk, bad_sector_across, end_of_bad_sector, write_unless_bad_edges,
};
pub(crate) use capacity::FileSystems;
pub(crate) use client_use::ClientUse;
pub use data_dir::{DataDir, DataDirError, IDENTITY_FILE};
pub(crate) use direct_writer::DirectWriter;
pub(crate) use dirty::DirtyFlag;
pub use file::{
    CACHED_AS_ONE_BYTES, Capacity, DirEntry, Disk, FileRange, Lock, NoFile, OpenMode, VolumeFile,
    durable_replace, read_exact_at, read_small_file, replace_file, staged_path, write_all_at,
    write_file,
};
pub(crate) use file::{begin_reading_only, read_exact_once, read_until_error};
pub use identity::Identity;
pub(crate) use json_file::JsonFile;
pub use mount_guard::MountGuard;
pub use names::VolumeName;
pub(crate) use open_dirs::open_data_dirs_on;
pub use open_dirs::{cluster_of, identity_of, open_data_dirs, share_a_server};
pub use presence::FileStamp;
pub(crate) use probe_schedule::ProbeSchedule;
pub use read_queue::ReadQueue;
pub(crate) use read_queue::{MAX_WINDOW_BYTES, QueuedRead};
pub use real::{RealDisk, RealFile};
pub(crate) use releases::VacuumYield;
pub(crate) use set_aside::{Entry as SetAsideEntry, SetAside};
pub(crate) use shard_file::{ShardFile, parse_shard_name, shard_name};
pub(crate) use space::{Claim, DirSpace, NoSpace, SpaceShortage, SpoolClaim};
pub(crate) use stub::Stub;
#[cfg(test)]
pub(crate) use test_dir::test_dir;
pub(crate) use trash::SavedFile;
pub use trash::{Trash, TrashedVolume};
pub(crate) use zero_filled::ZeroFilled;
