//! The errors that say why a back end is refused, and what to do. The health report shows them
//! without authentication.

use dulse_catalog::{Problem, placement::PAUSED};
use dulse_shared::wire::Code;

/// The error code for a refused back end. Other failures of a selection, such as an outage, have
/// other codes.
pub(super) const REFUSED: Code = Code::Conflict;

pub(super) fn needs_url() -> Problem {
    Problem::new(
        REFUSED,
        "the cluster's S3 catalog is in PostgreSQL: pass --catalog-url or set DULSE_CATALOG_URL",
    )
}

pub(super) fn is_embedded() -> Problem {
    Problem::new(
        REFUSED,
        "the cluster uses the embedded S3 catalog, but the database has another, which may be newer: see \
         `dulse s3 catalog replace --help`, or remove --catalog-url and DULSE_CATALOG_URL",
    )
}

pub(super) fn is_empty() -> Problem {
    Problem::new(
        REFUSED,
        "the database has no S3 catalog: correct --catalog-url or restore the database; if it is lost, see \
         `dulse s3 catalog replace --help`",
    )
}

pub(crate) fn is_foreign() -> Problem {
    Problem::new(REFUSED, "the database belongs to another cluster: correct --catalog-url")
}

pub(super) fn is_not_current() -> Problem {
    Problem::new(
        REFUSED,
        "the database does not have the cluster's current S3 catalog: correct --catalog-url, or see `dulse \
         s3 catalog status`",
    )
}

pub(super) fn is_not_target() -> Problem {
    Problem::new(REFUSED, "the database is not the migration's target: correct --catalog-url")
}

/// Gives a pause that was not waited out the code of any other unavailable catalog, which callers
/// and clients know.
pub(super) fn for_callers(problem: Problem) -> Problem {
    match problem.code {
        PAUSED => Problem { code: Code::NotReady, ..problem },
        _ => problem,
    }
}

pub(super) fn is_switching() -> Problem {
    Problem::new(
        REFUSED,
        "a migration has retired the S3 catalog, and its target is not current yet: run `dulse s3 catalog \
         migrate` again",
    )
}

pub(super) fn has_moved_during_command() -> Problem {
    Problem::new(REFUSED, "the S3 catalog was migrated while this command ran: run it again")
}

pub(super) fn has_moved_during_request() -> Problem {
    Problem::new(Code::WriteUnknown, "the S3 catalog was migrated during the request: try again")
}
