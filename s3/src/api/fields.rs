//! Conversions of the fields that many requests and responses share.

use std::time::{Duration, SystemTime};

use s3s::{
    S3Error, S3Result,
    dto::{self, Timestamp},
    s3_error,
};

use super::errors::ErrorElements;
use crate::metadata::object_lock::Governance;

/// The longest page of a listing.
pub(super) const MAX_KEYS: i32 = 1_000;
pub(super) const MAX_PARTS: i32 = 10_000;

/// The bucket and key of any input that has them.
macro_rules! path_of {
    ($input:expr) => {
        $crate::metadata::keys::ObjectPath { bucket: &$input.bucket, key: &$input.key }
    };
}

pub(super) use path_of;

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

/// The length of a page of parts.
pub(super) fn limit(requested: Option<i32>) -> S3Result<i32> {
    match requested.unwrap_or(MAX_KEYS) {
        requested @ 0.. => Ok(requested.min(MAX_KEYS)),
        negative => Err(s3_error!(InvalidArgument, "max-parts must not be negative")
            .with_argument("max-parts", negative)),
    }
}

pub(super) fn governance(bypass: Option<bool>) -> Governance {
    if bypass == Some(true) { Governance::Bypass } else { Governance::Enforce }
}

pub(super) fn owner(user: &str) -> dto::Owner {
    let name = Some(user.to_owned());
    dto::Owner { display_name: name.clone(), id: name }
}

pub(super) fn initiator(user: &str) -> dto::Initiator {
    let dto::Owner { display_name, id } = owner(user);
    dto::Initiator { display_name, id }
}

/// In whole seconds, as in headers: otherwise a downloaded copy seems older than the listing says.
pub(super) fn time_of(ms: u64) -> Timestamp {
    (SystemTime::UNIX_EPOCH + Duration::from_secs(ms / 1000)).into()
}
