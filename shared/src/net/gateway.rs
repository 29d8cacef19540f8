//! The line between S3 gateways, which may touch S3's needles, and clients of the public fid API.

use crate::wire::{Code, Problem};

/// Cluster ports serve the fid API to gateways under this path.
pub const GATEWAY_PREFIX: &str = "/gateway";

/// Who sent a request. The port that received it decides this, never its content.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Caller {
    /// Anybody, on a public port.
    Public,
    /// An S3 gateway, in this process or on a cluster port.
    Gateway,
}

/// The response of a public fid route under `--s3-only`.
pub fn fid_api_closed() -> Problem {
    Problem::new(Code::Forbidden, "the fid API is closed by --s3-only: use the S3 endpoint")
}
