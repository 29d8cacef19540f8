//! What differs between Linux and macOS, behind one set of names.
//!
//! - `linux`, `macos`: information about the system and its file systems.
//! - `linux_sockets`: the owner of a socket.
//! - `linux_io`: control over the page cache and sockets.
//! - `portable_io`: the same functions as no-ops. The feature `portable-io` selects them on Linux
//!   too, for tests.
//!
//! Syncs need nothing here: on macOS, `File::sync_all` and `File::sync_data` are `F_FULLFSYNC`.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(all(target_os = "linux", not(feature = "portable-io")))]
mod linux_io;
#[cfg(target_os = "linux")]
mod linux_sockets;
#[cfg(target_os = "macos")]
mod macos;
#[cfg(any(not(target_os = "linux"), feature = "portable-io"))]
mod portable_io;
mod space;
#[cfg(test)]
mod tests;

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(all(target_os = "linux", not(feature = "portable-io")))]
pub use linux_io::*;
#[cfg(target_os = "linux")]
pub(crate) use linux_sockets::{socket_owner, unmapped_uid};
#[cfg(target_os = "macos")]
pub use macos::*;
#[cfg(any(not(target_os = "linux"), feature = "portable-io"))]
pub use portable_io::*;
pub use space::{Space, StoragePool};
