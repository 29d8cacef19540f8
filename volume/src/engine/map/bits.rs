//! Fixed-width integers, bit-packed into 64-bit words.
//!
//! Number *n* of a run that starts at bit *s* is at bit *s + n × width*, lowest bit first, and may
//! straddle two words. The width is 0 to 64. A run of width 0 takes no space, and reads as zeros.

/// The number of bits needed to represent `value`.
pub(super) fn width_of(value: u64) -> u8 {
    #[expect(clippy::cast_possible_truncation, reason = "at most 64")]
    let width = (u64::BITS - value.leading_zeros()) as u8;
    width
}

/// The largest number that fits in `width` bits.
pub(super) fn highest(width: u8) -> u64 {
    u64::MAX.checked_shr(u64::BITS - u32::from(width)).unwrap_or(0)
}

/// Reads the `width`-bit number at bit offset `bit`. Bits past the last word read as 0.
#[inline]
pub(super) fn read(words: &[u64], bit: usize, width: u8) -> u64 {
    let word = bit / 64;
    let shift = bit % 64;
    let low = words.get(word).copied().unwrap_or(0) >> shift;
    // Shift in two steps, because a shift by 64 overflows.
    let high = (words.get(word + 1).copied().unwrap_or(0) << 1) << (63 - shift);
    (low | high) & highest(width)
}

/// Overwrites the `width`-bit number at bit offset `bit`. The position must lie within `words`, and
/// `value` must fit the width.
pub(super) fn overwrite(words: &mut [u64], bit: usize, width: u8, value: u64) {
    if width == 0 {
        return;
    }
    let word = bit / 64;
    let shift = bit % 64;
    let mask = highest(width);
    words[word] = words[word] & !(mask << shift) | value << shift;
    if shift + usize::from(width) > 64 {
        let done = 64 - shift;
        words[word + 1] = words[word + 1] & !(mask >> done) | value >> done;
    }
}

/// Packs numbers of given bit widths consecutively into 64-bit words.
#[derive(Debug)]
pub(super) struct Packer {
    words: Vec<u64>,
    /// The word being filled. `filled` is the number of its bits in use.
    open: u64,
    filled: usize,
}

impl Packer {
    /// Creates a packer with capacity for `bits` bits.
    pub(super) fn new(bits: usize) -> Self {
        Self { words: Vec::with_capacity(bits.div_ceil(64)), open: 0, filled: 0 }
    }

    /// Appends `value`, which must fit in `width` bits.
    #[inline]
    pub(super) fn push(&mut self, value: u64, width: u8) {
        let width = usize::from(width);
        self.open |= value.unbounded_shl(self.filled_bits());
        self.filled += width;
        if self.filled >= 64 {
            self.words.push(self.open);
            self.filled -= 64;
            #[expect(clippy::cast_possible_truncation, reason = "at most 64")]
            let done = (width - self.filled) as u32;
            self.open = value.unbounded_shr(done);
        }
    }

    /// Appends `count` bits of `words`, starting at bit offset `bit`.
    pub(super) fn copy(&mut self, words: &[u64], mut bit: usize, count: usize) {
        let end = bit + count;
        if self.filled == 0 && bit.is_multiple_of(64) {
            self.words.extend_from_slice(&words[bit / 64..end / 64]);
            bit = bit.max(end / 64 * 64);
        }
        while bit + 64 <= end {
            self.push(read(words, bit, 64), 64);
            bit += 64;
        }
        #[expect(clippy::cast_possible_truncation, reason = "below 64")]
        let left = (end - bit) as u8;
        self.push(read(words, bit, left), left);
    }

    /// Returns the packed words, without spare capacity.
    pub(super) fn finish(mut self) -> Box<[u64]> {
        if self.filled > 0 {
            self.words.push(self.open);
        }
        self.words.into_boxed_slice()
    }

    fn filled_bits(&self) -> u32 {
        #[expect(clippy::cast_possible_truncation, reason = "at most 63")]
        let filled = self.filled as u32;
        filled
    }
}
