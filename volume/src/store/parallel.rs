//! Processes a slice in parallel on a few scoped threads.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread::{Builder, scope},
};

/// Calls `work` for each item, with up to `at_once` threads, and returns when all are done. The
/// calling thread is one of them, so it also works if no thread can be spawned.
pub(super) fn in_parallel<T: Sync>(items: &[T], at_once: usize, work: impl Fn(&T) + Sync) {
    let next = AtomicUsize::new(0);
    let take_on = || {
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(at) else { return };
            work(item);
        }
    };
    scope(|scope| {
        for _ in 1..at_once.min(items.len()) {
            drop(Builder::new().spawn_scoped(scope, take_on));
        }
        take_on();
    });
}
