//! Publishes messages to NATS JetStream, and awaits the stream's acknowledgement of each.
//!
//! By default the NATS client reconnects forever, even after it is dropped, and never reports why
//! it fails. So its attempts are limited, and a disconnected or silent client is replaced by a new
//! one whose connection error is reported.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_nats::{
    ConnectOptions, HeaderMap, ServerAddr,
    connection::State,
    header::NATS_MESSAGE_ID,
    jetstream::{
        self, Context,
        context::{PublishError, PublishErrorKind},
    },
};
use dulse_s3_store::protocol::connection::{
    MAX_URL_BYTES, RESPONSE_LIMIT, describe, parse_url, tls_config,
};
use rustls::ClientConfig;
use tokio::sync::Mutex;

use super::failure::{Failure, Fault, within_limit};

/// The maximum length of a NATS subject or user name.
const MAX_NAME_BYTES: usize = 255;
/// The connection timeout for each server, so that a frozen one leaves time for the others.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// The interval between pings. The client disconnects from a server that misses two.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// The reconnection attempts in addition to one for each configured server. They reach the servers
/// that a NATS cluster has announced.
const EXTRA_RECONNECTS: usize = 5;

pub struct Nats {
    servers: Vec<ServerAddr>,
    subject: String,
    user: Option<String>,
    token: Option<String>,
    /// The TLS configuration, if TLS is required of every server. Without it, a server can still
    /// ask for TLS.
    tls: Option<ClientConfig>,
    /// The current connection. The lock is held while connecting, so that concurrent events share
    /// one attempt.
    connection: Mutex<Option<Arc<Connection>>>,
    has_responded: AtomicBool,
}

struct Connection {
    client: async_nats::Client,
    stream: Context,
}

impl Nats {
    pub(super) fn new(
        urls: &str,
        subject: &str,
        user: Option<&str>,
        token: Option<&str>,
        certificates: Option<&str>,
    ) -> Result<Self, String> {
        if urls.len() > MAX_URL_BYTES {
            return Err(format!("the URLs can have at most {MAX_URL_BYTES} bytes together"));
        }
        let server = |url| {
            ServerAddr::from_url(parse_url(url, ["nats", "tls"])?).map_err(|it| describe(&it))
        };
        let servers: Vec<_> = urls.split(',').map(server).collect::<Result<_, String>>()?;
        check_subject(subject)?;
        if user.is_some_and(|user| user.len() > MAX_NAME_BYTES || token.is_none()) {
            return Err(format!(
                "a NATS user needs a password, and a name of at most {MAX_NAME_BYTES} bytes"
            ));
        }
        let is_tls = certificates.is_some() || servers.iter().any(ServerAddr::tls_required);
        Ok(Self {
            servers,
            subject: subject.to_owned(),
            user: user.map(str::to_owned),
            token: token.map(str::to_owned),
            tls: is_tls.then(|| tls_config(certificates, true)).transpose()?,
            connection: Mutex::default(),
            has_responded: AtomicBool::new(false),
        })
    }

    pub(super) fn has_responded(&self) -> bool {
        self.has_responded.load(Ordering::Relaxed)
    }

    pub(super) async fn publish(&self, id: &str, message: Vec<u8>) -> Result<(), Failure> {
        let connection = within_limit(self.connected()).await?;
        let mut headers = HeaderMap::new();
        headers.insert(NATS_MESSAGE_ID, id.replace('\0', "-"));
        let stream = &connection.stream;
        let subject = self.subject.clone();
        let published =
            async { stream.publish_with_headers(subject, headers, message.into()).await?.await };
        let result = within_limit(async { published.await.map(drop).map_err(failure_of) }).await;
        if result.as_ref().is_err_and(|failure| failure.fault == Fault::TimedOut)
            && let Ok(mut current) = self.connection.try_lock()
        {
            current.take_if(|current| Arc::ptr_eq(current, &connection));
        }
        result
    }

    /// Returns a live connection, and opens a new one if necessary. A disconnected client is not
    /// used, because it would buffer a message and send it even after the target is paused. It is
    /// kept until a new one connects, because it may reach a server that is not configured.
    async fn connected(&self) -> Result<Arc<Connection>, Failure> {
        let mut current = self.connection.lock().await;
        match &*current {
            Some(it) if it.client.connection_state() == State::Connected => Ok(it.clone()),
            _ => Ok(current.insert(Arc::new(self.connect().await?)).clone()),
        }
    }

    async fn connect(&self) -> Result<Connection, Failure> {
        let options = match (self.user.clone(), self.token.clone()) {
            (Some(user), Some(password)) => ConnectOptions::with_user_and_password(user, password),
            (None, Some(token)) => ConnectOptions::with_token(token),
            (_, None) => ConnectOptions::new(),
        };
        let mut options = options
            .name("dulse")
            .connection_timeout(CONNECT_LIMIT)
            .ping_interval(PING_INTERVAL)
            .max_reconnects(self.servers.len() + EXTRA_RECONNECTS);
        if let Some(tls) = self.tls.clone() {
            options = options.tls_client_config(tls).require_tls(true);
        }
        let client = options.connect(self.servers.clone()).await;
        let client = client.map_err(|error| Fault::Unavailable.because(describe(&error)))?;
        self.has_responded.store(true, Ordering::Relaxed);
        let mut stream = jetstream::new(client.clone());
        stream.set_timeout(RESPONSE_LIMIT);
        Ok(Connection { client, stream })
    }
}

fn failure_of(error: PublishError) -> Failure {
    let fault = match error.kind() {
        // `Other` is the stream's own rejection, for example of a message that is too large.
        PublishErrorKind::MaxPayloadExceeded | PublishErrorKind::Other => Fault::Rejected,
        PublishErrorKind::TimedOut => Fault::TimedOut,
        _ => Fault::Unavailable,
    };
    fault.because(describe(&error))
}

fn check_subject(subject: &str) -> Result<(), String> {
    let is_literal = |byte: u8| byte.is_ascii_graphic() && !b"*>".contains(&byte);
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(is_literal);
    if subject.len() <= MAX_NAME_BYTES && subject.split('.').all(is_word) {
        return Ok(());
    }
    Err(format!(
        "invalid NATS subject {subject:?}: use words separated by dots, without spaces or \
         wildcards, and at most {MAX_NAME_BYTES} bytes"
    ))
}
