//! Run-time CPU detection. A `Kernel` exists only if this CPU can run it.

#[cfg(target_arch = "aarch64")]
use super::neon::neon;
#[cfg(target_arch = "x86_64")]
use super::x86::{avx2, gfni};
use super::{portable, tiles::LARGEST_TILE_BYTES};
use crate::field::Weights;

/// The maximum number of outputs computed in one pass over the inputs. More sums would not fit the
/// registers.
const OUTPUTS_PER_PASS: usize = 4;

/// A function that computes some outputs in one pass over the inputs. Unsafe only because it may
/// need CPU features.
type Pass = unsafe fn(&[Weights], &[&[u8]], &mut [&mut [u8]]);

/// An implementation of the codec's inner loop.
#[derive(Clone, Copy, Debug)]
pub struct Kernel {
    name: &'static str,
    /// The pass functions by number of outputs: `passes[n - 1]` computes n outputs.
    passes: [Pass; OUTPUTS_PER_PASS],
}

impl Kernel {
    const PORTABLE: Self =
        Self { name: "portable", passes: [portable::bit_planes; OUTPUTS_PER_PASS] };

    /// The kernels that this CPU supports, fastest first.
    pub fn supported() -> impl Iterator<Item = Self> {
        let kernels = [
            #[cfg(target_arch = "x86_64")]
            (is_x86_feature_detected!("avx512f")
                && is_x86_feature_detected!("avx512bw")
                && is_x86_feature_detected!("gfni"))
            .then_some(Self { name: "gfni", passes: [gfni::<1>, gfni::<2>, gfni::<3>, gfni::<4>] }),
            #[cfg(target_arch = "x86_64")]
            is_x86_feature_detected!("avx2").then_some(Self {
                name: "avx2",
                passes: [avx2::<1>, avx2::<2>, avx2::<3>, avx2::<4>],
            }),
            #[cfg(target_arch = "aarch64")]
            std::arch::is_aarch64_feature_detected!("neon").then_some(Self {
                name: "neon",
                passes: [neon::<1>, neon::<2>, neon::<3>, neon::<4>],
            }),
            Some(Self::PORTABLE),
        ];
        kernels.into_iter().flatten()
    }

    pub fn name(self) -> &'static str {
        self.name
    }

    pub(crate) fn fastest() -> Self {
        Self::supported().next().unwrap_or(Self::PORTABLE)
    }

    /// Sets each output to the weighted sum of the inputs.
    #[expect(unsafe_code, reason = "`supported` has detected the CPU features of the passes")]
    pub(crate) fn combine(self, weights: &[Weights], inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
        if inputs[0].len() < LARGEST_TILE_BYTES {
            return portable::bytewise(weights, inputs, outputs);
        }
        let passes = weights.chunks(OUTPUTS_PER_PASS).zip(outputs.chunks_mut(OUTPUTS_PER_PASS));
        for (weights, outputs) in passes {
            unsafe { self.passes[outputs.len() - 1](weights, inputs, outputs) };
        }
    }
}
