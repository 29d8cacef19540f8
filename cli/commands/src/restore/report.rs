//! Prints what a restore does, as text or as JSON lines, and counts it.
//!
//! A dry run prints the same lines as a run, except that its summary says what it is.

use std::{
    cell::{Cell, RefCell},
    fmt,
};

use dulse_backup::directory::GenerationInfo;
use dulse_s3_gateway::import::from_backup::{Amount, Omission, Outcome, RestoreReport};
use dulse_shared::{id::Fid, size::ByteSize, timestamp::time_text};
use serde::Serialize;
use serde_json::{Value, json};

use crate::output::say;

pub(super) struct Report {
    is_json: bool,
    is_dry_run: bool,
    counts: Cell<Counts>,
    omissions: Cell<Omissions>,
    has_new_bucket: Cell<bool>,
    /// How much is done, out of how much.
    progress: RefCell<String>,
}

/// The number of object versions with each [`Omission`].
#[derive(Clone, Copy, Default, Serialize)]
pub(super) struct Omissions {
    pub(super) acls: usize,
    pub(super) noncurrent_versions: usize,
    pub(super) unread: usize,
}

/// The number of object versions or files with each outcome.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(super) struct Counts {
    restored: u64,
    replaced: u64,
    unchanged: u64,
    pub(super) differs: u64,
    pub(super) expired: u64,
    pub(super) failed: u64,
}

impl Counts {
    pub(super) fn is_empty(self) -> bool {
        self == Self::default()
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { restored, replaced, unchanged, differs, expired, failed } = self;
        write!(
            f,
            "{restored} restored, {replaced} replaced, {unchanged} unchanged, {differs} different, \
             {expired} skipped as expired, {failed} failed"
        )
    }
}

impl Report {
    pub(super) fn new(is_json: bool, is_dry_run: bool) -> Self {
        Self {
            is_json,
            is_dry_run,
            counts: Cell::default(),
            omissions: Cell::default(),
            has_new_bucket: Cell::default(),
            progress: RefCell::new("counting".to_owned()),
        }
    }

    pub(super) fn omissions(&self) -> Omissions {
        self.omissions.get()
    }

    pub(super) fn set_progress(&self, text: String) {
        self.progress.replace(text);
    }

    pub(super) fn progress_line(&self) -> String {
        format!("so far: {}; {}", self.progress.borrow(), self.counts())
    }

    pub(super) fn counts(&self) -> Counts {
        self.counts.get()
    }

    /// Whether the cluster lacked any object or file that the backup has, or may have.
    pub(super) fn has_found_missing(&self) -> bool {
        let Counts { restored, replaced, expired, failed, .. } = self.counts();
        restored + replaced + expired + failed > 0 || self.omissions().noncurrent_versions > 0
    }

    pub(super) fn has_new_bucket(&self) -> bool {
        self.has_new_bucket.get()
    }

    pub(super) fn file(&self, fid: Fid, outcome: Outcome) {
        let fid = fid.to_string();
        self.record(&fid, json!({"fid": fid}), outcome);
    }

    pub(super) fn print_summary(&self, generation: GenerationInfo) {
        let counts = self.counts();
        let summary = json!({
            "generation": generation.number,
            "date": time_text(generation.date_ms()),
            "dry_run": self.is_dry_run,
            "counts": counts,
            "omitted": self.omissions(),
        });
        let mode = if self.is_dry_run { "dry run, nothing was changed: " } else { "" };
        self.print(&format!("{mode}{counts}"), &summary);
    }

    /// Counts an outcome, and prints it unless there was nothing to do. `subject` has the JSON fields
    /// that identify what `name` names.
    fn record(&self, name: &str, mut subject: Value, outcome: Outcome) {
        let mut counts = self.counts();
        let (count, word) = match &outcome {
            Outcome::Restored => (&mut counts.restored, Some("restored")),
            Outcome::Replaced => (&mut counts.replaced, Some("replaced")),
            Outcome::Differs => (&mut counts.differs, Some("differs")),
            Outcome::Failed(_) => (&mut counts.failed, Some("failed")),
            Outcome::Unchanged => (&mut counts.unchanged, None),
            Outcome::Expired => (&mut counts.expired, None),
        };
        *count += 1;
        self.counts.set(counts);
        let Some(word) = word else { return };
        subject["outcome"] = json!(word);
        let mut line = format!("{word} {name}");
        if let Outcome::Failed(cause) = outcome {
            line = format!("{line}: {cause}");
            subject["message"] = json!(cause);
        }
        self.print(&line, &subject);
    }

    fn print(&self, text: &str, json: &Value) {
        let line: &dyn fmt::Display = if self.is_json { json } else { &text };
        // A closed pipe must not stop a restore halfway.
        say::log(&line.to_string());
    }
}

impl RestoreReport for Report {
    fn progress(&self, done: Amount, total: Amount) {
        let [done_bytes, total_bytes] = [done.bytes, total.bytes].map(ByteSize);
        self.set_progress(format!(
            "{} of {} keys, {done_bytes} of {total_bytes}",
            done.keys, total.keys
        ));
    }

    fn omitted(&self, omission: Omission) {
        let mut omissions = self.omissions();
        match omission {
            Omission::Acl => omissions.acls += 1,
            Omission::NoncurrentVersion => omissions.noncurrent_versions += 1,
            Omission::Read => omissions.unread += 1,
        }
        self.omissions.set(omissions);
    }

    fn object(&self, bucket: &str, key: &str, version_id: Option<&str>, outcome: Outcome) {
        let version = version_id.map(|id| format!(" (version {id})")).unwrap_or_default();
        let name = format!("s3://{bucket}/{key}{version}");
        self.record(
            &name,
            json!({"bucket": bucket, "key": key, "version_id": version_id}),
            outcome,
        );
    }

    fn new_bucket(&self, bucket: &str, owner: Option<&str>) {
        self.has_new_bucket.set(true);
        let user = owner.map_or_else(|| "an administrator".to_owned(), |name| format!("{name:?}"));
        let line = json!({"outcome": "created", "bucket": bucket, "owner": owner});
        self.print(&format!("created bucket {bucket}, owned by {user}"), &line);
    }

    fn note(&self, text: String) {
        self.print(&format!("note: {text}"), &json!({"note": text}));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_shows_keys_and_bytes_with_their_totals() {
        let report = Report::new(false, false);
        report.progress(Amount { keys: 3, bytes: 2 << 20 }, Amount { keys: 40, bytes: 5 << 30 });
        let line = report.progress_line();
        assert!(line.starts_with("so far: 3 of 40 keys, 2 MB of 5 GB; 0 restored"), "{line}");
    }
}
