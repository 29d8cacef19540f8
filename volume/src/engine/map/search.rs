//! Interpolation search over sorted keys, with few memory accesses.
//!
//! Keys are assigned in sequence, so they are mostly spread evenly. The search tries the
//! interpolated position, then a window around a second guess, and only then all keys. For any keys
//! it takes at most a few steps more than a binary search.

/// The number of keys searched on either side of the second guess, which is usually off by little
/// more than one.
const REACH: usize = 4;

/// A bias added to each guess, so that a rounding error does not select the previous position.
const BIAS: f64 = 1.0 / 64.0;

/// The average number of positions per unit of key distance, for interpolation. Only speed depends
/// on its accuracy.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Slope(f64);

impl Slope {
    /// The slope of `len` keys that are spread over a key range of `span`.
    #[inline]
    #[expect(clippy::cast_precision_loss, reason = "a guess that is a little off is as good")]
    pub(super) fn new(len: usize, span: u64) -> Self {
        // In this order, the division can start before the length is loaded.
        Self(1.0 / number(span) * len as f64)
    }

    /// Estimates the position of the key that is `distance` above the one at position `from`,
    /// assuming evenly spread keys. The result is at most `last`.
    #[inline]
    #[expect(clippy::cast_precision_loss, reason = "a guess that is a little off is as good")]
    fn guess(self, from: usize, distance: f64, last: usize) -> usize {
        #[expect(clippy::cast_possible_truncation, reason = "what is too far becomes the last")]
        let member = (from as f64 + distance * self.0 + BIAS) as i64;
        usize::try_from(member).unwrap_or(0).min(last)
    }
}

/// The index of the last of `len` ascending numbers that is at most `wanted`; 0 if there is none.
/// `at` returns the number at an index.
#[inline]
pub(super) fn last_at_most(
    wanted: u64,
    len: usize,
    slope: Slope,
    at: impl Fn(usize) -> u64,
) -> usize {
    let is_below = |member: usize| member == len || wanted < at(member);
    let last = len.saturating_sub(1);
    let first = slope.guess(0, number(wanted), last);
    let found = at(first);
    // These branches are usually predicted, so what follows does not wait for memory.
    if found <= wanted && is_below(first + 1) {
        return first;
    }
    let second = slope.guess(first, number(wanted) - number(found), last);
    let low = second.saturating_sub(REACH);
    let high = (second + REACH).min(len);
    if at(low) <= wanted && is_below(high) {
        bisect(wanted, low, high, at)
    } else {
        bisect(wanted, 0, len, at)
    }
}

/// Converts `value` to a float as if it were signed, because the CPU has no instruction for the
/// unsigned conversion. A value from 2⁶³ up turns negative, which only spoils a search's guess.
#[inline]
#[expect(clippy::cast_precision_loss, reason = "a guess that is a little off is as good")]
fn number(value: u64) -> f64 {
    value.cast_signed() as f64
}

/// Binary search in `low..high` for the last number that is at most `wanted`. Returns `low` if all
/// are greater.
#[inline]
fn bisect(wanted: u64, mut low: usize, high: usize, at: impl Fn(usize) -> u64) -> usize {
    let mut count = high - low;
    while count > 1 {
        let half = count / 2;
        low = if at(low + half) <= wanted { low + half } else { low };
        count -= half;
    }
    low
}
