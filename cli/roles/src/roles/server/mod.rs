//! `dulse server`: masters, volume servers and an S3 gateway in one process.
//!
//! [`assembly`] builds it. Only the storage under the gateway differs with the number of directories:
//!
//! | | [`one_disk`] | [`disks`] |
//! |---|---|---|
//! | Roles | One volume server, and one master ([`own_master`]) | A volume server per disk, and one or three masters |
//! | Ports | The roles' own, and may be 0 | The process's, which routes to roles on the ports after them |
//! | A role that fails | Ends the process | Is restarted |
//! | A directory that is a backup | Is restored | Is refused |
//!
//! On a machine that `--peers` does not list ([`membership`]), either runs without a master.
//! With `--master-dir`, the masters' state is outside the data directories: [`master_dirs`].

mod assembly;
mod disks;
mod master_dirs;
mod membership;
mod one_disk;
mod own_master;
mod plan;
mod storage;
mod unused_store;

pub use assembly::run_server;
pub use disks::is_listed_on;
pub use master_dirs::MasterDirs;
