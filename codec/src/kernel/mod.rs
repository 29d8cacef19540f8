//! Weighted sums of byte slices, once per instruction set. All kernels produce the same bytes.

mod dispatch;
mod portable;
mod tiles;
#[cfg(target_arch = "x86_64")]
mod x86;

pub use dispatch::Kernel;
