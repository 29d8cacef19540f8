//! `/submit`: assign and upload in one request.

mod attempts;
mod chunked;
mod file_stream;
mod handler;
mod leftovers;

pub(super) use handler::submit;
