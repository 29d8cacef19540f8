//! A consumer's position in the change feed of one volume. Consumers store it as text, so that
//! format must stay stable.

use std::{fmt, str::FromStr};

use dulse_shared::id::{ClusterId, LogIndex, NeedleKey, VolumeId};

use crate::engine::log::LogPosition;

/// A consumer's position in a volume's change feed. Its text form is
/// `1.CLUSTER.VOLUME.HISTORY.NEXT.TIME.KEY`, where the key is 0 once the initial listing is
/// complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Cursor {
    pub(super) cluster: ClusterId,
    pub(super) volume: VolumeId,
    /// The next log position to read. During the initial listing, the position at which that
    /// listing began.
    pub(super) position: LogPosition,
    /// An upper bound on the timestamp of the record before `position`, in milliseconds since 1970.
    pub(super) time_ms: u64,
    /// The next key of the initial listing of live needles. `None` once that listing is complete.
    pub(super) listing: Option<NeedleKey>,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, volume, position: LogPosition { next, history }, time_ms, listing } =
            self;
        let key = listing.map_or(0, NeedleKey::as_u64);
        write!(f, "1.{cluster}.{volume}.{history}.{}.{time_ms}.{key}", next.0)
    }
}

impl FromStr for Cursor {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text).ok_or("expected the cursor of a previous response")
    }
}

fn parse(text: &str) -> Option<Cursor> {
    let ["1", cluster, volume, history, next, time_ms, key] =
        text.split('.').collect::<Vec<_>>()[..]
    else {
        return None;
    };
    Some(Cursor {
        cluster: cluster.parse().ok()?,
        volume: volume.parse().ok()?,
        position: LogPosition {
            next: LogIndex(next.parse().ok()?),
            history: history.parse().ok()?,
        },
        time_ms: time_ms.parse().ok()?,
        listing: NeedleKey::new(key.parse().ok()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_is_pinned() {
        let text = "1.875a01f286ed36d026811df131a8fe0d.3.2.17.1798360000123.40";
        let cursor: Cursor = text.parse().unwrap();
        assert_eq!(cursor.position, LogPosition { next: LogIndex(17), history: 2 });
        assert_eq!((cursor.listing, cursor.to_string()), (NeedleKey::new(40), text.to_owned()));
    }
}
