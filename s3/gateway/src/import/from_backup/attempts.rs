//! Which failures a restore retries, which cost one version, and which end the run.

use dulse_s3_store::error::Error;

use super::request::Outcome;
use crate::import::failure::{ImportFailure, ImportResult, retry};

/// The number of retries after transient errors. Their pauses add up to half a minute, which
/// outlasts a failover.
pub(super) const RETRIES: u16 = 5;

/// Runs the step that restores one version, with retries. Fails only if other versions would fail
/// too.
pub(super) async fn attempt(
    step: impl AsyncFnMut(bool) -> ImportResult<Outcome>,
) -> ImportResult<Outcome> {
    match retry(RETRIES, step).await {
        Err(failure) if !failure.ends_bucket() && !is_outage(&failure) => {
            Ok(Outcome::Failed(failure.to_string()))
        }
        outcome => outcome,
    }
}

fn is_outage(failure: &ImportFailure) -> bool {
    let ImportFailure::RetriesExhausted(last) = failure else { return false };
    matches!(**last, ImportFailure::Local(Error::Cluster(_) | Error::OutcomeUnknown(_)))
}

/// Attributes an error to the backup, where a retry would not help.
pub(super) fn in_backup(cause: impl std::fmt::Display) -> ImportFailure {
    ImportFailure::Refused(format!("cannot read it from the backup: {cause}"))
}
