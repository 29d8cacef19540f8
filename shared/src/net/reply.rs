//! Delivers results to callers that wait on other threads.
//!
//! Waking a task of another runtime costs a system call. [`send_all`] makes one per runtime,
//! however many callers wait there.

use tokio::{runtime::Handle, sync::oneshot};

/// The sending end for one caller's result. If it is dropped, the caller's receiver fails.
#[derive(Debug)]
pub struct Reply<T> {
    sender: oneshot::Sender<T>,
    runtime: Option<Handle>,
}

impl<T> Reply<T> {
    /// Creates a reply and its receiver, for a caller that waits on `runtime`, or outside any
    /// runtime if that is `None`.
    pub fn new(runtime: Option<Handle>) -> (Self, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (Self { sender, runtime }, receiver)
    }
}

type Addressed<T> = (oneshot::Sender<T>, T);

/// Delivers each result to its caller, with one wakeup per runtime. Results for callers that no
/// longer wait are dropped.
pub fn send_all<T: Send + 'static>(results: impl IntoIterator<Item = (Reply<T>, T)>) {
    let own = Handle::try_current().ok().map(|runtime| runtime.id());
    let mut by_runtime: Vec<(Handle, Vec<Addressed<T>>)> = Vec::new();
    for (Reply { sender, runtime }, result) in results {
        let Some(runtime) = runtime.filter(|runtime| Some(runtime.id()) != own) else {
            drop(sender.send(result));
            continue;
        };
        match by_runtime.iter_mut().find(|(other, _)| other.id() == runtime.id()) {
            Some((_, results)) => results.push((sender, result)),
            None => by_runtime.push((runtime, vec![(sender, result)])),
        }
    }
    for (runtime, results) in by_runtime {
        // This task never waits, so shutdown need not track it.
        drop(runtime.spawn(async move {
            for (sender, result) in results {
                drop(sender.send(result));
            }
        }));
    }
}
