//! The response to an operator's request that needs no further call.

use dulse_shared::wire::CopiesChanged;

pub(crate) fn completed(summary: String) -> CopiesChanged {
    CopiesChanged { done: summary, left: 0, is_asked: false }
}

/// Nothing was changed, because the request gives up what `warning` describes and was not confirmed.
pub(crate) fn unconfirmed(warning: String) -> CopiesChanged {
    CopiesChanged { is_asked: true, ..completed(warning) }
}
