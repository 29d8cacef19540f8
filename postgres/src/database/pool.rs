//! The connections to whichever host is the primary. One returns to the pool only outside a transaction.

use std::{
    ops::Deref,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use deadpool::managed::{self, Metrics, Object, PoolError, RecycleError, RecycleResult};
use tokio::time::timeout;
use tokio_postgres::config::LoadBalanceHosts;

use super::{
    failure::{Failure, describe, unavailable},
    session::{Connection, Session},
    url::{self, DatabaseUrl},
};

/// For one exchange with the server, which may wait for its standby. A black hole looks the same.
pub(super) const RESPONSE_LIMIT: Duration = Duration::from_secs(10);
pub(super) const NO_RESPONSE: &str = "it did not respond in time";

pub(super) struct Connector {
    url: DatabaseUrl,
    /// The host that accepted the last connection.
    primary: AtomicUsize,
}

impl Connector {
    async fn connect(&self) -> Result<Connection, Failure> {
        let tls = self.url.tls.connector().map_err(|cause| Failure::Final(unavailable(cause)))?;
        let hosts = &self.url.hosts;
        let first =
            match hosts.iter().any(|it| it.get_load_balance_hosts() == LoadBalanceHosts::Random) {
                true => rand::random_range(0..hosts.len()),
                false => self.primary.load(Ordering::Relaxed),
            };
        let mut causes = Vec::new();
        for (index, host) in hosts.iter().enumerate().cycle().skip(first).take(hosts.len()) {
            let cause = match timeout(
                url::connect_timeout(host),
                Connection::open(host, tls.clone()),
            )
            .await
            {
                Ok(Ok(connection)) => {
                    self.primary.store(index, Ordering::Relaxed);
                    return Ok(connection);
                }
                Ok(Err(error)) => describe(&error),
                Err(_) => NO_RESPONSE.to_owned(),
            };
            causes.push(format!("{}: {cause}", url::address(host)));
        }
        causes.sort();
        Err(Failure::Final(unavailable(causes.join("; "))))
    }
}

impl managed::Manager for Connector {
    type Type = Session;
    type Error = Failure;

    async fn create(&self) -> Result<Session, Failure> {
        in_time(Session::prepare(self.connect().await?)).await
    }

    async fn recycle(&self, session: &mut Session, _: &Metrics) -> RecycleResult<Failure> {
        match session.client().is_closed() || session.may_be_in_transaction {
            true => Err(RecycleError::message("the connection is unusable")),
            false => Ok(()),
        }
    }
}

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Pool(managed::Pool<Connector>);

impl Pool {
    /// Connects when a connection is first needed.
    pub(super) fn new(url: DatabaseUrl) -> Result<Self, String> {
        url.tls.connector()?;
        let size = url.pool_size;
        let connector = Connector { url, primary: AtomicUsize::new(0) };
        managed::Pool::builder(connector)
            .max_size(size)
            .build()
            .map(Self)
            .map_err(|error| error.to_string())
    }

    pub(super) async fn lease(&self) -> Result<Lease, Failure> {
        match self.0.get().await {
            Ok(mut session) => {
                session.may_be_in_transaction = true;
                Ok(Lease { session, pool: self.clone() })
            }
            Err(PoolError::Backend(failure)) => Err(failure),
            Err(_) => Err(Failure::Final(unavailable("the connection pool is closed"))),
        }
    }

    /// A connection outside the pool, which needs no tables.
    pub(super) async fn connect(&self) -> Result<Connection, Failure> {
        self.0.manager().connect().await
    }
}

/// A session in use. Unless it is finished, as when its request is cancelled, its connection is closed.
pub(super) struct Lease {
    session: Object<Connector>,
    pool: Pool,
}

impl Lease {
    /// Ends the use, after a transaction that ended with `result`.
    pub(super) fn finish<T>(mut self, result: Result<T, Failure>) -> Result<T, Failure> {
        match &result {
            Ok(_) | Err(Failure::Serialization) => self.session.may_be_in_transaction = false,
            // The idle ones lead to the same server.
            Err(Failure::Connection(_) | Failure::Unknown(_)) => {
                drop(self.pool.0.retain(|_, _| false))
            }
            Err(Failure::Final(_)) => {}
        }
        result
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.session.may_be_in_transaction {
            self.session.close();
        }
    }
}

impl Deref for Lease {
    type Target = Session;

    fn deref(&self) -> &Session {
        &self.session
    }
}

/// For statements that commit nothing.
pub(super) async fn in_time<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let result = timeout(RESPONSE_LIMIT, work).await;
    result.unwrap_or_else(|_| Err(Failure::Connection(NO_RESPONSE.to_owned())))
}
