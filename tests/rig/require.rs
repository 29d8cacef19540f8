//! Skips the tests that need network namespaces if none can be created. `DULSE_RIG=require` makes
//! that an error.

use std::sync::OnceLock;

use crate::{network::unavailable, prerequisites::skip, sync_fault::can_inject};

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

/// Like [`namespaces`], for a test that injects faults into syncs.
#[must_use]
pub fn strace() -> bool {
    let is_present = can_inject();
    if !is_present {
        skip("strace");
    }
    is_present
}
