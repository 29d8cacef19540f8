//! Records a command's changes to S3 in the access log.
//!
//! A command writes directly to the catalog, so no gateway sees its changes. It reports them to the
//! leader, which passes them to a gateway. A failed report does not undo a change, and the operator
//! gets a warning.

use std::{
    collections::VecDeque,
    env,
    pin::pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use dulse_client::Client;
use dulse_s3_gateway::{
    api::response::access_log::Entry,
    audit::{self, Action, Change, Kind, Outcome, Recorder, Source},
};
use dulse_shared::{
    eprintln,
    net::routes,
    platform,
    plural::counted,
    process::one_line,
    wire::status::{CommandReport, LineDelivery, command_event},
};
use parking_lot::Mutex;
use tokio::{sync::Notify, time::timeout};

/// How often a long command, such as an import, reports its changes.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time limit for one report, including the search for the leader and the leader's wait for a
/// gateway.
const LIMIT: Duration = Duration::from_secs(10);
/// The target size of an access log line. A line ends with the change that reaches this size.
const LINE_BYTES: usize = 128 << 10;
/// The maximum number of changes that a summary names. Further ones are only counted.
const NAMED_CHANGES: usize = 20;

static COMMAND: OnceLock<String> = OnceLock::new();

tokio::task_local! {
    static CURRENT: Arc<CommandLog>;
}

/// Sets the command name that appears in this process's access log lines.
pub fn set_command(name: String) {
    COMMAND.get_or_init(|| name);
}

fn command() -> &'static str {
    COMMAND.get().map_or("dulse", String::as_str)
}

/// Runs a command, and reports its S3 changes to the access log, periodically and once more at its
/// end.
pub async fn logged<T>(work: impl Future<Output = T>) -> T {
    let log = Arc::new(CommandLog { id: rand::random(), ..CommandLog::default() });
    let has_ended = Notify::new();
    let run = async {
        let recorded = audit::recorded(Some(log.clone()), Source::Command, work);
        let result = CURRENT.scope(log.clone(), recorded).await;
        has_ended.notify_one();
        result
    };
    let report = async {
        let mut ended = pin!(has_ended.notified());
        while timeout(INTERVAL, &mut ended).await.is_err() {
            log.flush().await;
        }
        log.flush().await;
    };
    tokio::join!(run, report).0
}

/// Sets the cluster to which the running command reports its changes.
pub fn report_to(client: &Client) {
    // A server calls the same code outside of any command.
    let _ = CURRENT.try_with(|log| {
        log.masters.get_or_init(|| client.clone());
    });
}

/// Runs a step that changes or destroys S3 data in bulk, and records it as a cluster event. Events
/// are public, so `what` must not name a bucket or a user.
pub async fn announced<T, E>(
    what: &'static str,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    let mut announcement = Announcement { what, outcome: Outcome::Unknown };
    let result = step.await;
    if result.is_ok() {
        announcement.outcome = Outcome::Committed;
    }
    drop(announcement);
    result
}

/// A guard that records a bulk step when it is dropped, so that an interrupted step is recorded
/// too, with an unknown outcome.
struct Announcement {
    what: &'static str,
    outcome: Outcome,
}

impl Drop for Announcement {
    fn drop(&mut self) {
        let Self { what, outcome } = *self;
        let text = command_event(what, outcome == Outcome::Committed);
        let change = Change { outcome, ..Change::new(Action::Update, Kind::Catalog) };
        let _ = CURRENT.try_with(|log| log.pending.lock().push_back((change, Some(text))));
    }
}

#[derive(Default)]
struct CommandLog {
    /// The `request_id` that all of this command's access log lines share.
    id: u64,
    masters: OnceLock<Client>,
    /// The changes not yet reported, each with the text of its cluster event if it has one.
    pending: Mutex<VecDeque<(Change, Option<String>)>>,
    /// The cause of the last warning.
    warned_of: Mutex<Option<String>>,
}

impl Recorder for CommandLog {
    fn record(&self, _: Source, changes: Vec<Change>) {
        self.pending.lock().extend(changes.into_iter().map(|change| (change, None)));
    }
}

impl CommandLog {
    /// Reports all pending changes. After one failure it drops the rest with warnings, so that they
    /// neither pile up nor delay the command's exit.
    async fn flush(&self) {
        let mut failure: Option<String> = None;
        while let Some(report) = self.next_report() {
            let sent = match failure {
                Some(cause) => Err(cause),
                None => self.send(&report).await,
            };
            failure = sent.clone().err();
            if let Some(cause) = sent.unwrap_or_else(Some) {
                self.warn(report.summary.as_deref(), cause);
            }
        }
    }

    fn next_report(&self) -> Option<CommandReport> {
        let mut changes = Vec::new();
        let mut event = None;
        let mut bytes = 0;
        while event.is_none() && bytes < LINE_BYTES {
            let Some((change, text)) = self.pending.lock().pop_front() else { break };
            bytes += serde_json::to_vec(&change).map_or(0, |json| json.len());
            changes.push(change);
            event = text;
        }
        if changes.is_empty() {
            return None;
        }
        let operator = operator();
        let summary = summarize(&changes).map(|it| format!("`{}` by {operator}: {it}", command()));
        let mut entry = Entry::of_changes(Source::Command, command(), changes);
        entry.request_id = format!("{:016x}", self.id);
        entry.user = Some(operator);
        let line = serde_json::to_string(&entry).unwrap_or_default();
        Some(CommandReport { line, summary, event })
    }

    /// Sends one report to the leader. `Ok(Some(reason))` means that the leader has the line but no
    /// gateway has logged it yet.
    async fn send(&self, report: &CommandReport) -> Result<Option<String>, String> {
        let masters = self.masters.get().ok_or("the command knows no master")?;
        let call = masters.post_to_the_leader(routes::COMMAND_REPORT, report, LIMIT);
        match timeout(LIMIT, call).await {
            Ok(Ok(LineDelivery::Logged | LineDelivery::NoAccessLog)) => Ok(None),
            Ok(Ok(LineDelivery::Pending)) => Ok(Some(
                "no gateway with an access log responds; the leader keeps the line for up to 10 minutes"
                    .to_owned(),
            )),
            Ok(Err(error)) => Err(format!("cannot report to the masters: {}", one_line(&error))),
            Err(_) => Err("cannot report to the masters: they do not respond".to_owned()),
        }
    }

    /// Warns that the access log may lack some changes. Without a `summary` only objects changed,
    /// and a repeated cause is not printed again, because an import has thousands of such lines.
    fn warn(&self, summary: Option<&str>, cause: String) {
        let is_repeated = self.warned_of.lock().replace(cause.clone()).as_ref() == Some(&cause);
        match summary {
            Some(summary) => eprintln!("warning: the S3 access log may lack {summary} ({cause})"),
            None if is_repeated => {}
            None => eprintln!("warning: the S3 access log may lack changes of objects ({cause})"),
        }
    }
}

/// The operator as `login@machine`, from this process's environment. Neither part is verified.
fn operator() -> String {
    let login = ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(|name| env::var(name).ok());
    let machine = platform::host_name();
    let [login, machine] = [login, machine].map(|it| it.unwrap_or_else(|| "unknown".to_owned()));
    format!("{login}@{machine}")
}

/// Describes the changes to anything other than objects in one line. None if only objects have
/// changed.
fn summarize(changes: &[Change]) -> Option<String> {
    let is_object =
        |it: &&Change| matches!(it.kind, Kind::Object | Kind::DeleteMarker | Kind::Upload);
    let others: Vec<&Change> = changes.iter().filter(|change| !is_object(change)).collect();
    let mut named: Vec<String> =
        others.iter().take(NAMED_CHANGES).map(|it| it.to_string()).collect();
    if others.len() > NAMED_CHANGES {
        named.push(format!("and {}", counted(others.len() - NAMED_CHANGES, "other change")));
    }
    Some(named.join(", ")).filter(|text| !text.is_empty())
}
