//! The settings of a volume server, and their validation.

mod dir_limits;

use std::{num::NonZeroU64, path::PathBuf, str::FromStr, time::Duration};

use dulse_shared::{
    net::{address::ServerAddress, listening::Listening},
    size::ByteSize,
    wire::DiskType,
};
use sha2::{Digest, Sha256};

pub use self::dir_limits::{DirLimits, MinFreeSpace, parse_max_volumes};
use crate::format::OffsetWidth;

/// The settings of a volume server.
#[derive(Clone, Debug)]
pub struct VolumeServerConfig {
    /// The data directories, at least one.
    pub dirs: Vec<DirConfig>,
    /// The listen addresses, TLS settings and tokens.
    pub listening: Listening,
    /// The public port; 0 lets the system pick.
    pub port: u16,
    /// The cluster port; 0 lets the system pick.
    pub cluster_port: u16,
    /// The `host:port` that clients are given; by default the advertised address.
    pub public_url: Option<String>,
    /// The addresses of some of the masters. The server learns the others from them.
    pub masters: Vec<ServerAddress>,
    /// The server's data center.
    pub data_center: String,
    /// The server's rack in that data center.
    pub rack: String,
    /// Whether new volumes get 5-byte offsets.
    pub large_volumes: bool,
    /// The maximum size of a needle's data, in bytes.
    pub max_needle_bytes: u64,
    /// The schedule of scrubs and vacuums.
    pub routine: Routine,
    /// The rate limit for repair traffic, in bytes per second.
    pub repair_rate: NonZeroU64,
    /// How reads of volumes on other servers are handled.
    pub read_mode: ReadMode,
    pub options: VolumeOptions,
}

/// The settings of a volume server that have defaults.
#[derive(Clone, Copy, Debug, Default)]
pub struct VolumeOptions {
    /// Whether the public port refuses all requests for needles.
    pub s3_only: bool,
    /// Whether `owner` is trusted only if the masters' flag lists it, because a proxy may run as that
    /// user.
    pub distrusts_owner: bool,
    /// Whether a master in this process keeps its files in a data directory. If so, no remedy may
    /// advise moving that directory.
    pub is_beside_master: bool,
    /// Whether new files are stored as they are, even if they could be compressed.
    pub is_compression_off: bool,
    /// Whether `/startupz` fails until [`crate::VolumeServer::note_own_master`] is called.
    pub awaits_own_master: bool,
    pub(crate) feed_token: Option<FeedToken>,
}

impl VolumeOptions {
    /// Enables `/changes` for clients that present this bearer token.
    pub fn enable_change_feed(&mut self, token: &str) {
        self.feed_token = Some(FeedToken::new(token));
    }
}

/// The SHA-256 digest of the change feed's token. Comparing digests keeps the comparison's timing
/// from revealing the token.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FeedToken([u8; 32]);

impl FeedToken {
    pub(crate) fn new(token: &str) -> Self {
        Self(Sha256::digest(token).into())
    }
}

/// The schedule of automatic scrubs and vacuums.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Routine {
    /// The time within which every volume is scrubbed. If `None`, volumes are scrubbed only on
    /// request.
    pub scrub_interval: Option<Duration>,
    /// The scrub rate limit per disk, in bytes per second. `None` lets the server choose.
    pub scrub_bytes_per_sec: Option<NonZeroU64>,
    /// How long automatic scrubs and vacuums wait after the server starts.
    pub quiet_after_start: Duration,
    /// The garbage ratio, between 0 and 1, above which a volume is vacuumed. `None` vacuums only on
    /// request.
    pub garbage_threshold: Option<f64>,
}

/// How a server handles a read of a volume that it does not have.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReadMode {
    /// Forwards the read to a server that has the volume.
    #[default]
    Proxy,
    /// Redirects the client to a server that has the volume.
    Redirect,
    /// Reports that the volume is not found.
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

/// The settings of one data directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DirConfig {
    /// The directory's path. The directory is created if it is missing.
    pub path: PathBuf,
    /// The directory's disk type.
    pub disk: DiskType,
    /// The directory's volume limit and its reserve of free space.
    pub limits: DirLimits,
}

impl DirConfig {
    /// A directory with the default disk type and limits.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), disk: DiskType::default(), limits: DirLimits::default() }
    }

    /// Returns these settings with the given limits.
    #[must_use]
    pub fn with_limits(self, limits: DirLimits) -> Self {
        Self { limits, ..self }
    }
}

/// Checks that the offset width can address a volume of `limit_bytes` plus one needle of
/// `max_needle_bytes`.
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

/// The offset width of new volumes.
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
