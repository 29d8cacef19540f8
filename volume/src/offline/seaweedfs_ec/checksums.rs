//! Parses `.ecsum`, the checksums of a volume's shards. A file that parses covers every shard completely.

use dulse_shared_codec::Code;

const MAGIC_AND_VERSION: &[u8] = b"ECSU\x00\x01";
const CRC32C: u64 = 1;

/// A CRC-32C for each span of each shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Checksums {
    pub(super) code: Code,
    /// The layout's block size; 0 if it is not recorded.
    pub(super) block_bytes: u64,
    pub(super) shard_bytes: u64,
    /// The bytes that one checksum covers.
    pub(super) span_bytes: u64,
    by_shard: Vec<Vec<u32>>,
}

impl Checksums {
    /// Parses an `.ecsum` file. `None` if it is corrupt or has an unknown format.
    pub(super) fn parse(file: &[u8]) -> Option<Self> {
        let (len, rest) = file.strip_prefix(MAGIC_AND_VERSION)?.split_first_chunk()?;
        let (crc, payload) = rest.split_first_chunk()?;
        if u32::from_be_bytes(*len) as usize != payload.len()
            || u32::from_be_bytes(*crc) != crc32c::crc32c(payload)
        {
            return None;
        }
        let message = Message::parse(payload)?;
        let span_bytes = message.number(2);
        let generation = message.number(3);
        if message.number(1) != CRC32C || span_bytes == 0 || generation != 0 {
            return None;
        }
        let config = Message::parse(message.bytes(4).next()?)?;
        let count = |field| usize::try_from(config.number(field)).ok();
        let code = Code::new(count(1)?, count(2)?).ok()?;
        let mut by_shard = vec![Vec::new(); code.total_shards()];
        let mut shard_bytes = None;
        for shard in message.bytes(5) {
            let shard = Message::parse(shard)?;
            if *shard_bytes.get_or_insert(shard.number(2)) != shard.number(2) {
                return None;
            }
            let crcs = shard.bytes(3).next()?.as_chunks().0.iter().copied();
            *by_shard.get_mut(usize::try_from(shard.number(1)).ok()?)? =
                crcs.map(u32::from_le_bytes).collect();
        }
        let shard_bytes = shard_bytes?;
        let spans = shard_bytes.div_ceil(span_bytes);
        let is_complete = by_shard.iter().all(|crcs| crcs.len() as u64 == spans);
        let block_bytes = config.number(4);
        is_complete.then_some(Self { code, block_bytes, shard_bytes, span_bytes, by_shard })
    }

    /// The checksum of the span that contains `offset`.
    pub(super) fn at(&self, shard: usize, offset: u64) -> Option<u32> {
        let span = usize::try_from(offset / self.span_bytes).ok()?;
        self.by_shard.get(shard)?.get(span).copied()
    }
}

/// The fields of a Protocol Buffers message that has only varints and byte strings.
#[derive(Default)]
struct Message<'a> {
    numbers: Vec<(u64, u64)>,
    strings: Vec<(u64, &'a [u8])>,
}

impl<'a> Message<'a> {
    /// The maximum number of fields in a message. A valid payload has one per shard, and a few
    /// more.
    const MAX_FIELDS: usize = 256;

    fn parse(mut rest: &'a [u8]) -> Option<Self> {
        let mut message = Self::default();
        for _ in 0..Self::MAX_FIELDS {
            if rest.is_empty() {
                return Some(message);
            }
            let tag = take_varint(&mut rest)?;
            let value = take_varint(&mut rest)?;
            match tag & 7 {
                0 => message.numbers.push((tag >> 3, value)),
                2 => {
                    let string = rest.split_off(..usize::try_from(value).ok()?)?;
                    message.strings.push((tag >> 3, string));
                }
                _ => return None,
            }
        }
        None
    }

    /// The value of a varint field, or 0 if it is absent.
    fn number(&self, field: u64) -> u64 {
        self.numbers.iter().rfind(|(found, _)| *found == field).map_or(0, |(_, value)| *value)
    }

    fn bytes(&self, field: u64) -> impl Iterator<Item = &'a [u8]> {
        self.strings.iter().filter(move |(found, _)| *found == field).map(|(_, bytes)| *bytes)
    }
}

fn take_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}
