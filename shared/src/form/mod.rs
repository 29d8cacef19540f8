//! Parses `multipart/form-data`, for uploads by fid and for S3's POST uploads. It does no I/O.

mod disposition;
mod parameters;
mod parser;
#[cfg(test)]
mod tests;
mod text;

pub use disposition::{disposition, file_name};
pub use parameters::{InvalidFileName, Parameters, base_name};
pub use parser::{Event, FormError, FormParser};
pub use text::{excerpt, latin1};
