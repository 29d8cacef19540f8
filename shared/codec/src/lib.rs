//! Reed-Solomon coding: any k of k+m shards determine the others. `FORMAT.md` fixes the mathematics.
//!
//! The codec recovers shards that are known to be missing. It does not detect corruption, so callers
//! verify checksums first.
//!
//! ```
//! let code = dulse_shared_codec::Code::new(2, 2)?;
//! let mut parity = [[0; 3]; 2];
//! code.encoder().apply(&[b"sea", b"red"], &mut parity)?;
//!
//! let mut recovered = [[0; 3]];
//! code.coder(&[2, 3], &[0])?.apply(&parity, &mut recovered)?;
//! assert_eq!(&recovered[0], b"sea");
//! # Ok::<(), dulse_shared_codec::CodecError>(())
//! ```
//!
//! The crate also holds the S3 gateway's MD5 kernels, so that all unsafe code is in one place.

mod code;
mod error;
mod field;
mod kernel;
pub mod md5;

pub use code::{Code, Coder};
pub use error::CodecError;
pub use field::MAX_SHARDS;
pub use kernel::Kernel;
