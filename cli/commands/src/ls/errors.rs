//! Runs the steps that block on files, and turns their errors into the command's.

use std::io;

use dulse_shared::process::Exit;

use crate::runtime::SIGPIPE;

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Exit> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(io::Error::other).flatten().map_err(failure)
}

pub(super) fn failure(error: io::Error) -> Exit {
    match error.kind() {
        // The reader has closed the pipe, as `head` does.
        io::ErrorKind::BrokenPipe => Exit::Interrupted(SIGPIPE),
        io::ErrorKind::StorageFull => Exit::Failed(format!(
            "{error}: free some space for the output, or set TMPDIR to another disk"
        )),
        _ => Exit::Failed(error.to_string()),
    }
}
