//! Lets the sender of a request rely on the receiver's copy of the body, if both are in one process.
//!
//! An S3 gateway keeps a needle's bytes until they are stored, so that it can send them again. The
//! volume server of its own process collects the same bytes. Keeping them twice would fault in twice
//! the memory, so the gateway frees what the volume server holds, and gets it back for a retry.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

/// A request extension that records how much of the body its receiver holds in memory. A receiver
/// may ignore it, and one in another process never sees it.
#[derive(Clone, Debug, Default)]
pub struct BodyCustody(Arc<Mutex<Held>>);

#[derive(Debug, Default)]
struct Held {
    bytes: usize,
    returned: Option<Bytes>,
}

impl BodyCustody {
    /// Promises to return the body's first `bytes`, however the request ends.
    pub fn hold(&self, bytes: usize) {
        self.0.lock().bytes = bytes;
    }

    /// The number of the body's first bytes that the sender need not keep.
    pub fn held_bytes(&self) -> usize {
        self.0.lock().bytes
    }

    /// Returns the held bytes to the sender. The receiver may keep a clone.
    pub fn give_back(&self, data: Bytes) {
        self.0.lock().returned = Some(data);
    }

    /// Takes the held bytes. `None` if the receiver holds none, or is still collecting them.
    pub fn take_back(&self) -> Option<Bytes> {
        self.0.lock().returned.take()
    }
}
