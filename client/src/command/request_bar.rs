//! A progress bar that counts requests, shown when stderr is a terminal.

use indicatif::{ProgressBar, ProgressStyle};

/// Counts completed requests on stderr. It draws nothing unless stderr is a terminal.
#[derive(Debug)]
pub struct RequestBar(ProgressBar);

impl RequestBar {
    /// A bar with the label `name`, for `total` requests if that is known.
    pub fn new(name: &str, total: Option<u64>) -> Self {
        let (bar, template) = match total {
            Some(total) => {
                (ProgressBar::new(total), "{msg} {wide_bar} {pos}/{len} {per_sec} {eta}")
            }
            None => (ProgressBar::new_spinner(), "{msg} {spinner} {pos} {per_sec} {elapsed}"),
        };
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        bar.set_message(name.to_owned());
        Self(bar)
    }

    /// Counts one request.
    pub fn advance(&self) {
        self.0.inc(1);
    }

    /// Removes the bar from the terminal.
    pub fn clear(&self) {
        self.0.finish_and_clear();
    }
}
