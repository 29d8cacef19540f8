//! The pool of database connections. A connection is reused only if it has no open transaction.
//!
//! The pool adapts to the server's connection limits. After a connection is refused, callers share
//! the existing ones. When the role or the database is at its limit, the pool closes a connection,
//! so that another process can connect.

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use deadpool::managed::{self, Object, PoolError};
use dulse_shared::net::tasks::Tasks;
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep},
};

use super::{
    connection::Connection,
    connector::{Connector, Reload},
    failure::{Failure, unavailable},
    session::Session,
    timeouts::{RESPONSE_LIMIT, with_timeout},
    url::DatabaseUrl,
};

/// The retry delay while the server is at a connection limit.
const REFUSAL_PAUSE: Duration = Duration::from_millis(100);
/// The minimum time between resizes of the pool, each of which adds or removes at most one
/// connection.
const RESIZE_INTERVAL: Duration = Duration::from_secs(1);

/// A handle to the connection pool, which is cheap to clone.
#[derive(Clone)]
pub(super) struct Pool(Arc<Shared>);

struct Shared {
    sessions: managed::Pool<Connector>,
    /// Limits how many sessions are in use at once.
    permits: Arc<Semaphore>,
    /// The current number of permits, which is at least 1.
    size: AtomicUsize,
    /// When the next resize is due, or `None` while one is running.
    next_resize: Mutex<Option<Instant>>,
}

impl Pool {
    /// Creates a pool that opens connections on demand.
    pub(super) fn new(url: DatabaseUrl, reload: Option<Box<Reload>>) -> Result<Self, String> {
        url.tls.connector()?;
        let size = url.pool_size;
        let sessions = managed::Pool::builder(Connector::new(url, reload)).max_size(size).build();
        Ok(Self(Arc::new(Shared {
            sessions: sessions.map_err(|error| error.to_string())?,
            permits: Arc::new(Semaphore::new(size)),
            size: AtomicUsize::new(size),
            next_resize: Mutex::new(Some(Instant::now())),
        })))
    }

    pub(super) async fn lease(&self) -> Result<PooledSession, Failure> {
        self.spawn_resize_if_due();
        self.wait_for_session().await
    }

    async fn wait_for_session(&self) -> Result<PooledSession, Failure> {
        let closed = || Failure::Final(unavailable("the connection pool is closed"));
        let deadline = Instant::now() + RESPONSE_LIMIT;
        loop {
            let permit = self.0.permits.clone().acquire_owned().await.map_err(|_| closed())?;
            match self.0.sessions.get().await {
                Ok(mut session) => {
                    session.may_be_in_transaction = true;
                    return Ok(PooledSession { session, permit: Some(permit), pool: self.clone() });
                }
                Err(PoolError::Backend(Failure::ConnectionLimit(_)))
                    if Instant::now() < deadline =>
                {
                    if let Err(_last_permit) = self.shrink(permit) {
                        sleep(REFUSAL_PAUSE).await;
                    }
                }
                Err(PoolError::Backend(failure)) => return Err(failure),
                Err(_) => return Err(closed()),
            }
        }
    }

    /// Opens a connection outside the pool. Unlike a pooled session, it works before the tables
    /// exist.
    pub(super) async fn connect(&self) -> Result<Connection, Failure> {
        let deadline = Instant::now() + RESPONSE_LIMIT;
        loop {
            match self.0.sessions.manager().connect().await {
                Err(Failure::ConnectionLimit(_)) if Instant::now() < deadline => {
                    self.close_idle();
                    sleep(REFUSAL_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    pub(super) fn close_idle(&self) {
        drop(self.0.sessions.retain(|_, _| false));
    }

    /// Shrinks the pool by discarding `permit`. Returns the permit as the error if it is the last
    /// one.
    fn shrink(&self, permit: OwnedSemaphorePermit) -> Result<(), OwnedSemaphorePermit> {
        let smaller = |size: usize| (size > 1).then(|| size - 1);
        match self.0.size.try_update(Ordering::Relaxed, Ordering::Relaxed, smaller) {
            Ok(_) => permit.forget(),
            Err(_) => return Err(permit),
        }
        Ok(())
    }

    fn is_shrunk(&self) -> bool {
        self.0.size.load(Ordering::Relaxed) < self.0.sessions.status().max_size
    }

    fn has_several_connections(&self) -> bool {
        self.0.sessions.status().size > 1
    }

    fn spawn_resize_if_due(&self) {
        let is_due = |due: &mut Instant| {
            *due <= Instant::now() && (self.has_several_connections() || self.is_shrunk())
        };
        if self.0.next_resize.lock().take_if(is_due).is_none() {
            return;
        }
        let resize = Resize(self.clone());
        Tasks::new().spawn_contained(async move {
            // Requests will hit the same error and report it.
            if let Err(failure) = resize.run().await {
                tracing::debug!("cannot read the database's connection limits: {failure:?}");
            }
        });
    }
}

/// A running resize of the pool. Dropping it schedules the next one.
struct Resize(Pool);

impl Resize {
    /// Grows or shrinks the pool by at most one connection, aiming to leave one of the server's
    /// connection slots free for other processes.
    async fn run(&self) -> Result<(), Failure> {
        let pool = &self.0;
        let mut lease = pool.wait_for_session().await?;
        let free = with_timeout(lease.free_connections()).await;
        match free {
            Ok(Some(..=0)) if pool.has_several_connections() => {
                drop(lease.permit.take().map(|permit| pool.shrink(permit)));
                // An unfinished lease closes its connection. The pool must not count it any longer.
                drop(lease);
                drop(pool.0.sessions.retain(|session, _| !session.may_be_in_transaction));
                return Ok(());
            }
            Ok(None | Some(2..)) if pool.is_shrunk() => {
                pool.0.size.fetch_add(1, Ordering::Relaxed);
                pool.0.permits.add_permits(1);
            }
            _ => {}
        }
        lease.finish(free).map(drop)
    }
}

impl Drop for Resize {
    fn drop(&mut self) {
        *self.0.0.next_resize.lock() = Some(Instant::now() + RESIZE_INTERVAL);
    }
}

/// A session that is checked out of the pool. If it is dropped without `finish`, as when its
/// request is cancelled, its connection is closed.
pub(super) struct PooledSession {
    session: Object<Connector>,
    permit: Option<OwnedSemaphorePermit>,
    pool: Pool,
}

impl PooledSession {
    /// Stops counting this session against the pool's permits, so that other callers do not queue
    /// behind a long-running one.
    pub(super) fn release_permit(&mut self) {
        self.permit = None;
    }

    /// Releases the session after a transaction that ended with `result`.
    pub(super) fn finish<T>(mut self, result: Result<T, Failure>) -> Result<T, Failure> {
        match &result {
            Ok(_) | Err(Failure::Serialization) => self.session.may_be_in_transaction = false,
            // The idle connections go to the same server, so they are probably unusable too.
            Err(Failure::Connection(_) | Failure::Unknown(_) | Failure::SchemaChanged(_)) => {
                self.pool.close_idle();
            }
            Err(Failure::Final(_) | Failure::ConnectionLimit(_)) => {}
        }
        result
    }
}

impl Drop for PooledSession {
    fn drop(&mut self) {
        if self.session.may_be_in_transaction {
            self.session.connection.close();
        }
    }
}

impl Deref for PooledSession {
    type Target = Session;

    fn deref(&self) -> &Session {
        &self.session
    }
}
