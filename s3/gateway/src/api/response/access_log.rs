//! The access log: one JSON line per request. A thread writes it, so that a slow disk delays no request.

use std::{
    fs::OpenOptions,
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
    sync::mpsc::{Receiver, SyncSender, sync_channel},
};

use dulse_s3_store::auth::principals::Principal;
use prometheus_client::metrics::counter::Counter;
use serde::Serialize;

/// Lines that may wait; more are dropped and counted.
const QUEUE_LINES: usize = 16_384;
const LINES_PER_WRITE: usize = 256;

/// No text here comes from a query or a header, where signatures and keys are.
#[derive(Default, Serialize)]
pub struct Entry {
    pub(crate) time: String,
    pub request_id: String,
    /// The client, as far as trusted proxies tell.
    pub(crate) remote: Option<std::net::IpAddr>,
    /// Of the client's connection.
    #[serde(skip)]
    pub(crate) is_tls: bool,
    /// The authenticated access key.
    pub principal: Option<String>,
    /// Its user, who stays the same when keys are rotated or temporary.
    pub user: Option<String>,
    /// The `sub` of the identity token, for a role's session that has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    pub operation: &'static str,
    pub bucket: String,
    pub key: String,
    pub status: u16,
    pub(crate) error: Option<String>,
    pub(crate) bytes_received: u64,
    pub(crate) bytes_sent: u64,
    pub(crate) latency_ms: f64,
    #[serde(skip)]
    pub api: Api,
}

/// Each has its own form of error.
#[derive(Clone, Copy, Default)]
pub enum Api {
    #[default]
    S3,
    /// IAM and STS.
    Query,
    MinioAdmin,
}

impl Entry {
    pub fn set_caller(&mut self, principal: &Principal) {
        self.principal = principal.access_key().map(str::to_owned);
        self.user = principal.user_name().map(str::to_owned);
        self.subject =
            principal.role_session().and_then(|session| session.claims.get("sub").cloned());
    }
}

/// Where a port logs its requests.
pub struct AccessLog {
    lines: SyncSender<String>,
    #[doc(hidden)]
    pub dropped: Counter,
}

impl AccessLog {
    /// Appends to a file, or for `-` to standard output.
    pub fn open(path: &Path) -> io::Result<Self> {
        let output: Box<dyn Write + Send> = match path.to_str() {
            Some("-") => Box::new(io::stdout()),
            _ => Box::new(OpenOptions::new().create(true).append(true).mode(0o640).open(path)?),
        };
        let ((lines, queue), dropped) = (sync_channel(QUEUE_LINES), Counter::default());
        let log = Self { lines, dropped: dropped.clone() };
        let thread = std::thread::Builder::new().name("access-log".to_owned());
        thread.spawn(move || write_lines(&queue, output, &dropped))?;
        Ok(log)
    }

    #[doc(hidden)]
    pub fn write(&self, entry: &Entry) {
        let is_queued =
            serde_json::to_string(entry).is_ok_and(|line| self.lines.try_send(line + "\n").is_ok());
        if !is_queued && self.dropped.inc() == 0 {
            tracing::warn!("the S3 access log is dropping lines: its output is too slow");
        }
    }
}

fn write_lines(queue: &Receiver<String>, mut output: impl Write, dropped: &Counter) {
    let mut is_failing = false;
    for first in queue {
        let lines: Vec<String> =
            [first].into_iter().chain(queue.try_iter()).take(LINES_PER_WRITE).collect();
        let written = output.write_all(lines.concat().as_bytes());
        if let Err(error) = &written {
            dropped.inc_by(lines.len() as u64);
            if !is_failing {
                tracing::error!("cannot write the S3 access log: {error}");
            }
        }
        is_failing = written.is_err();
    }
}
