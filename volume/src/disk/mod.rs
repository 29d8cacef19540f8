//! The only place that touches files.

mod data_dir;
mod file;
mod names;
mod open_dirs;
mod real;
mod room;
pub mod simulated;
mod space;
mod trash;

pub use data_dir::{DataDir, DataDirError, IDENTITY_FILE, Identity};
pub use file::{
    CACHED_AS_ONE_BYTES, DirEntry, Disk, FileRange, Lock, NoFile, OpenMode, Room, VolumeFile,
    durable_replace, read_exact_at, read_small_file, replace_file, staged_path, write_all_at,
    write_file,
};
pub use names::VolumeName;
pub(crate) use open_dirs::open_data_dirs_on;
pub use open_dirs::{cluster_of, identity_of, open_data_dirs};
pub use real::{RealDisk, RealFile};
pub(crate) use room::FileSystems;
pub(crate) use space::{Claim, DirSpace, NoSpace};
pub use trash::{Trash, TrashedVolume};
