//! Shows a migration's progress: bars on a terminal, and otherwise lines.

use std::io::{IsTerminal, stderr};

use dulse_catalog_postgres::Progress;
use dulse_shared::eprintln;
use parking_lot::Mutex;

use crate::output::RequestBar;

#[derive(Default)]
pub(super) struct MigrationProgress(Mutex<State>);

#[derive(Default)]
struct State {
    total_rows: u64,
    /// The progress bar that is shown now, with its label.
    bar: Option<(&'static str, RequestBar)>,
}

impl MigrationProgress {
    pub(super) fn show(&self, progress: Progress) {
        let mut state = self.0.lock();
        let has_bars = stderr().is_terminal();
        match progress {
            Progress::Estimated(rows) if has_bars => state.total_rows = rows,
            Progress::Copied(rows) if has_bars => state.draw("copying rows", rows),
            Progress::Verified(rows) if has_bars => state.draw("verifying rows", rows),
            _ => {
                state.bar = None;
                eprintln!("{progress}");
            }
        }
    }
}

impl State {
    fn draw(&mut self, label: &'static str, rows: u64) {
        self.total_rows = self.total_rows.max(rows);
        self.bar.take_if(|(shown, _)| *shown != label);
        let (_, bar) =
            self.bar.get_or_insert_with(|| (label, RequestBar::new(label, Some(self.total_rows))));
        bar.set(rows, self.total_rows);
    }
}
