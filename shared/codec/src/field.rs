//! Arithmetic and interpolation in GF(2⁸) with the polynomial 0x11D. Addition is XOR.

/// The maximum number of shards in a code. The field allows 256; this limit keeps weights on the
/// stack.
pub const MAX_SHARDS: usize = 32;

/// The coefficients of one output shard, one for each input shard.
pub(crate) type Weights = [u8; MAX_SHARDS];

/// The number of nonzero elements, all of which are powers of 2.
const ORDER: usize = 255;

static POWERS: [u8; ORDER] = {
    let mut powers = [1; ORDER];
    let mut exponent = 1;
    while exponent < ORDER {
        powers[exponent] = double(powers[exponent - 1]);
        exponent += 1;
    }
    powers
};

/// The base-2 logarithm of each field element. Zero has none: its entry is 0, so a sum of
/// logarithms skips zero factors.
static LOGARITHMS: [u8; 256] = {
    let mut logarithms = [0; 256];
    let mut exponent = 0;
    while exponent < ORDER {
        logarithms[POWERS[exponent] as usize] = exponent as u8;
        exponent += 1;
    }
    logarithms
};

#[inline(always)]
pub(crate) const fn double(value: u8) -> u8 {
    (value << 1) ^ ((value.cast_signed() >> 7).cast_unsigned() & 0x1D)
}

pub(crate) const fn multiply(a: u8, b: u8) -> u8 {
    if a == 0 || b == 0 {
        return 0;
    }
    POWERS[(logarithm(a as usize) + logarithm(b as usize)) % ORDER]
}

const fn logarithm(value: usize) -> usize {
    LOGARITHMS[value] as usize
}

/// The Lagrange weights that turn a polynomial's values at the distinct `sources` into its value at
/// `target`.
pub(crate) fn interpolate(sources: &[usize], target: usize) -> Weights {
    let mut weights = [0; MAX_SHARDS];
    if let Some(position) = sources.iter().position(|&source| source == target) {
        weights[position] = 1;
        return weights;
    }
    let differences = |point| sources.iter().map(|source| logarithm(source ^ point)).sum::<usize>();
    let numerator = differences(target);
    for (weight, &source) in weights.iter_mut().zip(sources) {
        let denominator = differences(source) + logarithm(source ^ target);
        *weight = POWERS[(numerator + ORDER - denominator % ORDER) % ORDER];
    }
    weights
}
