//! Weighted sums of byte slices, once per instruction set. All kernels produce the same bytes.

mod dispatch;
#[cfg(target_arch = "aarch64")]
mod neon;
mod portable;
mod tiles;
#[cfg(any(target_arch = "aarch64", target_arch = "x86_64"))]
mod vectors;
#[cfg(target_arch = "x86_64")]
mod x86;

pub use dispatch::Kernel;
