//! The limits on part numbers and on the page size of listings.

use super::errors::{S3Error, S3Result, s3_error};

/// The maximum number of entries in one page of a listing.
pub(super) const MAX_KEYS: i32 = 1_000;
pub(super) const MAX_PARTS: i32 = 10_000;

pub(super) fn part_number(number: i32) -> S3Result<u32> {
    match number {
        1..=MAX_PARTS => Ok(number.unsigned_abs()),
        _ => Err(invalid_part_number(number)),
    }
}

pub(super) fn invalid_part_number(value: impl ToString) -> S3Error {
    s3_error!(InvalidArgument, "Part number must be an integer between 1 and 10000, inclusive")
        .with_argument("partNumber", value)
}

/// The page size of a parts listing, from the requested `max-parts`, capped at 1,000.
pub(super) fn limit(requested: Option<i32>) -> S3Result<i32> {
    match requested.unwrap_or(MAX_KEYS) {
        requested @ 0.. => Ok(requested.min(MAX_KEYS)),
        negative => Err(s3_error!(InvalidArgument, "max-parts must not be negative")
            .with_argument("max-parts", negative)),
    }
}
