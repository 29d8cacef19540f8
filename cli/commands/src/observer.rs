//! Shows the progress and the errors of the client's listings, undeletes and erases.

use std::io::ErrorKind;

use dulse_client::{ClientError, Event};
use dulse_shared::{
    eprintln,
    process::{Exit, failed, progress_bar::styled},
};
use indicatif::ProgressBar;
use parking_lot::Mutex;

use crate::output::say::CLOSED_PIPE;

/// Draws a bar for each step, and prints notices.
#[derive(Default)]
pub(crate) struct Display {
    bar: Mutex<Option<ProgressBar>>,
}

impl Display {
    pub(crate) fn show(&self, event: Event<'_>) {
        let mut bar = self.bar.lock();
        let (name, template, done, total) = match event {
            Event::Listed { done, total } => {
                ("listing", "{msg} {pos} of {len} volumes", done, Some(total))
            }
            Event::Searched { fids } => ("searching", "{msg} {pos} files", fids, None),
            Event::Vacuumed { done_bytes, total_bytes } => {
                ("vacuum", "{msg} {wide_bar} {bytes}/{total_bytes}", done_bytes, Some(total_bytes))
            }
            Event::StepEnded => return bar.take().iter().for_each(ProgressBar::finish_and_clear),
            Event::Notice(text) => return eprintln!("{text}"),
            _ => return,
        };
        bar.get_or_insert_with(|| styled(name, total, template)).set_position(done);
    }
}

/// Prints the causes of an incomplete listing or search on lines of their own, before the `advice`.
pub(crate) fn failure(error: ClientError, advice: &str) -> Exit {
    match error {
        ClientError::Incomplete { consequence, causes } => {
            causes.iter().for_each(|cause| eprintln!("{cause}"));
            Exit::Failed(format!("{consequence}: {advice}"))
        }
        ClientError::Sink { name, source } => match source.kind() {
            ErrorKind::BrokenPipe => CLOSED_PIPE,
            ErrorKind::StorageFull => Exit::Failed(format!(
                "cannot write {name}: {source}: free some space for the output, or set TMPDIR to another disk"
            )),
            _ => failed(ClientError::Sink { name, source }),
        },
        error => failed(error),
    }
}
