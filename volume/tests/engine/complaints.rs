//! Counts the warnings and errors that each test's thread logs.
//!
//! The subscriber is global. `tracing` caches whether a call site is enabled, and asks the
//! subscriber of the first thread that reaches it. A subscriber for one thread would therefore
//! miss every call site that another test reached first.

use std::{cell::Cell, sync::Once};

thread_local! {
    static COUNT: Cell<u64> = const { Cell::new(0) };
}

/// Installs the subscriber. Every rig calls this before its volume can log.
pub fn install() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| tracing::subscriber::set_global_default(Counter).unwrap());
}

/// The number of warnings and errors that this thread has logged.
pub fn count() -> u64 {
    COUNT.get()
}

struct Counter;

impl tracing::Subscriber for Counter {
    fn enabled(&self, metadata: &tracing::Metadata<'_>) -> bool {
        *metadata.level() <= tracing::Level::WARN
    }

    fn event(&self, _event: &tracing::Event<'_>) {
        COUNT.set(COUNT.get() + 1);
    }

    fn new_span(&self, _span: &tracing::span::Attributes<'_>) -> tracing::span::Id {
        tracing::span::Id::from_u64(1)
    }

    fn record(&self, _span: &tracing::span::Id, _values: &tracing::span::Record<'_>) {}

    fn record_follows_from(&self, _span: &tracing::span::Id, _follows: &tracing::span::Id) {}

    fn enter(&self, _span: &tracing::span::Id) {}

    fn exit(&self, _span: &tracing::span::Id) {}
}
