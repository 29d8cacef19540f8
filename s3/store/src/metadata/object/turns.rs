//! Queues a gateway's writers of one object key after their first conflict, so that none of them
//! starves.
//!
//! Safety never depends on this: every commit still has its conditions.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::metadata::keys::ObjectPath;

/// The number of queues. Object keys share them by hash, which delays only writers that have
/// already had a conflict.
const QUEUES: usize = 64;

pub(crate) struct WriterQueues([Semaphore; QUEUES]);

impl Default for WriterQueues {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Semaphore::new(1)))
    }
}

impl WriterQueues {
    /// Waits for the caller's turn to write `path`, and stores the permit in `turn`. Returns at
    /// once if `turn` already has one.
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
