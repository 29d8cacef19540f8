//! A webhook that records the events it accepts. It never responds for keys that begin with
//! `silent`, and asks for a pause for those that begin with `busy`.

use std::{
    collections::HashSet,
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpListener,
    sync::Arc,
    thread,
};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use dulse_shared::net::server_verifier::crypto_provider;
use parking_lot::Mutex;
use rustls::{ServerConfig, ServerConnection, StreamOwned, pki_types::PrivateKeyDer};
use serde_json::Value;

use super::LIMIT;
use crate::harness::eventually;

#[derive(Default)]
struct State {
    /// The head and the body of each request.
    accepted: Vec<(String, Value)>,
    redirected_prefix: Option<&'static str>,
    /// The keys of all events that were posted.
    attempts: Vec<String>,
}

pub(crate) struct Hook {
    pub(crate) url: String,
    state: Arc<Mutex<State>>,
}

impl Hook {
    pub(crate) fn start() -> Self {
        Self::listen(None)
    }

    /// Starts a webhook with TLS, and writes its certificate to `ca_file`. The certificate is its
    /// own CA, like those of `openssl req -x509`.
    pub(crate) fn with_tls(ca_file: &str) -> Self {
        let mut parameters = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = parameters.self_signed(&key).unwrap().der().clone();
        let pem = format!(
            "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
            BASE64.encode(&certificate)
        );
        std::fs::write(ca_file, pem).unwrap();
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        let config = ServerConfig::builder_with_provider(crypto_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate], key);
        Self::listen(Some(Arc::new(config.unwrap())))
    }

    fn listen(tls: Option<Arc<ServerConfig>>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let hook = Self {
            url: format!("{scheme}://{}/", listener.local_addr().unwrap()),
            state: Arc::default(),
        };
        let state = hook.state.clone();
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let state = state.clone();
                let tls = tls.clone();
                thread::spawn(move || match tls {
                    Some(tls) => {
                        serve(StreamOwned::new(ServerConnection::new(tls).unwrap(), socket), &state)
                    }
                    None => serve(socket, &state),
                });
            }
        });
        hook
    }

    /// Answers the events of keys with this prefix with a redirect to a path that would accept them.
    pub(crate) fn redirect(&self, prefix: Option<&'static str>) {
        self.state.lock().redirected_prefix = prefix;
    }

    pub(crate) fn attempts(&self) -> Vec<String> {
        self.state.lock().attempts.clone()
    }

    pub(crate) fn accepted(&self) -> Vec<(String, Value)> {
        self.state.lock().accepted.clone()
    }

    /// A field of each accepted event's object, without repetitions.
    pub(crate) fn objects(&self, field: &str) -> Vec<Value> {
        let mut values: Vec<_> =
            self.accepted().iter().map(|(_, it)| object_of(it)[field].clone()).collect();
        let mut seen = HashSet::new();
        values.retain(|value| seen.insert(value.to_string()));
        values
    }

    pub(crate) fn await_keys(&self, keys: &[&str]) {
        eventually(&format!("the events of {keys:?}"), LIMIT, || {
            let accepted = self.objects("key");
            keys.iter().all(|key| accepted.iter().any(|it| it == key)).then_some(())
        });
    }
}

fn object_of(message: &Value) -> &Value {
    &message["Records"][0]["s3"]["object"]
}

fn serve(stream: impl Read + Write, state: &Mutex<State>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.unwrap().parse().unwrap()];
        stream.read_exact(&mut body)?;
        let message: Value = serde_json::from_slice(&body)?;
        let key = object_of(&message)["key"].as_str().unwrap_or_default();
        let mut state = state.lock();
        state.attempts.push(key.to_owned());
        let response = match state.redirected_prefix {
            _ if key.starts_with("silent") => "",
            _ if key.starts_with("busy") => {
                "HTTP/1.1 429 Too Many Requests\r\nretry-after: 600\r\ncontent-length: 0\r\n\r\n"
            }
            Some(prefix) if key.starts_with(prefix) && head.starts_with("POST / ") => {
                "HTTP/1.1 307 Moved\r\nlocation: /elsewhere\r\ncontent-length: 0\r\n\r\n"
            }
            _ => {
                state.accepted.push((head, message));
                "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok"
            }
        };
        stream.get_mut().write_all(response.as_bytes())?;
    }
}
