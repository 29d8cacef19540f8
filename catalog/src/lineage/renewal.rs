//! Renewals: commits that only show that a gateway is still running, and so need no anchor.
//!
//! A rollback that loses nothing but renewals is harmless, and need not be detected. A commit is
//! marked as a renewal by a condition that always holds. A master of an earlier release applies it
//! like any other commit, and anchors it.

use dulse_shared::wire::Commit;

/// The key of a row that never exists. A commit that requires its absence is a renewal.
pub const RENEWAL_KEY: &str = "#renewal";

/// Whether a commit is marked as a renewal.
pub fn is_renewal(commit: &Commit) -> bool {
    commit.expect.iter().any(|(key, _)| key == RENEWAL_KEY)
}
