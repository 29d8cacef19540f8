//! Builds the final responses to operator requests: completed, or awaiting confirmation.

use dulse_shared::wire::CopiesChanged;

pub(crate) fn completed(summary: String) -> CopiesChanged {
    CopiesChanged { done: summary, left: 0, is_asked: false }
}

/// Builds the response to a destructive request that was not confirmed, and so changed nothing.
/// `warning` describes what would be lost.
pub(crate) fn unconfirmed(warning: String) -> CopiesChanged {
    CopiesChanged { is_asked: true, ..completed(warning) }
}
