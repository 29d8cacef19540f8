//! Whole servers on real disks that are destroyed, fill up or are slow. No acknowledged file is lost.

mod destroyed;
mod ext4;
mod files;
mod full;
#[cfg(target_os = "linux")]
mod pools;
pub(crate) mod read_only;
mod slow;
mod slow_masters;
mod small_files;
