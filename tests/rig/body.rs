//! Self-describing needle bodies, so that every read identifies its write or is detected as
//! corrupt.

use dulse_shared::id::Fid;

use crate::history::{Content, Version};

/// The body of one version of a needle: a line with the fid, version and length, then filler.
pub fn body(fid: Fid, version: Version, len: usize) -> Vec<u8> {
    let mut bytes = format!("{fid} {} {len}\n", version.0).into_bytes();
    let total = bytes.len() + len;
    filler(fid, version).take(len.div_ceil(8)).for_each(|word| bytes.extend_from_slice(&word));
    bytes.truncate(total);
    bytes
}

/// Identifies the version of `fid` that `bytes` holds, comparing every byte.
pub fn content_of(fid: Fid, bytes: &[u8]) -> Content {
    let line = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let line = String::from_utf8_lossy(line);
    let words: Vec<&str> = line.split(' ').collect();
    if let [_, version, len] = words[..]
        && let (Ok(version), Ok(len)) = (version.parse().map(Version), len.parse::<usize>())
        // Check the length first, so that a corrupt one cannot cause a large allocation.
        && len <= bytes.len()
        && body(fid, version, len) == bytes
    {
        return Content::Version(version);
    }
    let begin: String = line.chars().take(60).collect();
    Content::Wrong(format!(
        "{} bytes that nobody wrote there, beginning with {begin:?}",
        bytes.len()
    ))
}

/// Pseudorandom bytes that differ for each needle and version. Every other version's are compressible.
fn filler(fid: Fid, version: Version) -> impl Iterator<Item = [u8; 8]> {
    let mut state =
        fid.key.as_u64() ^ (u64::from(version.0) << 32) ^ u64::from(fid.volume.as_u32()) << 48;
    let is_text = (fid.key.as_u64() + u64::from(version.0)).is_multiple_of(2);
    let mask = if is_text { 0x0303_0303_0303_0303 } else { u64::MAX };
    std::iter::from_fn(move || {
        // splitmix64: Steele, Lea, Flood, "Fast splittable pseudorandom number generators", 2014.
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        Some(((mixed ^ (mixed >> 31)) & mask).to_le_bytes())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_identifies_its_version_and_any_alteration_is_detected() {
        let fid: Fid = "3,01637037d6".parse().unwrap();
        let other: Fid = "3,02637037d6".parse().unwrap();
        for len in [0, 1, 5000] {
            let bytes = body(fid, Version(7), len);
            assert_eq!(content_of(fid, &bytes), Content::Version(Version(7)));
            assert!(matches!(content_of(other, &bytes), Content::Wrong(_)), "{len}");
            assert!(matches!(content_of(fid, &bytes[..bytes.len() - 1]), Content::Wrong(_)));
            let mut flipped = bytes.clone();
            *flipped.last_mut().unwrap() ^= 1;
            assert!(matches!(content_of(fid, &flipped), Content::Wrong(_)), "{len}");
        }
        let huge = format!("{fid} 7 {}\n", u64::MAX);
        assert!(matches!(content_of(fid, huge.as_bytes()), Content::Wrong(_)));
        assert!(matches!(content_of(fid, b""), Content::Wrong(_)));
    }
}
