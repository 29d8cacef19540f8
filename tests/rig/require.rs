//! Whether the tests that need namespaces run: where none can be made they say so and pass, unless
//! `DULSE_RIG=require` makes that an error.

use std::sync::OnceLock;

use crate::{network::unavailable, prerequisites::skip};

/// Whether namespaces can be made here. If not, says so past the test runner, which hides what a
/// test that passes prints.
#[must_use]
pub fn namespaces() -> bool {
    static REASON: OnceLock<Option<String>> = OnceLock::new();
    let Some(reason) = REASON.get_or_init(unavailable) else {
        return true;
    };
    skip(&format!("root, iproute2 and util-linux ({reason})"));
    false
}
