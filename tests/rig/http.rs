//! Sends HTTP requests from inside a network namespace. A request is answered, not sent, or lost.
//!
//! A dedicated runtime with one thread enters the namespace and opens the sockets. The calling
//! thread stays in its own namespace and blocks.

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use reqwest::{Client, Method, header::HeaderMap, redirect::Policy};
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use crate::network::enter;

/// The request timeout. It is longer than an election, so a request to a paused leader can still be
/// in flight when its successor leads.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The result of sending a request.
#[derive(Debug)]
pub enum Reply {
    Answer(Answer),
    /// The connection failed, so no server has seen the request.
    NotSent(String),
    /// The request may have been sent, but no complete response arrived.
    Lost(String),
}

/// An HTTP response.
#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    /// The `Location` header.
    pub location: Option<String>,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
}

/// Sends requests from one namespace. Cheap to clone.
#[derive(Clone)]
pub struct Http {
    runtime: Arc<Runtime>,
    client: Client,
}

impl Http {
    /// Creates a client in the namespace of `namespace_file`.
    pub fn inside(namespace_file: PathBuf) -> Self {
        let entered = Arc::new(OnceLock::new());
        let result = Arc::clone(&entered);
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .on_thread_start(move || {
                // Record the failure, so that no request is sent from the wrong namespace.
                if let Err(error) = enter(&namespace_file) {
                    let _ = result.set(error.to_string());
                }
            })
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(runtime.spawn(async {})).unwrap();
        assert_eq!(entered.get(), None, "the client's namespace cannot be entered");
        let builder = Client::builder().redirect(Policy::none()).timeout(TIMEOUT).no_proxy();
        Self { runtime: Arc::new(runtime), client: builder.build().unwrap() }
    }

    pub fn get(&self, url: &str) -> Reply {
        self.send(Method::GET, url, Vec::new())
    }

    /// Sends a request and blocks until it ends.
    pub fn send(&self, method: Method, url: &str, body: Vec<u8>) -> Reply {
        self.send_with(method, url, Vec::new(), body)
    }

    /// Sends a request with headers and blocks until it ends.
    pub fn send_with(
        &self,
        method: Method,
        url: &str,
        headers: Vec<(String, String)>,
        body: Vec<u8>,
    ) -> Reply {
        let mut request = self.client.request(method, url).body(body);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let exchange = self.runtime.spawn(async {
            let response = match request.send().await {
                Ok(response) => response,
                Err(error) if error.is_connect() => return Reply::NotSent(chain(&error)),
                Err(error) => return Reply::Lost(chain(&error)),
            };
            let status = response.status().as_u16();
            let location = response.headers().get("location");
            let location = location.map(|value| String::from_utf8_lossy(value.as_bytes()).into());
            let headers = response.headers().clone();
            match response.bytes().await {
                Ok(body) => {
                    Reply::Answer(Answer { status, location, headers, body: body.to_vec() })
                }
                Err(error) => Reply::Lost(chain(&error)),
            }
        });
        self.runtime.block_on(exchange).unwrap()
    }

    /// Sends a GET, and returns the JSON body if the status is 200.
    pub fn json(&self, url: &str) -> Option<Value> {
        match self.get(url) {
            Reply::Answer(answer) if answer.status == 200 => Some(answer.json()),
            _ => None,
        }
    }
}

impl Answer {
    pub fn header(&self, name: &str) -> Option<String> {
        Some(self.headers.get(name)?.to_str().ok()?.to_owned())
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON, or null if it is not valid JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// The stable code of an error response.
    pub fn code(&self) -> String {
        self.json()["code"].as_str().unwrap_or_default().to_owned()
    }

    /// The status and error message, for display.
    pub fn sentence(&self) -> String {
        let text = self.json()["error"].as_str().unwrap_or_default().to_owned();
        format!("{} {text}", self.status)
    }
}

/// Formats an error with its sources, because the top-level message says only that a request
/// failed.
fn chain(error: &reqwest::Error) -> String {
    let mut text = error.to_string();
    let mut source = std::error::Error::source(error);
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}
