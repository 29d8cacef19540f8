//! Reports on a backup run.

use std::path::Path;

use dulse_backup::directory::{CopySummary, Manifest};
use dulse_client::error::ClientError;
use dulse_shared::{eprintln, plural::counted};

use super::{Outcome, say};

/// Prints a summary of a published backup, and warns of anything that is missing from it.
pub fn report_backup(
    dir: &Path,
    manifest: &Manifest,
    summary: CopySummary,
) -> Result<Outcome, ClientError> {
    let CopySummary { total, copied, retained, failed, .. } = summary;
    let dir = dir.display();
    say::data(&format!(
        "{dir} has {}, {copied} of them copied in this run",
        counted(total, "volume")
    ))?;
    if retained > 0 {
        say::data(&format!("{retained} of them are no longer in the cluster, and stay in {dir}"))?;
    }
    if let Some(catalog) = manifest.catalog {
        let rows = catalog.rows;
        let references = catalog.references;
        say::data(&format!(
            "its S3 catalog has {rows} rows, which reference {references} needles"
        ))?;
    }
    if failed > 0 {
        eprintln!(
            "the backup is incomplete for {}: see the messages above and `dulse status`, then try \
             again",
            counted(failed, "volume")
        );
    }
    if manifest.lacks_catalog() {
        eprintln!(
            "the backup has no S3 catalog: it cannot restore access keys, ACLs, locks or bucket settings"
        );
    }
    Ok(Outcome::of(failed == 0 && manifest.catalog.is_none_or(|catalog| catalog.missing == 0)))
}
