//! Opens connections to whichever host is the primary, with the newest credentials.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use deadpool::managed::{self, Metrics, RecycleError, RecycleResult};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_postgres::{config::LoadBalanceHosts, error::SqlState};

use super::{
    connection::Connection,
    failure::{Failure, describe, unavailable},
    session::Session,
    timeouts::{NO_RESPONSE, with_timeout},
    url::{self, DatabaseUrl},
};

/// A callback that reloads the connection URL.
pub(super) type Reload = dyn Fn() -> Result<DatabaseUrl, String> + Send + Sync;

pub(super) struct Connector {
    url: Mutex<Arc<DatabaseUrl>>,
    reload: Option<Box<Reload>>,
    /// Why the most recently reloaded URL was not used.
    reload_error: Mutex<Option<String>>,
    /// The index of the host that accepted the last connection.
    primary: AtomicUsize,
}

impl Connector {
    pub(super) fn new(url: DatabaseUrl, reload: Option<Box<Reload>>) -> Self {
        let url = Mutex::new(Arc::new(url));
        Self { url, reload, reload_error: Mutex::default(), primary: AtomicUsize::new(0) }
    }

    pub(super) async fn connect(&self) -> Result<Connection, Failure> {
        let url = self.newest_url();
        let tls = url.tls.connector().map_err(|cause| Failure::Final(unavailable(cause)))?;
        let hosts = &url.hosts;
        let first =
            if hosts.iter().any(|it| it.get_load_balance_hosts() == LoadBalanceHosts::Random) {
                rand::random_range(0..hosts.len())
            } else {
                self.primary.load(Ordering::Relaxed)
            };
        let mut causes = Vec::new();
        let mut is_full = false;
        for (index, host) in hosts.iter().enumerate().cycle().skip(first).take(hosts.len()) {
            let open = Connection::open(host, tls.clone(), url.settings.clone());
            let cause = match timeout(url::connect_timeout(host), open).await {
                Ok(Ok(connection)) => {
                    self.primary.store(index, Ordering::Relaxed);
                    return Ok(connection);
                }
                Ok(Err(error)) => {
                    is_full |= is_at_connection_limit(&error);
                    describe(&error)
                }
                Err(_) => NO_RESPONSE.to_owned(),
            };
            causes.push(format!("{}: {cause}", url::address(host)));
        }
        causes.sort();
        let causes = causes.join("; ");
        Err(if is_full {
            Failure::ConnectionLimit(causes)
        } else {
            Failure::Final(unavailable(causes))
        })
    }

    fn newest_url(&self) -> Arc<DatabaseUrl> {
        let known = self.url.lock().clone();
        let Some(reload) = &self.reload else { return known };
        // Otherwise old and new connections could write to different copies of the database.
        let reloaded = reload().and_then(|url| {
            if url.has_same_target(&known) {
                Ok(Arc::new(url))
            } else {
                Err("its hosts, database, options or pool size have changed, which needs a restart"
                    .to_owned())
            }
        });
        let error = reloaded.as_ref().err().cloned();
        let previous = std::mem::replace(&mut *self.reload_error.lock(), error.clone());
        if let Some(error) = error.filter(|error| previous.as_ref() != Some(error)) {
            tracing::warn!(
                "the catalog URL was not reloaded, and the previous one is used: {error}"
            );
        }
        reloaded.inspect(|url| *self.url.lock() = url.clone()).unwrap_or(known)
    }
}

/// Whether the error means that the server or pooler accepts no more connections. PgBouncer uses
/// one SQLSTATE for all its errors, so its message must be matched.
fn is_at_connection_limit(error: &tokio_postgres::Error) -> bool {
    error.as_db_error().is_some_and(|reported| {
        *reported.code() == SqlState::TOO_MANY_CONNECTIONS
            || reported.message().starts_with("no more connections allowed")
    })
}

impl managed::Manager for Connector {
    type Type = Session;
    type Error = Failure;

    async fn create(&self) -> Result<Session, Failure> {
        with_timeout(Session::start(self.connect().await?)).await
    }

    async fn recycle(&self, session: &mut Session, _: &Metrics) -> RecycleResult<Failure> {
        if session.client.is_closed() || session.may_be_in_transaction {
            Err(RecycleError::message("the connection is unusable"))
        } else {
            Ok(())
        }
    }
}
