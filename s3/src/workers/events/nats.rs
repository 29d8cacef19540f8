//! Publishes messages to NATS JetStream, and awaits the stream's acknowledgement of each.

use async_nats::{
    ConnectOptions, HeaderMap, ServerAddr,
    connection::State,
    header::NATS_MESSAGE_ID,
    jetstream::{self, Context},
};
use rustls::ClientConfig;
use tokio::sync::OnceCell;

use crate::protocol::connection::{MAX_URL_BYTES, RESPONSE_LIMIT, describe, parse_url, tls_config};

/// Of a subject or a user.
const MAX_NAME_BYTES: usize = 255;

pub(crate) struct Nats {
    servers: Vec<ServerAddr>,
    subject: String,
    user: Option<String>,
    token: Option<String>,
    /// Requires TLS of every server. Without it, a server can still ask for TLS.
    tls: Option<ClientConfig>,
    /// Once it has connected, the client reconnects by itself.
    connection: OnceCell<(async_nats::Client, Context)>,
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
            connection: OnceCell::new(),
        })
    }

    pub(super) async fn publish(&self, id: &str, message: Vec<u8>) -> Result<(), String> {
        let (client, stream) = self.connection.get_or_try_init(|| self.connect()).await?;
        // The client would keep the message until it has reconnected, even beyond a pause.
        if client.connection_state() == State::Disconnected {
            return Err("the connection to the NATS server is lost".to_owned());
        }
        let mut headers = HeaderMap::new();
        headers.insert(NATS_MESSAGE_ID, id.replace('\0', "-"));
        let published = async {
            stream.publish_with_headers(self.subject.clone(), headers, message.into()).await?.await
        };
        published.await.map(drop).map_err(|error| describe(&error))
    }

    async fn connect(&self) -> Result<(async_nats::Client, Context), String> {
        let options = match (self.user.clone(), self.token.clone()) {
            (Some(user), Some(password)) => ConnectOptions::with_user_and_password(user, password),
            (None, Some(token)) => ConnectOptions::with_token(token),
            (_, None) => ConnectOptions::new(),
        };
        let mut options = options.name("dulse");
        if let Some(tls) = self.tls.clone() {
            options = options.tls_client_config(tls).require_tls(true);
        }
        let client =
            options.connect(self.servers.clone()).await.map_err(|error| describe(&error))?;
        let mut stream = jetstream::new(client.clone());
        stream.set_timeout(RESPONSE_LIMIT);
        Ok((client, stream))
    }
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
