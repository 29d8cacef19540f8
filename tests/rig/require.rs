//! Skips the tests that need network namespaces if none can be created. `DULSE_RIG=require` makes
//! that an error.

use std::sync::OnceLock;

use crate::{network::unavailable, prerequisites::skip};

/// Whether namespaces can be created on this machine. If not, reports a skip, and the test must
/// return.
#[must_use]
pub fn namespaces() -> bool {
    static REASON: OnceLock<Option<String>> = OnceLock::new();
    let Some(reason) = REASON.get_or_init(unavailable) else {
        return true;
    };
    skip(&format!("root, iproute2 and util-linux ({reason})"));
    false
}
