//! What a volume server is told at start.

mod dir_limits;

use std::{num::NonZeroU64, path::PathBuf, str::FromStr, time::Duration};

use dulse_shared::{
    net::{address::ServerAddress, listening::Listening},
    size::ByteSize,
    wire::DiskType,
};

pub use self::dir_limits::{DirLimits, MinFreeSpace, parse_max_volumes};
use crate::format::OffsetWidth;

/// The settings of a volume server.
#[derive(Clone, Debug)]
pub struct VolumeServerConfig {
    /// The data directories, at least one.
    pub dirs: Vec<DirConfig>,
    /// Where it listens and what it shows there.
    pub listening: Listening,
    /// The public port; 0 lets the system pick.
    pub port: u16,
    /// The cluster port; 0 lets the system pick.
    pub cluster_port: u16,
    /// `host:port` that clients outside are told; the public address if none.
    pub public_url: Option<String>,
    /// Some of the masters, which name the others.
    pub masters: Vec<ServerAddress>,
    /// Where the server stands.
    pub data_center: String,
    /// Where in the data center it stands.
    pub rack: String,
    /// New volumes get 5-byte offsets.
    pub large_volumes: bool,
    /// The largest needle, in bytes of data.
    pub max_needle_bytes: u64,
    /// How volumes are read again from their disks.
    pub routine: Routine,
    /// Bytes a second that are sent to servers which lack them.
    pub repair_rate: NonZeroU64,
    /// What becomes of reads of volumes that are on other servers.
    pub read_mode: ReadMode,
}

/// What is done without being asked for.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Routine {
    /// Within this time every volume is read again; none scrubs only what is asked for.
    pub scrub_interval: Option<Duration>,
    /// Bytes that scrubs read in a second, at most, from each disk.
    pub scrub_bytes_per_sec: NonZeroU64,
    /// After a start, nothing routine is done for this long.
    pub quiet_after_start: Duration,
    /// The part of a volume file, above 0 and below 1, that is garbage before it is compacted; none
    /// compacts only what is asked for.
    pub garbage_threshold: Option<f64>,
}

/// What a server does with a read of a volume that it has not.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReadMode {
    /// Asks one that has it, and answers what that says.
    #[default]
    Proxy,
    /// Sends the client there.
    Redirect,
    /// Says that it is not here.
    Local,
}

impl FromStr for ReadMode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "proxy" => Ok(Self::Proxy),
            "redirect" => Ok(Self::Redirect),
            "local" => Ok(Self::Local),
            _ => Err("expected proxy, redirect or local"),
        }
    }
}

/// One data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DirConfig {
    /// Its path; made if missing.
    pub path: PathBuf,
    /// The kind of disk it lies on.
    pub disk: DiskType,
    /// What it may hold, and what it has to leave free.
    pub limits: DirLimits,
}

impl DirConfig {
    /// A directory on the usual kind of disk, with the usual limits.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), disk: DiskType::default(), limits: DirLimits::default() }
    }

    /// The same with other limits.
    #[must_use]
    pub fn with_limits(self, limits: DirLimits) -> Self {
        Self { limits, ..self }
    }
}

/// Checks that a volume at `limit_bytes` can still take one needle of `max_needle_bytes`.
pub fn check_volume_size_limit(
    limit_bytes: u64,
    max_needle_bytes: u64,
    large_volumes: bool,
) -> Result<(), String> {
    let width = offset_width(large_volumes);
    // A record adds less than 128 KiB of names, pairs and framing to its data.
    let highest = limit_bytes.saturating_add(max_needle_bytes).saturating_add(128 << 10);
    if highest <= width.max_bytes() {
        return Ok(());
    }
    let [limit, needle, addressable] =
        [limit_bytes, max_needle_bytes, width.max_bytes()].map(ByteSize);
    Err(format!(
        "the volume size limit ({limit}) plus the maximum needle size ({needle}) exceeds the \
         {addressable} that 4-byte offsets can address: lower --volume-size-limit, or pass \
         --large-volumes"
    ))
}

/// The offsets that new volumes get.
pub fn offset_width(large_volumes: bool) -> OffsetWidth {
    if large_volumes { OffsetWidth::Five } else { OffsetWidth::Four }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_must_leave_room_for_the_largest_needle() {
        let needle = 256 << 20;
        assert_eq!(check_volume_size_limit(30 << 30, needle, false), Ok(()));
        let error = check_volume_size_limit(32 << 30, needle, false).unwrap_err().to_string();
        assert!(error.contains("--volume-size-limit") && error.contains("--large-volumes"));
        assert_eq!(check_volume_size_limit(32 << 30, needle, true), Ok(()));
        assert!(check_volume_size_limit(9 << 40, needle, true).is_err());
    }
}
