//! The result of a run, as a table or as JSON.

use dulse_shared::{shell::ShellCommand, size::ByteSize};
use serde::Serialize;

use super::{
    statistics::Summary,
    target::{ObjectLocation, Target},
    workload::{MAX_OBJECTS, Workload},
};
use crate::output::add_table;

const COLUMNS: [&str; 11] =
    ["PHASE", "REQUESTS", "ERRORS", "REQ/S", "MB/S", "MIN", "P50", "P90", "P99", "P99.9", "MAX"];
/// A binary megabyte, as in all sizes that dulse prints.
const BYTES_PER_MB: f64 = 1024.0 * 1024.0;

#[derive(Debug, Serialize)]
pub(crate) struct Report {
    api: &'static str,
    size_bytes: u64,
    concurrency: u16,
    pub(crate) phases: Vec<Summary>,
    interrupted: bool,
    /// The first error of the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    remaining: Option<Remaining>,
    #[serde(skip)]
    is_cut_short: bool,
}

/// The objects that remain after a run, because they were kept on request or could not be deleted.
#[derive(Debug, Serialize)]
struct Remaining {
    /// An upper bound on the number of remaining objects: a failed request may or may not have
    /// taken effect.
    objects: usize,
    #[serde(flatten)]
    location: ObjectLocation,
    #[serde(skip)]
    is_kept: bool,
}

impl Report {
    pub(crate) fn new<T: Target>(workload: &Workload<T>, interrupted: bool) -> Self {
        let plan = workload.plan;
        let phases = workload.finish();
        let keys = workload.remaining_keys();
        let remaining = |location| Remaining { objects: keys.len(), location, is_kept: plan.keep };
        let is_at_limit =
            phases.first().is_some_and(|write| write.requests == u64::from(MAX_OBJECTS));
        Self {
            api: T::API,
            size_bytes: plan.size_bytes as u64,
            concurrency: plan.concurrency,
            phases,
            interrupted,
            error: workload.first_error(),
            remaining: workload.target.location(&keys).map(remaining),
            is_cut_short: plan.duration.is_some() && is_at_limit,
        }
    }

    pub(crate) fn table(&self) -> String {
        let api = if self.api == "s3" { "S3" } else { self.api };
        let size = ByteSize(self.size_bytes);
        let concurrency = self.concurrency;
        let mut text =
            format!("{api} API, {size} objects, concurrency {concurrency}, latency in ms\n");
        add_table(&mut text, COLUMNS, self.phases.iter().map(row).collect());
        text
    }

    /// Returns the notes to print on stderr: that writing hit the object limit, and which objects
    /// remain.
    pub(crate) fn notes(&self) -> impl Iterator<Item = String> {
        let limit =
            || format!("writing ended before --duration, at the limit of {MAX_OBJECTS} objects");
        self.is_cut_short
            .then(limit)
            .into_iter()
            .chain(self.remaining.as_ref().map(Remaining::note))
    }
}

impl Remaining {
    fn note(&self) -> String {
        let objects = self.objects;
        let what = if self.is_kept {
            format!("kept {objects} objects")
        } else {
            format!("the clean-up is incomplete: up to {objects} objects remain")
        };
        match &self.location {
            ObjectLocation::Bucket(bucket) => format!(
                "{what} in the bucket {bucket}; remove it with: {}",
                ShellCommand::new("aws s3 rb --force").arg(format!("s3://{bucket}"))
            ),
            ObjectLocation::FidFile(file) => {
                let delete = ShellCommand::new("xargs dulse delete").input(file);
                format!("{what}; remove them with: {delete}")
            }
            ObjectLocation::Fids(fids) => fids.iter().fold(
                format!("{what}; remove them by passing these fids to `dulse delete`:"),
                |note, fid| note + "\n" + &fid.to_string(),
            ),
        }
    }
}

fn row(phase: &Summary) -> [String; 11] {
    let cell = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), |it| format!("{it:.2}"));
    let latency = phase.latency_ms.as_ref();
    [
        phase.name.to_owned(),
        phase.requests.to_string(),
        phase.errors.to_string(),
        format!("{:.1}", phase.requests_per_second),
        cell(phase.bytes_per_second.map(|bytes| bytes / BYTES_PER_MB)),
        cell(latency.map(|latency| latency.min)),
        cell(latency.map(|latency| latency.p50)),
        cell(latency.map(|latency| latency.p90)),
        cell(latency.map(|latency| latency.p99)),
        cell(latency.map(|latency| latency.p99_9)),
        cell(latency.map(|latency| latency.max)),
    ]
}
