//! Reads again what the disk has failed to read, because a loose cable or a hot disk can fail
//! single sectors for a while. Nothing is written.

use crate::engine::{scrub::Pace, volume::Volume};

/// Tries the volume's bad sectors and unreadable needles again. Needles that verify are no longer
/// corrupt. Blocks, and must be called without the log's lock.
pub(crate) fn retry_failed_reads(volume: &Volume, pace: &Pace<'_>) {
    let keys = if retry_bad_sectors(volume, pace) {
        volume.scrubbed.bad_keys()
    } else {
        volume.scrubbed.unreadable_keys()
    };
    volume.scrub_needles(&keys, pace);
}

/// Returns whether a bad sector reads again. Each failure strains the disk, so the sectors that
/// directly follow one that still fails are left to the next scrub.
fn retry_bad_sectors(volume: &Volume, pace: &Pace<'_>) -> bool {
    let file = volume.published().stored_file();
    let mut has_revived = false;
    let mut end_of_failing = None;
    for sector in file.bad_sectors() {
        if !pace(sector.end - sector.start) {
            break;
        }
        let reads = end_of_failing != Some(sector.start) && {
            file.retry_bad_sectors(sector.clone());
            file.read_at(&mut [0], sector.start).is_ok()
        };
        has_revived |= reads;
        if !reads {
            end_of_failing = Some(sector.end);
        }
    }
    has_revived
}
