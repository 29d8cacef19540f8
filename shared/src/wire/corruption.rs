//! What a volume server reports about its corrupt needles, and how messages name them.

use crate::id::{NeedleKey, VolumeId};
use serde::{Deserialize, Serialize};

/// A replica with live needles that are known to be corrupt or unreadable.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CorruptReplica {
    pub volume: VolumeId,
    /// The path of the replica's data directory.
    pub dir: String,
    /// The number of the replica's corrupt needles.
    pub count: usize,
    /// The lowest keys of those needles, in order. A server with many lists only some.
    pub keys: Vec<NeedleKey>,
}

/// Names a needle by its fid, with a question mark for each digit of the cookie. Only the needle's
/// record stores the cookie, and that may be lost.
pub fn fid_without_cookie(volume: VolumeId, key: NeedleKey) -> String {
    let digits = key.to_string();
    let padding = if digits.len() % 2 == 1 { "0" } else { "" };
    format!("{volume},{padding}{digits}????????")
}

#[cfg(test)]
mod tests {
    use crate::id::Fid;

    use super::*;

    #[test]
    fn a_needle_without_its_cookie_is_named_as_its_fid_begins() {
        for text in ["3,01637037d6", "3,a1637037d6", "12,0100637037d6"] {
            let fid: Fid = text.parse().unwrap();
            assert_eq!(
                fid_without_cookie(fid.volume, fid.key),
                text.replace("637037d6", "????????")
            );
        }
    }
}
