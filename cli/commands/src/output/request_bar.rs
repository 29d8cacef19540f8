//! A progress bar that counts requests, shown when stderr is a terminal.

use dulse_shared::process::progress_bar::styled;
use indicatif::ProgressBar;

/// A progress bar that counts completed requests. It draws nothing unless stderr is a terminal.
#[derive(Debug)]
pub struct RequestBar(ProgressBar);

impl RequestBar {
    /// Creates a bar with the label `name`, for `total` requests if that is known.
    pub fn new(name: &str, total: Option<u64>) -> Self {
        let template = match total {
            Some(_) => "{msg} {wide_bar} {pos}/{len} {per_sec:0} {eta}",
            None => "{msg} {spinner} {pos} {per_sec:0} {elapsed}",
        };
        Self(styled(name, total, template))
    }

    /// Counts one request.
    pub fn advance(&self) {
        self.0.inc(1);
    }

    /// Sets the count and the total. The first count is left out of the rate, because it was
    /// reached before the bar was created.
    pub fn set(&self, count: u64, total: u64) {
        let is_first = self.0.position() == 0;
        self.0.set_length(total);
        self.0.set_position(count);
        if is_first {
            self.0.reset_eta();
            self.0.force_draw();
        }
    }

    /// Removes the bar from the terminal.
    pub fn clear(&self) {
        self.0.finish_and_clear();
    }
}
