//! The response to an operator's request that needs no further call.

use dulse_shared::wire::CopiesChanged;

pub(crate) fn said(done: String) -> CopiesChanged {
    CopiesChanged { done, left: 0, is_asked: false }
}
