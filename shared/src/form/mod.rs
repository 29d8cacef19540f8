//! Reads uploads: their headers, and `multipart/form-data`, which S3's POST uploads use too. It does no I/O.

mod disposition;
mod fields;
mod file_info;
mod file_reader;
mod metadata;
mod parameters;
mod parser;
#[cfg(test)]
mod tests;
mod text;

pub use disposition::{disposition, file_name};
pub use fields::FormFields;
pub use file_info::{FileInfo, OCTET_STREAM, check_md5, is_generic_type, type_of_extension};
pub use file_reader::{FileEvent, FileReader, boundary, is_form};
pub use metadata::Metadata;
pub use parameters::{InvalidFileName, Parameters, base_name};
pub use parser::{Event, FormError, FormParser};
pub use text::{excerpt, latin1};
