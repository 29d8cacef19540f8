//! One connection to the primary, or to a pooler in front of it.
//!
//! Invariant: no session state outlives a transaction, because a pooler may run the next one on another
//! server connection. So every setting is `SET LOCAL`, and there are no named prepared statements: of the
//! driver's methods, only `…_typed`, `simple_query` and `batch_execute` may be called.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use dulse_shared::net::tasks::Tasks;
use tokio::sync::oneshot;
use tokio_postgres::{AsyncMessage, Client, Config, Error, SimpleQueryMessage};
use tokio_postgres_rustls::MakeRustlsConnect;

/// The server source file that emits the warning when a COMMIT succeeds although its wait for the
/// synchronous standby was cancelled. Only the file identifies that warning: it has no specific
/// SQLSTATE, and its text is localized.
const STANDBY_WAIT_SOURCE: &str = "syncrep.c";

/// A connection to the database. Dropping it closes the socket, even while a statement is running.
pub(crate) struct Connection {
    pub(crate) client: Client,
    /// The `SET LOCAL` statements that follow each BEGIN, each terminated by a semicolon.
    pub(super) settings: String,
    keeps_open: Option<oneshot::Sender<()>>,
    skipped_standby: Arc<AtomicBool>,
}

impl Connection {
    pub(super) async fn open(
        config: &Config,
        tls: MakeRustlsConnect,
        settings: String,
    ) -> Result<Self, Error> {
        let (client, mut driver) = config.connect(tls).await?;
        let (keeps_open, dropped) = oneshot::channel();
        let skipped_standby = Arc::new(AtomicBool::new(false));
        let warned = skipped_standby.clone();
        // Connection errors surface through the pending statements.
        let drive = async move {
            while let Some(Ok(message)) = poll_fn(|cx| driver.poll_message(cx)).await {
                if matches!(message, AsyncMessage::Notice(it) if it.file() == Some(STANDBY_WAIT_SOURCE))
                {
                    warned.store(true, Ordering::SeqCst);
                }
            }
        };
        // A separate task set, because requests that drain during shutdown still need the connection.
        Tasks::new().spawn_contained(async move {
            tokio::select! {
                biased;
                () = drive => {}
                _ = dropped => {}
            }
        });
        Ok(Self { client, settings, keeps_open: Some(keeps_open), skipped_standby })
    }

    /// Returns the SQL that begins a transaction at the isolation level `mode`. It ends with a
    /// semicolon.
    ///
    /// BEGIN is a separate statement so that it cannot fail. If it did, the statements pipelined
    /// after it would run outside a transaction, and a pooler could pass their results to another
    /// client.
    pub(crate) fn begin(&self, mode: &str) -> String {
        format!("BEGIN; SET TRANSACTION ISOLATION LEVEL {mode}; {}", self.settings)
    }

    /// Runs statements in a transaction of their own.
    pub(crate) async fn execute(&self, sql: &str) -> Result<Vec<SimpleQueryMessage>, Error> {
        let transaction = format!("{}{sql}; COMMIT", self.begin("READ COMMITTED"));
        let result = self.client.simple_query(&transaction).await;
        if result.is_err() {
            // If this fails too, the connection is lost, which the first error is likely to explain.
            drop(self.client.batch_execute("ROLLBACK").await);
        }
        result
    }

    pub(super) fn close(&mut self) {
        self.keeps_open = None;
    }

    /// Whether a COMMIT on this connection has succeeded without waiting for the synchronous
    /// standby.
    pub(super) fn has_skipped_standby(&self) -> bool {
        self.skipped_standby.load(Ordering::SeqCst)
    }
}
