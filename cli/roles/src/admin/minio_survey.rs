//! Surveys MinIO's directory before an import, and reports the progress.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use dulse_s3_minio::{Drive, Survey};

use super::progress::every_interval;

/// Surveys the `named` buckets of a MinIO drive, or all buckets if none is named, and calls
/// `report` with progress messages.
pub async fn survey(
    drive: &Drive,
    named: &[String],
    includes_users: bool,
    report: impl Fn(String),
) -> Result<Survey, String> {
    let progress = Arc::new(AtomicU64::new(0));
    let drive = drive.clone();
    let named = named.to_vec();
    let versions = progress.clone();
    let work = tokio::task::spawn_blocking(move || {
        Survey::of(&drive, &named, includes_users, &versions).map_err(|error| error.to_string())
    });
    let report = || {
        let versions = progress.load(Ordering::Relaxed);
        report(format!("examining MinIO's files: {versions} versions so far"));
    };
    every_interval(work, report).await.map_err(|error| error.to_string())?
}
