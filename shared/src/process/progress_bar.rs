//! A progress bar for long transfers, shown when stderr is a terminal.

use std::{io::IsTerminal, sync::Arc};

use indicatif::{ProgressBar, ProgressStyle};

use crate::terminal::escaped;

/// The smallest transfer, in bytes, that gets a progress bar. Smaller ones finish too quickly to
/// need one.
const MIN_BAR_BYTES: u64 = 8 << 20;

/// A progress bar that draws nothing for a small transfer, or if stderr is not a terminal.
#[derive(Clone)]
pub struct Bar(Option<ProgressBar>);

impl Bar {
    /// Creates a bar with the label `name`, for `total` bytes if that is known.
    pub fn new(name: &str, total: Option<u64>) -> Self {
        let is_long = total.is_none_or(|total| total >= MIN_BAR_BYTES);
        if !is_long || !std::io::stderr().is_terminal() {
            return Self(None);
        }
        let template = "{msg} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}";
        Self(Some(styled(name, total, template)))
    }

    /// Sets the number of bytes transferred so far.
    pub fn advance(&self, done: u64) {
        if let Some(bar) = &self.0 {
            bar.set_position(done);
        }
    }

    /// Adds to the number of bytes transferred so far.
    pub fn add(&self, bytes: u64) {
        if let Some(bar) = &self.0 {
            bar.inc(bytes);
        }
    }

    /// Returns an upload progress callback that updates this bar, or `None` if the bar is hidden.
    pub fn as_progress(&self) -> Option<Arc<dyn Fn(u64) + Send + Sync>> {
        let bar = self.0.clone().filter(|bar| !bar.is_hidden())?;
        Some(Arc::new(move |done| bar.set_position(done)))
    }

    /// Removes the bar from the terminal.
    pub fn clear(&self) {
        if let Some(bar) = &self.0 {
            bar.finish_and_clear();
        }
    }
}

pub fn styled(name: &str, total: Option<u64>, template: &str) -> ProgressBar {
    let bar = total.map_or_else(ProgressBar::new_spinner, ProgressBar::new);
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.with_message(escaped(name).to_string())
}
