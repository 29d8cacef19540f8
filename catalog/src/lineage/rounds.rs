//! Lets concurrent callers share one round of anchoring, as concurrent writes share one sync.

use std::sync::atomic::{AtomicU64, Ordering};

use dulse_shared::wire::Problem;
use tokio::sync::Mutex;

/// Coalesces concurrent calls into rounds that run one at a time. Each caller gets the result of a
/// round that began after its call.
#[derive(Debug, Default)]
pub struct SharedRounds {
    begun: AtomicU64,
    /// The number and result of the last finished round. The lock is held while a round runs.
    finished: Mutex<Option<(u64, Result<(), Problem>)>>,
}

impl SharedRounds {
    /// Runs `round`, unless another caller's round began and finished while this call waited. In
    /// that case, returns that round's result.
    pub async fn run(
        &self,
        round: impl Future<Output = Result<(), Problem>>,
    ) -> Result<(), Problem> {
        let begun_before = self.begun.load(Ordering::SeqCst);
        let mut finished = self.finished.lock().await;
        if let Some((_, result)) = finished.as_ref().filter(|(number, _)| *number > begun_before) {
            return result.clone();
        }
        let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let result = round.await;
        *finished = Some((number, result.clone()));
        result
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn callers_share_a_round_but_never_one_that_began_before_their_call() {
        let rounds = SharedRounds::default();
        let count = AtomicU64::new(0);
        let round = || async {
            count.fetch_add(1, Ordering::SeqCst);
            tokio::task::yield_now().await;
            Ok(())
        };
        join_all((0..10).map(|_| rounds.run(round()))).await;
        assert_eq!(count.into_inner(), 2);
    }
}
