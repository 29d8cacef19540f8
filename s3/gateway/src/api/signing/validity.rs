//! Checks a signature's clock skew and validity period. All times are seconds since 1970.

use crate::api::{
    errors::{S3Error, S3Result, s3_error},
    request::origin::format_time,
};

const MAX_SKEW_SECS: u64 = 15 * 60;
const MAX_VALIDITY_SECS: u64 = 7 * 24 * 3600;

pub(super) fn check_skew(signed_at: u64, now: u64) -> S3Result<()> {
    match signed_at.abs_diff(now) {
        0..=MAX_SKEW_SECS => Ok(()),
        skew => Err(s3_error!(
            RequestTimeTooSkewed,
            "the request's time differs from the server's by {skew} s; the limit is {MAX_SKEW_SECS} s"
        )
        .with_element("RequestTime", time_of(signed_at))
        .with_element("ServerTime", time_of(now))
        .with_element("MaxAllowedSkewMilliseconds", MAX_SKEW_SECS * 1_000)),
    }
}

/// Checks that a presigned URL is valid at `now`, and that its validity period is at most a week.
pub(super) fn check_period(from: u64, until: u64, now: u64) -> S3Result<()> {
    check_skew(from.max(now), now)?;
    if until <= now {
        // Clients recognize this exact message.
        return Err(S3Error::denied_as_aws("Request has expired")
            .with_element("Expires", time_of(until))
            .with_element("ServerTime", time_of(now)));
    }
    if until.saturating_sub(from) > MAX_VALIDITY_SECS {
        return Err(s3_error!(AccessDenied, "a presigned URL can be valid for at most a week"));
    }
    Ok(())
}

fn time_of(secs: u64) -> String {
    format_time(secs.saturating_mul(1_000))
}
