//! Simulates faults in data that is sent ahead of its record, for the real engines.
//!
//! The simulation assumes nothing about the transport: a message may name any buffer, in any state.
//! A member that appended the wrong buffer would fail its next read of that needle.

use std::collections::BTreeSet;

use bytes::Bytes;
use dulse_volume::{
    engine::log::RecordBytes,
    format::{CURRENT_VERSION, HEAD_LEN, Head},
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Fate {
    Intact,
    Lost,
    /// The buffer holds the data of an earlier upload of the same length.
    Stale,
    /// The buffer's upload was interrupted.
    Abandoned,
    Corrupt,
}

impl Fate {
    pub(crate) const ALL: [Self; 5] =
        [Self::Intact, Self::Lost, Self::Stale, Self::Abandoned, Self::Corrupt];
}

pub(crate) struct SentAhead {
    rng: StdRng,
    earlier: Vec<Bytes>,
    has_faults: bool,
    fates: BTreeSet<Fate>,
}

impl SentAhead {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed),
            earlier: Vec::new(),
            has_faults: true,
            fates: BTreeSet::new(),
        }
    }

    /// Stops injecting faults, and returns the fates that have occurred.
    pub(crate) fn end_faults(&mut self) -> BTreeSet<Fate> {
        self.has_faults = false;
        self.fates.clone()
    }

    /// Converts a message's `records` to the form in which a member receives them. `None` breaks
    /// the connection.
    pub(crate) fn receive(&mut self, records: Bytes) -> Option<RecordBytes> {
        let head = Head::parse(records.first_chunk()?, CURRENT_VERSION).ok();
        let only_put =
            head.filter(|it| it.record_len() == records.len() as u64 && it.data_len() > 0);
        let Some(head) = only_put.filter(|_| self.rng.random_ratio(3, 4)) else {
            let checksum = crc32c::crc32c(&records);
            return Some(RecordBytes::Copied { data: records.into(), checksum });
        };
        let tail_start = HEAD_LEN + head.data_len() as usize;
        let buffer = self.buffer(records.slice(HEAD_LEN..tail_start))?;
        let ends = [&records[..HEAD_LEN], &records[tail_start..]].concat();
        let checksum = crc32c::crc32c(&buffer);
        RecordBytes::around(&ends, buffer.into(), checksum)
    }

    fn buffer(&mut self, data: Bytes) -> Option<Bytes> {
        let fate = if self.has_faults && self.rng.random_ratio(1, 5) {
            *Fate::ALL.choose(&mut self.rng).unwrap()
        } else {
            Fate::Intact
        };
        let position = self.rng.random_range(0..data.len());
        self.earlier.push(data.clone());
        let buffer = match fate {
            Fate::Intact => Some(data),
            Fate::Lost => None,
            Fate::Stale => Some(
                self.earlier.iter().rfind(|it| it.len() == data.len() && **it != data)?.clone(),
            ),
            Fate::Abandoned => Some(data.slice(..position)),
            Fate::Corrupt => {
                let mut bytes = data.to_vec();
                bytes[position] ^= 1;
                Some(bytes.into())
            }
        };
        self.fates.insert(fate);
        buffer
    }
}
