//! The threads that serve connections. Each has its own runtime, and a connection stays on one thread.
//!
//! This avoids work stealing and cross-thread wakeups, which cost a system call. A new connection
//! goes to the thread with the fewest. Disk I/O runs on a blocking pool, except for the writes of a
//! thread's only busy connection: see [`is_alone`].

use std::{
    cell::{Cell, OnceCell},
    future::Future,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// The maximum number of blocking threads for disk I/O, divided among the connection threads.
/// Further work is queued.
const MAX_BLOCKING_THREADS: usize = 512;
/// The minimum number of blocking threads per connection thread, even if the total then exceeds
/// `MAX_BLOCKING_THREADS`.
const MIN_BLOCKING_THREADS: usize = 8;
/// How many tasks a thread runs before it looks at its sockets and at wakeups from other threads.
/// With tokio's 61, a fast upload could receive and hash megabytes while a small request waits.
const TASKS_BETWEEN_POLLS: u32 = 3;
/// How long a stopping thread waits for its blocking tasks.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// The number of consecutive requests after which a connection counts as its thread's only busy
/// one.
const ALONE_AFTER: u32 = 16;

thread_local! {
    /// The connection of this thread's latest request, and its count of consecutive requests.
    /// `None` on threads that are not connection threads.
    static LAST: Cell<Option<(u64, u32)>> = const { Cell::new(None) };
    /// Counts this thread's tasks that other threads wait for: each such task holds a clone.
    static SHARED_WORK: Arc<()> = Arc::default();
    /// The flag that shows that this connection thread is blocked on disk I/O. Its
    /// `ConnectionThread` shares it.
    static IS_BLOCKED: OnceCell<Arc<AtomicBool>> = const { OnceCell::new() };
}

/// Marks the calling thread as running a task that other threads wait for, until the returned guard
/// is dropped. Meanwhile `is_alone` is false.
pub(crate) fn begin_shared_work() -> Arc<()> {
    SHARED_WORK.with(Arc::clone)
}

pub fn note_request(connection: u64) {
    LAST.set(LAST.get().map(|last| match last {
        (known, count) if known == connection => (known, count.saturating_add(1)),
        _ => (connection, 1),
    }));
}

/// Whether the calling thread has only one busy connection, so that blocking on disk I/O delays no other client.
pub fn is_alone() -> bool {
    LAST.get().is_some_and(|(_, count)| count >= ALONE_AFTER)
        && SHARED_WORK.with(Arc::strong_count) == 1
}

/// Runs blocking disk I/O inline, on a thread for which [`is_alone`] holds. Meanwhile new
/// connections go to other threads, because the disk may hang.
pub fn block_alone<T>(io: impl FnOnce() -> T) -> T {
    IS_BLOCKED.with(|flag| {
        let is_blocked = flag.get_or_init(Arc::default);
        is_blocked.store(true, Ordering::Relaxed);
        let result = io();
        is_blocked.store(false, Ordering::Relaxed);
        result
    })
}

/// The pool of threads that serve connections. It stops on [`ConnectionThreads::end`], or when the
/// last clone is dropped.
#[derive(Clone, Debug)]
pub struct ConnectionThreads {
    all: Arc<ThreadPool>,
}

#[derive(Debug)]
struct ThreadPool {
    threads: Vec<ConnectionThread>,
    running: Mutex<Vec<JoinHandle<()>>>,
    ending: CancellationToken,
}

#[derive(Debug)]
struct ConnectionThread {
    runtime: Handle,
    /// Each open connection holds a clone, so the reference count is the thread's load.
    connections: Arc<()>,
    is_blocked: Arc<AtomicBool>,
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        self.ending.cancel();
    }
}

impl ConnectionThreads {
    /// Starts `count` threads, at least one.
    pub fn start(count: usize) -> io::Result<Self> {
        let ending = CancellationToken::new();
        // If a thread fails to start, dropping this stops those already started.
        let mut all =
            ThreadPool { threads: Vec::new(), running: Mutex::default(), ending: ending.clone() };
        let count = count.max(1);
        for number in 0..count {
            let runtime = Builder::new_current_thread()
                .enable_all()
                .event_interval(TASKS_BETWEEN_POLLS)
                .global_queue_interval(TASKS_BETWEEN_POLLS)
                .max_blocking_threads((MAX_BLOCKING_THREADS / count).max(MIN_BLOCKING_THREADS))
                .build()?;
            let handle = runtime.handle().clone();
            let connections = Arc::default();
            let flag = Arc::<AtomicBool>::default();
            all.threads.push(ConnectionThread {
                runtime: handle,
                connections,
                is_blocked: flag.clone(),
            });
            let ending = ending.clone();
            let name = format!("connections-{number}");
            let thread =
                thread::Builder::new().name(name).spawn(move || run(runtime, flag, &ending))?;
            all.running.lock().push(thread);
        }
        Ok(Self { all: Arc::new(all) })
    }

    /// Stops and joins the threads. Remaining connections are aborted.
    pub fn end(&self) {
        self.all.ending.cancel();
        let running = std::mem::take(&mut *self.all.running.lock());
        for thread in running {
            if thread.join().is_err() {
                tracing::error!(
                    "a connection thread panicked: see the panic message earlier in the log"
                );
            }
        }
    }

    /// Serves a connection on the thread with the fewest connections, among those that are not blocked.
    pub(crate) fn spawn(
        &self,
        tracker: &TaskTracker,
        connection: impl Future<Output = ()> + Send + 'static,
    ) {
        let load = |thread: &&ConnectionThread| {
            (thread.is_blocked.load(Ordering::Relaxed), Arc::strong_count(&thread.connections))
        };
        let Some(thread) = self.all.threads.iter().min_by_key(load) else { return };
        let counted = thread.connections.clone();
        let serve = async move {
            connection.await;
            drop(counted);
        };
        #[expect(clippy::let_underscore_future, reason = "the tracker waits for it")]
        let _ = tracker.spawn_on(serve, &thread.runtime);
    }
}

fn run(runtime: Runtime, is_blocked: Arc<AtomicBool>, ending: &CancellationToken) {
    IS_BLOCKED.with(|flag| drop(flag.set(is_blocked)));
    LAST.set(Some((0, 0)));
    runtime.block_on(ending.cancelled());
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
}

#[cfg(test)]
mod tests {
    use std::thread::ThreadId;

    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn connections_are_spread_evenly_and_a_panic_releases_its_slot() {
        let threads = ConnectionThreads::start(3).unwrap();
        let tracker = TaskTracker::new();
        let seen = Arc::new(Mutex::new(Vec::new()));
        threads.spawn(&tracker, async { panic!("a careless handler") });
        while threads.all.threads.iter().any(|t| Arc::strong_count(&t.connections) > 1) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let gate = Arc::new(Semaphore::new(0));
        for _ in 0..9 {
            let seen = seen.clone();
            let gate = gate.clone();
            threads.spawn(&tracker, async move {
                seen.lock().push(thread::current().id());
                drop(gate.acquire().await);
            });
        }
        gate.add_permits(9);
        tracker.close();
        tracker.wait().await;
        let seen: Vec<ThreadId> = seen.lock().clone();
        assert_eq!(seen.len(), 9);
        for id in &seen {
            assert_eq!(seen.iter().filter(|other| *other == id).count(), 3, "{seen:?}");
        }
    }

    #[tokio::test]
    async fn a_busy_connection_does_not_keep_its_thread_from_the_other_sockets() {
        let threads = ConnectionThreads::start(1).unwrap();
        let tracker = TaskTracker::new();
        let (turns_sender, turns) = tokio::sync::oneshot::channel();
        threads.spawn(&tracker, async move {
            let (mut client, socket) = std::os::unix::net::UnixStream::pair().unwrap();
            socket.set_nonblocking(true).unwrap();
            let socket = tokio::net::UnixStream::from_std(socket).unwrap();
            std::io::Write::write_all(&mut client, b"GET").unwrap();
            let mut turns = 0;
            let busy = std::future::poll_fn(|context| {
                turns += 1;
                context.waker().wake_by_ref();
                socket.poll_read_ready(context)
            });
            busy.await.unwrap();
            turns_sender.send(turns).unwrap();
        });
        assert!(turns.await.unwrap() <= 5);
    }

    #[test]
    fn the_threads_end_although_a_connection_hangs() {
        let threads = ConnectionThreads::start(2).unwrap();
        let tracker = TaskTracker::new();
        let kept = Arc::new(());
        for _ in 0..2 {
            let kept = (threads.clone(), kept.clone());
            threads.spawn(&tracker, async move {
                std::future::pending::<()>().await;
                drop(kept);
            });
        }
        assert_eq!(Arc::strong_count(&kept), 3);
        threads.end();
        assert_eq!(Arc::strong_count(&kept), 1, "what the connections held is given back");
    }
}
