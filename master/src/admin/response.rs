//! The response to an operator's request that needs no further call.

use dulse_shared::wire::CopiesChanged;

pub(crate) fn completed(summary: String) -> CopiesChanged {
    CopiesChanged { done: summary, left: 0, is_asked: false }
}
