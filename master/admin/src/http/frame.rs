//! The layout around a master's pages.

use dulse_shared::net::pages::Frame;

pub(super) fn frame(tab: &'static str) -> Frame {
    Frame { cluster: String::new(), tab }
}
