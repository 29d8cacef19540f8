//! The layout around a master's pages.

use axum::http::Uri;
use dulse_shared::net::pages::{Frame, PageFrame};

pub(super) fn frame(tab: &'static str, uri: &Uri) -> PageFrame {
    PageFrame::new(Frame { cluster: String::new(), tab }, uri)
}
