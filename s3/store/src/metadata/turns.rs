//! Queues a gateway's writers of one key after their first conflict, so that none of them starves.
//!
//! Safety never depends on this: every commit still has its conditions.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use tokio::sync::{Semaphore, SemaphorePermit};

use super::keys::ObjectPath;

/// Keys share queues, which only delays writers that already conflicted.
const QUEUES: usize = 64;

pub(crate) struct Turns([Semaphore; QUEUES]);

impl Default for Turns {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Semaphore::new(1)))
    }
}

impl Turns {
    /// Waits for the caller's turn, unless it already has it.
    pub(crate) async fn wait<'a>(
        &'a self,
        path: ObjectPath<'_>,
        turn: &mut Option<SemaphorePermit<'a>>,
    ) {
        if turn.is_none() {
            let hash =
                BuildHasherDefault::<DefaultHasher>::default().hash_one((path.bucket, path.key));
            *turn = self.0[hash as usize % QUEUES].acquire().await.ok();
        }
    }
}
