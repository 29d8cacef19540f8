//! Combines concurrent calls into batches, so that they share a round trip or a sync.
//!
//! Invariants: a call is in at most one batch, and that batch begins after the call did, so a
//! batched read is as linearizable as a single one. A queued call is executed even if its caller
//! stops waiting.
//!
//! A lone call is executed at once. Calls that arrive while a batch is in flight form the next one.
//! Callers whose batch has just returned tend to call again, so the next batch waits for the same
//! number of calls. It waits no longer than the previous batch took, or a few times that if there
//! are many callers.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use super::{
    connection_threads::begin_shared_work,
    reply::{Reply, send_all},
    tasks::Tasks,
};

/// How long a batch may be in flight before the next one starts without waiting for it. A batch
/// that takes this long is on a slow link.
const OVERLAP_AFTER: Duration = Duration::from_millis(10);

/// The shortest wait for more calls that is worth a timer. Timers round up to a millisecond, which
/// would multiply the latency of a much shorter batch.
const MIN_PATIENCE: Duration = Duration::from_micros(500);

/// The number of expected calls from which a batch waits [`BUSY_PATIENCE`] times as long for them.
/// Many callers return in several groups, and each group would otherwise cost a batch.
const BUSY_FROM_CALLS: usize = 8;
const BUSY_PATIENCE: u32 = 3;

/// The bounds of a [`Batcher`].
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum number of calls that wait for a batch.
    pub queued: usize,
    /// The maximum total weight of the calls in a batch. A heavier call is executed alone.
    pub batch_weight: usize,
    /// The maximum number of batches in flight. Above 1, batches may be executed out of order.
    pub in_flight: usize,
    /// The maximum delay while waiting for more calls to join a batch.
    pub patience: Duration,
}

/// Why a batched call has no result.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BatchError {
    /// The queue is full, and the call was not executed.
    #[error("too many requests are queued")]
    Full,
    /// The call's batch was aborted. The call may have been executed.
    #[error("the request's batch was aborted")]
    Aborted,
}

/// The function that executes a batch. It returns one result per request, in the order of the
/// requests.
type Execute<Q, A> = dyn Fn(Vec<Q>) -> BoxFuture<'static, Vec<A>> + Send + Sync;

/// Combines concurrent requests of type `Q`, each with a result of type `A`, into batches.
pub struct Batcher<Q, A>(Arc<Shared<Q, A>>);

struct Shared<Q, A> {
    limits: Limits,
    execute: Box<Execute<Q, A>>,
    tasks: Tasks,
    state: Mutex<State<Q, A>>,
    gathered: Notify,
}

struct State<Q, A> {
    queue: VecDeque<Call<Q, A>>,
    queued_weight: usize,
    /// Whether a task is draining the queue. That task runs only while there are calls.
    has_driver: bool,
    /// The number of calls that the next batch waits for: those of the last batch, plus those that
    /// were queued when it ended.
    expected: usize,
    /// How long the last batch took.
    last: Duration,
}

struct Call<Q, A> {
    request: Q,
    weight: usize,
    reply: Reply<A>,
}

impl<Q: Send + 'static, A: Send + 'static> Batcher<Q, A> {
    /// Creates a batcher. `execute` runs a batch, and returns one result per request, in order. On
    /// shutdown, `tasks` waits for the batches in flight.
    pub fn new<F>(
        limits: Limits,
        tasks: &Tasks,
        execute: impl Fn(Vec<Q>) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Vec<A>> + Send + 'static,
    {
        let state = State {
            queue: VecDeque::new(),
            queued_weight: 0,
            has_driver: false,
            expected: 0,
            last: Duration::ZERO,
        };
        Self(Arc::new(Shared {
            limits,
            execute: Box::new(move |requests| Box::pin(execute(requests))),
            tasks: tasks.clone(),
            state: Mutex::new(state),
            gathered: Notify::new(),
        }))
    }

    /// Adds `request` to the next batch, and waits for its result.
    pub async fn call(&self, request: Q, weight: usize) -> Result<A, BatchError> {
        let (reply, result) = Reply::new(Some(Handle::current()));
        let (needs_driver, is_gathered) = {
            let mut state = self.0.state.lock();
            if state.queue.len() >= self.0.limits.queued {
                return Err(BatchError::Full);
            }
            state.queue.push_back(Call { request, weight, reply });
            state.queued_weight += weight;
            (!std::mem::replace(&mut state.has_driver, true), self.0.is_gathered(&state))
        };
        if needs_driver {
            // Run the batch on the caller's thread, which saves two handovers. The thread must not
            // block on disk I/O meanwhile.
            let driver = Driver(Some(self.0.clone()));
            let shared_work = begin_shared_work();
            self.0.tasks.spawn_contained(async move {
                driver.run().await;
                drop(shared_work);
            });
        } else if is_gathered {
            self.0.gathered.notify_waiters();
        }
        result.await.map_err(|_| BatchError::Aborted)
    }
}

impl<Q: Send + 'static, A: Send + 'static> Shared<Q, A> {
    fn is_gathered(&self, state: &State<Q, A>) -> bool {
        state.queue.len() >= state.expected || state.queued_weight >= self.limits.batch_weight
    }

    /// Waits a limited time for the expected number of calls to be queued.
    async fn gather(&self) {
        let gathered = self.gathered.notified();
        let (expected, last, is_gathered) = {
            let state = self.state.lock();
            (state.expected, state.last, self.is_gathered(&state))
        };
        let factor = if expected >= BUSY_FROM_CALLS { BUSY_PATIENCE } else { 1 };
        let patience = (last * factor).min(self.limits.patience);
        if patience >= MIN_PATIENCE && expected > 1 && !is_gathered {
            drop(timeout(patience, gathered).await);
        }
    }

    async fn run(&self, calls: Vec<Call<Q, A>>) {
        let (requests, replies): (Vec<_>, Vec<_>) =
            calls.into_iter().map(|call| (call.request, call.reply)).unzip();
        let begun = Instant::now();
        let results = (self.execute)(requests).await;
        {
            let mut state = self.state.lock();
            state.expected = replies.len() + state.queue.len();
            state.last = begun.elapsed();
        }
        send_all(replies.into_iter().zip(results));
    }
}

impl<Q, A> State<Q, A> {
    fn take_batch(&mut self, max_weight: usize) -> Vec<Call<Q, A>> {
        let mut calls = Vec::new();
        let mut weight = 0;
        while let Some(call) =
            self.queue.pop_front_if(|call| calls.is_empty() || weight + call.weight <= max_weight)
        {
            weight += call.weight;
            calls.push(call);
        }
        self.queued_weight -= weight;
        calls
    }
}

/// The task that drains the queue. Holds `None` once it has found the queue empty and exited
/// normally.
struct Driver<Q, A>(Option<Arc<Shared<Q, A>>>);

impl<Q: Send + 'static, A: Send + 'static> Driver<Q, A> {
    async fn run(mut self) {
        let Some(shared) = self.0.clone() else { return };
        // The callers of a slow batch call again late, but together. Wait for them, so that the
        // first does not start a batch that the others must wait for.
        if shared.state.lock().last > shared.limits.patience {
            shared.gather().await;
        }
        let mut in_flight = FuturesUnordered::new();
        loop {
            {
                let mut state = shared.state.lock();
                if state.queue.is_empty() && in_flight.is_empty() {
                    (state.has_driver, self.0) = (false, None);
                    return;
                }
                if !state.queue.is_empty() {
                    in_flight.push(shared.run(state.take_batch(shared.limits.batch_weight)));
                }
            }
            let mut overlap = std::pin::pin!(sleep(OVERLAP_AFTER));
            loop {
                let may_overlap = in_flight.len() < shared.limits.in_flight;
                tokio::select! {
                    biased;
                    _ = in_flight.next() => if in_flight.is_empty() {
                        break shared.gather().await;
                    },
                    () = &mut overlap, if may_overlap => break,
                }
            }
        }
    }
}

/// After a panic or a runtime shutdown, fails the queued calls so that no caller hangs.
impl<Q, A> Drop for Driver<Q, A> {
    fn drop(&mut self) {
        if let Some(shared) = self.0.take() {
            let mut state = shared.state.lock();
            state.queue.clear();
            (state.queued_weight, state.has_driver) = (0, false);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, future::join_all};
    use tokio::sync::{mpsc, oneshot};
    use tokio_util::task::TaskTracker;

    use super::*;
    use crate::net::connection_threads::{ConnectionThreads, is_alone, note_request};

    const SERIAL: Limits =
        Limits { queued: 100, batch_weight: 10, in_flight: 1, patience: Duration::ZERO };

    /// The requests of a started batch, and the sender that completes it.
    type Begun = (Vec<u32>, oneshot::Sender<()>);

    /// Doubles numbers. A batch panics if its sender is dropped.
    fn doubler(limits: Limits) -> (Batcher<u32, u32>, mpsc::UnboundedReceiver<Begun>) {
        let (begin, begun) = mpsc::unbounded_channel();
        let batcher = Batcher::new(limits, &Tasks::new(), move |numbers: Vec<u32>| {
            let (end, ended) = oneshot::channel();
            begin.send((numbers.clone(), end)).unwrap();
            async move {
                ended.await.unwrap();
                numbers.iter().map(|number| number * 2).collect()
            }
        });
        (batcher, begun)
    }

    /// Queues a call, and returns the future of its result.
    fn queue(batcher: &Batcher<u32, u32>, number: u32) -> BoxFuture<'_, Result<u32, BatchError>> {
        let mut call = batcher.call(number, number as usize).boxed();
        assert!((&mut call).now_or_never().is_none());
        call
    }

    async fn finish(begun: &mut mpsc::UnboundedReceiver<Begun>) -> Vec<u32> {
        let (numbers, end) = begun.recv().await.unwrap();
        end.send(()).unwrap();
        numbers
    }

    #[tokio::test]
    async fn a_call_never_joins_a_batch_that_began_before_it_and_weights_bound_a_batch() {
        let (batcher, mut begun) = doubler(SERIAL);
        let first = queue(&batcher, 1);
        let (numbers, end) = begun.recv().await.unwrap();
        assert_eq!(numbers, [1]);
        let later = [2, 3, 5, 4, 11, 1].map(|number| queue(&batcher, number));
        end.send(()).unwrap();
        for expected in [&[2, 3, 5][..], &[4], &[11], &[1]] {
            assert_eq!(finish(&mut begun).await, expected);
        }
        assert_eq!(first.await, Ok(2));
        assert_eq!(join_all(later).await, [4, 6, 10, 8, 22, 2].map(Ok));
    }

    #[tokio::test]
    async fn a_call_is_executed_once_although_its_caller_left() {
        let (batcher, mut begun) = doubler(SERIAL);
        drop(queue(&batcher, 1));
        let staying = queue(&batcher, 2);
        assert_eq!(finish(&mut begun).await, [1, 2]);
        assert_eq!(staying.await, Ok(4));
        assert!(begun.try_recv().is_err());
    }

    #[tokio::test]
    async fn a_full_queue_refuses_and_a_panic_leaves_nobody_waiting() {
        let (batcher, mut begun) = doubler(Limits { queued: 1, ..SERIAL });
        let executed = queue(&batcher, 1);
        let (_, end) = begun.recv().await.unwrap();
        let queued = queue(&batcher, 2);
        assert_eq!(batcher.call(3, 1).await, Err(BatchError::Full));
        drop(end);
        assert_eq!([executed.await, queued.await], [Err(BatchError::Aborted); 2]);
        let later = queue(&batcher, 4);
        assert_eq!(finish(&mut begun).await, [4]);
        assert_eq!(later.await, Ok(8));
    }

    #[test]
    fn a_thread_that_drives_a_batch_may_not_block() {
        let threads = ConnectionThreads::start(1).unwrap();
        let (seen, observations) = std::sync::mpsc::channel();
        threads.spawn(&TaskTracker::new(), async move {
            (0..100).for_each(|_| note_request(1));
            let (batcher, mut begun) = doubler(Limits { patience: OVERLAP_AFTER, ..SERIAL });
            let before = is_alone();
            let call = queue(&batcher, 1);
            let during = is_alone();
            let (_, end) = begun.recv().await.unwrap();
            sleep(MIN_PATIENCE).await;
            end.send(()).unwrap();
            call.await.unwrap();
            seen.send([before, during, is_alone()]).unwrap();
        });
        assert_eq!(observations.recv(), Ok([true, false, true]));
    }

    #[tokio::test]
    async fn the_callers_of_a_slow_batch_share_the_next_although_they_return_late() {
        let patience = Duration::from_secs(60);
        let (batcher, mut begun) = doubler(Limits { patience, ..SERIAL });
        batcher.0.state.lock().expected = 2;
        batcher.0.state.lock().last = patience * 2;
        let _first = queue(&batcher, 1);
        sleep(OVERLAP_AFTER).await;
        let _second = queue(&batcher, 2);
        assert_eq!(finish(&mut begun).await, [1, 2]);
    }

    #[tokio::test]
    async fn a_slow_batch_is_overtaken_up_to_the_limit() {
        let (batcher, mut begun) = doubler(Limits { in_flight: 2, ..SERIAL });
        let slow = queue(&batcher, 1);
        let (_, end_slow) = begun.recv().await.unwrap();
        let second = queue(&batcher, 2);
        let (_, end_second) = begun.recv().await.unwrap();
        let third = queue(&batcher, 3);
        assert!(timeout(OVERLAP_AFTER * 3, begun.recv()).await.is_err());
        end_second.send(()).unwrap();
        assert_eq!(finish(&mut begun).await, [3]);
        assert_eq!([second.await, third.await], [Ok(4), Ok(6)]);
        end_slow.send(()).unwrap();
        assert_eq!(slow.await, Ok(2));
    }
}
