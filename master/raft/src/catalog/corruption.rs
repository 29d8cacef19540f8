//! Distinguishes corruption of the catalog file from other failures, such as a full disk, and turns
//! redb's panics into errors.

use std::{
    io,
    panic::{AssertUnwindSafe, catch_unwind},
};

use dulse_shared::disk::DiskFailure;

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Corruption(String);

/// Creates an error that reports corruption of the catalog file, which `is_corrupt` recognizes.
pub(super) fn corrupt(reason: impl ToString) -> io::Error {
    io::Error::other(Corruption(reason.to_string()))
}

pub fn is_corrupt(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|inner| inner.is::<Corruption>())
}

/// Converts a redb error to an I/O error, and marks it as corruption if it indicates a damaged
/// file.
pub(super) fn failed(error: impl Into<redb::Error>) -> io::Error {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    match error.into() {
        redb::Error::Io(error)
            if matches!(error.kind(), InvalidData | NotFound | UnexpectedEof)
                || DiskFailure::Unreadable.caused(&error) =>
        {
            corrupt(error)
        }
        redb::Error::Io(error) => error,
        error @ (redb::Error::PreviousIo | redb::Error::DatabaseAlreadyOpen) => {
            io::Error::other(error.to_string())
        }
        error => corrupt(error),
    }
}

/// Runs `call`, and turns a panic into a corruption error, because redb trusts its pages and panics
/// on an invalid one.
pub(crate) fn guarded<T>(call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    catch_unwind(AssertUnwindSafe(call))
        .unwrap_or_else(|_| Err(corrupt("a database page is invalid")))
}
