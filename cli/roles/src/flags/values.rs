//! Parsers for the values of flags: directories, fids, sizes, intervals and ratios.

use std::{num::NonZeroU64, path::PathBuf, time::Duration};

use dulse_client::fid_list;
use dulse_master::check_copies;
use dulse_shared::{
    id::{Fid, ParseTtlError, ReplicaPlacement, Ttl},
    net::public_url::HOST_PLACEHOLDER,
    size::{ByteSize, ParseByteSizeError},
    wire::DiskType,
};

use dulse_shared::duration::parse_duration;

use super::paths::listed_dir;

/// The smallest size that is plausible as a plain number of bytes. Other stores take numbers below
/// it as megabytes or as a percentage.
const SMALLEST_PLAIN_SIZE_BYTES: u64 = 1_000_000;

/// A data directory and its disk type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VolumeDir {
    pub path: PathBuf,
    pub disk: DiskType,
}

/// Parses `DIR[:DISKTYPE]`. A disk type is a single word, and anything else after a colon belongs
/// to the path.
pub(crate) fn parse_dir(text: &str) -> Result<VolumeDir, String> {
    let is_word = |text: &str| {
        !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"_-".contains(&b))
    };
    let (path, disk) = match text.trim_end().rsplit_once(':') {
        Some((path, disk)) if is_word(disk) => (path, DiskType(disk.to_ascii_lowercase())),
        _ => (text, DiskType::default()),
    };
    Ok(VolumeDir { path: listed_dir(path)?, disk })
}

/// Parses a fid, given alone or at the end of a URL.
pub fn parse_fid(text: &str) -> Result<Fid, String> {
    fid_list::parse_fid(text).map_err(|error| error.to_string())
}

/// The maximum length of a public URL's path, which every assignment and lookup repeats.
const MAX_PUBLIC_PATH_BYTES: usize = 255;

/// Parses a public URL, which is `HOST[:PORT][/PATH]` without a scheme. A final slash is dropped.
pub(crate) fn parse_public_url(text: &str) -> Result<String, &'static str> {
    let url = text.strip_suffix('/').unwrap_or(text);
    let (address, path) = url.split_at(url.find('/').unwrap_or(url.len()));
    if text.contains("://") || text.starts_with('/') {
        Err("expected HOST[:PORT][/PATH] without a scheme, as in example.com/files")
    } else if address.contains(['{', '}']) && !is_host_template(address) {
        Err("the only placeholder is {host}, as in {host}:8080")
    } else if path.len() > MAX_PUBLIC_PATH_BYTES || !path.split('/').skip(1).all(is_plain_segment) {
        Err("the path may have up to 255 letters, digits and -._~/, and no empty, . or .. segment")
    } else {
        Ok(url.to_owned())
    }
}

/// Whether a path segment needs no escaping in a URL, and is not normalized away.
fn is_plain_segment(segment: &str) -> bool {
    let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    segment.bytes().all(is_unreserved) && !["", ".", ".."].contains(&segment)
}

fn is_host_template(text: &str) -> bool {
    let (host, port) = text.split_once(':').unwrap_or((text, "80"));
    host == HOST_PLACEHOLDER && port.parse::<u16>().is_ok()
}

/// Parses a duration that must be a whole number of seconds.
pub fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = Some(parse_duration(text)?).filter(|interval| interval.subsec_nanos() == 0);
    interval.ok_or_else(|| "must be a whole number of seconds".to_owned())
}

/// Parses a TTL in the fid API's syntax, or any duration, which is rounded up to minutes.
pub fn parse_ttl(text: &str) -> Result<Ttl, ParseTtlError> {
    text.parse().or_else(|error| {
        let minutes = parse_duration(text).map_err(|_| error)?.as_millis().div_ceil(60_000);
        format!("{minutes}m").parse()
    })
}

/// Parses a scrub rate in bytes per second, which must be above 0.
pub(crate) fn parse_rate(text: &str) -> Result<NonZeroU64, String> {
    let size: ByteSize = text.parse().map_err(|error: ParseByteSizeError| error.to_string())?;
    let none = "must be greater than 0; use --scrub-interval=0 to disable scrubbing";
    NonZeroU64::new(size.0).ok_or_else(|| none.to_owned())
}

/// Parses a size in bytes, such as `10MB`, which must be above 0.
pub fn parse_bytes(text: &str) -> Result<NonZeroU64, String> {
    let size: ByteSize = text.parse().map_err(|error: ParseByteSizeError| error.to_string())?;
    NonZeroU64::new(size.0).ok_or_else(|| "must be greater than 0".to_owned())
}

/// A warning if `text`, the value of `setting`, is a size that seems to lack its unit.
pub fn missing_unit(setting: &str, text: &str) -> Option<String> {
    let bytes: u64 = text.trim().parse().ok()?;
    (1..SMALLEST_PLAIN_SIZE_BYTES).contains(&bytes).then(|| {
        format!(
            "{setting} {bytes} has no unit, so it means {bytes} bytes: add the unit that you mean, \
             as in {bytes}MB"
        )
    })
}

/// Parses a replication setting such as `001`, and refuses more replicas than are supported.
pub fn parse_replication(text: &str) -> Result<ReplicaPlacement, String> {
    let placement = text.parse::<ReplicaPlacement>().map_err(|error| error.to_string())?;
    check_copies(placement).map(|()| placement)
}

/// Parses a ratio or a percentage that is above 0 and at most 1.
pub(crate) fn parse_positive_ratio(text: &str) -> Result<f64, String> {
    let above = |part: &f64| *part > 0.0;
    let part = Some(parse_ratio(text)?).filter(above);
    part.ok_or_else(|| "must be greater than 0, such as 0.3".to_owned())
}

/// Parses a ratio from 0 to 1, which may also be written as a percentage.
pub fn parse_ratio(text: &str) -> Result<f64, String> {
    let text = text.trim();
    let (number, whole) = text.strip_suffix('%').map_or((text, 1.0), |percent| (percent, 100.0));
    let part =
        number.trim().parse::<f64>().map_err(|_| format!("`{text}` is not a number"))? / whole;
    if (0.0..=1.0).contains(&part) {
        return Ok(part);
    }
    Err("expected a ratio from 0 to 1, such as 0.3 or 30%".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zero_size_and_an_excessive_replication_are_refused() {
        assert!(parse_bytes("0").is_err() && parse_replication("009").is_err());
        assert_eq!(parse_replication("004").unwrap().copies(), 5);
    }

    #[test]
    fn ratios_and_ttls_have_several_spellings() {
        assert_eq!(parse_positive_ratio("30%"), parse_positive_ratio("0.3"));
        assert_eq!(parse_ttl("1h30m"), "90m".parse());
        assert_eq!(parse_ttl("1M"), "30d".parse());
        assert!(parse_interval("500ms").is_err());
    }
}
