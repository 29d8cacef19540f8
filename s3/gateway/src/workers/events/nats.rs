//! Publishes messages to NATS JetStream, and awaits the stream's acknowledgement of each.
//!
//! Left alone, the client would reconnect for ever, even after it was dropped, and tell nobody why it fails. So its
//! attempts are bounded, and a client that is disconnected or silent is replaced by one whose error is reported.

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

/// Of a subject or a user.
const MAX_NAME_BYTES: usize = 255;
/// For each server, so that a frozen one leaves time for the others.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// The client leaves a server that misses two pings.
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// Beyond one for each listed server. They reach the servers that a cluster has announced.
const EXTRA_RECONNECTS: usize = 5;

pub struct Nats {
    servers: Vec<ServerAddr>,
    subject: String,
    user: Option<String>,
    token: Option<String>,
    /// Requires TLS of every server. Without it, a server can still ask for TLS.
    tls: Option<ClientConfig>,
    /// Held while connecting, so that concurrent events share one attempt's connection.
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

    /// A disconnected client would keep a message until it has reconnected, even beyond a pause. It stays
    /// until there is a new one, because it may reach a server that is not listed.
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
        // The second is the stream's own refusal, such as of a message that is too large.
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
