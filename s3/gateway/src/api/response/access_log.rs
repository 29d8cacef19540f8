//! The access log: one JSON line for each request, and for each commit outside a request.

use std::{
    io::{self, Write},
    mem,
    path::Path,
    sync::Arc,
};

use dulse_s3_store::{
    audit::{Change, Outcome, Recorder, Source},
    auth::principals::Principal,
};
use dulse_shared::clock::Clock;
use http::HeaderMap;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use serde::Serialize;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::log_writer::{Line, LogWriter, Output};
use crate::api::request::{
    copy_source::{CopySource, SOURCE},
    head::{Head, MAX_KEY_BYTES},
};

/// One line of the access log. Only the names of objects are copied from a query or a header, because
/// those also contain signatures and keys.
#[derive(Default, Serialize)]
pub struct Entry {
    pub(crate) time: String,
    pub request_id: String,
    /// The client's IP address, taking trusted proxies into account.
    pub(crate) remote: Option<std::net::IpAddr>,
    /// Whether `remote` is a proxy that `--trusted-proxies` does not list.
    pub(crate) is_behind_proxy: bool,
    /// Whether the client connected with TLS.
    #[serde(skip)]
    pub(crate) is_tls: bool,
    /// The authenticated access key.
    pub principal: Option<String>,
    /// The user that the access key belongs to, who stays the same when keys are rotated or
    /// temporary.
    pub user: Option<String>,
    /// The person behind a role session: the user whose key assumed the role, or the user name or
    /// email address in the identity token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) assumed_by: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) provider: Option<String>,
    /// The name that the caller gave its role session.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) session_name: Option<String>,
    /// The `sub` claim of the identity token, if the caller is a role session that has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    pub operation: &'static str,
    pub bucket: String,
    pub key: String,
    /// The version that the response is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) version_id: Option<String>,
    /// The prefix of a listing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) prefix: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) copy_source: Option<CopySource>,
    pub status: u16,
    pub(crate) error: Option<String>,
    pub(crate) bytes_received: u64,
    pub(crate) bytes_sent: u64,
    pub(crate) latency_ms: f64,
    /// What made the changes, such as a lifecycle rule or an import. `None` for a request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<Source>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) changes: Vec<Change>,
    #[serde(skip)]
    pub api: Api,
    /// The recorder that collects the request's changes. `None` if there is no access log.
    #[serde(skip)]
    pub(crate) line: Option<Arc<PendingLine>>,
}

/// The API that a request belongs to, which determines the format of its errors.
#[derive(Clone, Copy, Default)]
pub enum Api {
    #[default]
    S3,
    /// The query APIs: IAM and STS.
    Query,
    MinioAdmin,
}

impl Entry {
    /// Builds the log entry for changes made outside a request. The entry names a bucket or a key
    /// only if all changes share it.
    pub fn of_changes(source: Source, operation: &'static str, changes: Vec<Change>) -> Self {
        let shared = |field: fn(&Change) -> Option<&str>| {
            let first = changes.first().and_then(field);
            let is_shared = changes.iter().all(|change| field(change) == first);
            first.filter(|_| is_shared).unwrap_or_default().to_owned()
        };
        let is_known = changes.iter().all(|change| change.outcome == Outcome::Committed);
        Self {
            time: timestamp(&Clock::default()),
            operation,
            bucket: shared(|change| change.bucket.as_deref()),
            key: shared(|change| change.key.as_deref()),
            status: if is_known { 200 } else { 503 },
            error: (!is_known).then(|| "OutcomeUnknown".to_owned()),
            source: Some(source),
            changes,
            ..Self::default()
        }
    }

    pub(crate) fn recorder(&self) -> Option<Arc<dyn Recorder>> {
        self.line.clone().map(|line| line as Arc<dyn Recorder>)
    }

    pub fn set_caller(&mut self, principal: &Principal) {
        self.principal = principal.access_key().map(str::to_owned);
        self.user = principal.user_name().map(str::to_owned);
        let session = principal.role_session();
        let claim = |name: &str| session?.claims.get(name).cloned();
        self.subject = claim("sub");
        self.session_name = session.map(|session| session.name.clone());
        self.provider = session.and_then(|session| session.provider.clone());
        self.assumed_by = session
            .and_then(|session| session.assumed_by.clone())
            .or_else(|| claim("preferred_username"))
            .or_else(|| claim("email"));
    }

    /// Records what a request reads besides its key, if there is an access log.
    pub(crate) fn note_reads(&mut self, head: &Head) {
        if self.line.is_some() {
            self.prefix = head.query.get("prefix").map(limited);
            let source = head.header(SOURCE).and_then(|it| CopySource::parse(it).ok());
            self.copy_source = source.map(|source| {
                let version_id = source.version_id.as_deref().map(limited);
                CopySource { version_id, ..source }
            });
        }
    }

    /// Records the versions that a response names, if there is an access log.
    pub(super) fn note_versions(&mut self, response: &HeaderMap) {
        if self.line.is_none() {
            return;
        }
        let header = |name| response.get(name)?.to_str().ok().map(str::to_owned);
        self.version_id = header("x-amz-version-id");
        if let Some(source) = &mut self.copy_source {
            source.version_id = header("x-amz-copy-source-version-id").or(source.version_id.take());
        }
    }
}

/// Cuts a request's text to the length of a key, because even a denied request is logged.
fn limited(text: &str) -> String {
    text.get(..text.floor_char_boundary(MAX_KEY_BYTES)).unwrap_or_default().to_owned()
}

pub(super) fn timestamp(clock: &Clock) -> String {
    let since_epoch = std::time::Duration::from_millis(clock.wall_ns() / 1_000_000);
    (OffsetDateTime::UNIX_EPOCH + since_epoch).format(&Rfc3339).unwrap_or_default()
}

/// A request's access log line, which is written on drop. So a copy that outlives its connection
/// still has its change in that line.
pub(crate) struct PendingLine {
    log: Arc<AccessLog>,
    entry: Mutex<Entry>,
    changes: Mutex<Vec<Change>>,
}

impl PendingLine {
    pub(super) fn new(log: Arc<AccessLog>) -> Self {
        Self { log, entry: Mutex::default(), changes: Mutex::default() }
    }

    pub(super) fn finish(&self, entry: Entry) {
        *self.entry.lock() = entry;
    }
}

impl Recorder for PendingLine {
    fn record(&self, _: Source, changes: Vec<Change>) {
        self.changes.lock().extend(changes);
    }
}

impl Drop for PendingLine {
    fn drop(&mut self) {
        let entry = self.entry.get_mut();
        entry.changes = mem::take(self.changes.get_mut());
        self.log.write(entry);
    }
}

/// The destination of a port's access log. Clones write to the same destination.
#[derive(Clone)]
pub struct AccessLog {
    /// The writer of all lines.
    all: Option<LogWriter>,
    /// The writer of a second copy of the lines that have changes.
    changes: Option<LogWriter>,
    pub dropped: Counter,
}

impl AccessLog {
    /// Opens a log that appends to a file, or that writes to standard output if `path` is `-`.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::start(Output::open(path)?)
    }

    pub fn writing_to(output: impl Write + Send + 'static) -> io::Result<Self> {
        Self::start(Output::Stream(Box::new(output)))
    }

    fn start(output: Output) -> io::Result<Self> {
        let dropped = Counter::default();
        Ok(Self { all: Some(LogWriter::start(output, dropped.clone())?), changes: None, dropped })
    }

    /// Returns a log that appends the lines with changes to `path`, besides what `log` writes.
    pub fn with_change_log(log: Option<Self>, path: &Path) -> io::Result<Self> {
        let (all, dropped) = log.map(|log| (log.all, log.dropped)).unwrap_or_default();
        let changes = Some(LogWriter::start(Output::open(path)?, dropped.clone())?);
        Ok(Self { all, changes, dropped })
    }

    fn writers(&self) -> impl Iterator<Item = &LogWriter> {
        self.all.iter().chain(&self.changes)
    }

    /// Keeps lines without changes out of the reserve of a data directory, if the log shares its
    /// file system.
    pub fn leave_reserve(&self, dir: &Path, reserve_of: impl Fn(u64) -> u64) {
        self.all.iter().for_each(|writer| writer.leave_reserve(dir, &reserve_of));
    }

    /// Whether the log is a file, which [`Self::reopen`] opens again.
    pub fn is_file(&self) -> bool {
        self.writers().any(|writer| writer.path.is_some())
    }

    /// Continues in the file that now has the log's path, as after a rotation.
    pub fn reopen(&self) {
        self.writers().for_each(LogWriter::reopen);
    }

    /// Waits, for a limited time, until the queued lines are written. Blocks the thread.
    pub fn flush(&self) {
        self.writers().for_each(LogWriter::flush);
    }

    pub fn write(&self, entry: &Entry) {
        let has_changes = !entry.changes.is_empty();
        for writer in self.all.iter().chain(self.changes.iter().filter(|_| has_changes)) {
            let line = serde_json::to_string(entry);
            if !line.is_ok_and(|text| writer.enqueue(Line { text, has_changes })) {
                self.count_dropped();
            }
        }
    }

    fn count_dropped(&self) {
        if self.dropped.inc() == 0 {
            tracing::warn!("the S3 access log is dropping lines: its output is too slow");
        }
    }

    /// Queues a command's line, which must have no line break. Returns false if no queue takes it.
    pub(crate) fn enqueue(&self, text: &str) -> bool {
        let line = || Line { text: text.to_owned(), has_changes: true };
        let refusals = self.writers().filter(|writer| !writer.enqueue(line())).count();
        if refusals == self.writers().count() {
            return false;
        }
        if refusals > 0 {
            self.count_dropped();
        }
        true
    }

    /// A recorder for the gateway's background work, which logs a line for each commit.
    pub fn recorder(&self) -> Arc<dyn Recorder> {
        Arc::new(OwnWork(self.clone()))
    }
}

struct OwnWork(AccessLog);

impl Recorder for OwnWork {
    fn record(&self, source: Source, changes: Vec<Change>) {
        let operation = match source {
            Source::Declaration => "ApplyDeclaration",
            Source::Lifecycle => "ApplyLifecycleRule",
            Source::Import => "Import",
            Source::Request | Source::Command | Source::Gateway => "Maintain",
        };
        self.0.write(&Entry::of_changes(source, operation, changes));
    }
}
