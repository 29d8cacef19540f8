//! When a signature is valid. All times are seconds since 1970.

use s3s::{S3Result, s3_error};

const MAX_SKEW_SECS: u64 = 15 * 60;
const MAX_VALIDITY_SECS: u64 = 7 * 24 * 3600;

pub(super) fn check_skew(signed_at: u64, now: u64) -> S3Result<()> {
    match signed_at.abs_diff(now) {
        0..=MAX_SKEW_SECS => Ok(()),
        skew => Err(s3_error!(
            RequestTimeTooSkewed,
            "the request's time differs from the server's by {skew} s; the limit is {MAX_SKEW_SECS} s"
        )),
    }
}

/// Of a presigned URL.
pub(super) fn check_period(from: u64, until: u64, now: u64) -> S3Result<()> {
    check_skew(from.max(now), now)?;
    if until <= now {
        // Clients recognize these words.
        return Err(s3_error!(AccessDenied, "Request has expired"));
    }
    if until.saturating_sub(from) > MAX_VALIDITY_SECS {
        return Err(s3_error!(AccessDenied, "a presigned URL can be valid for at most a week"));
    }
    Ok(())
}
