//! The CSS classes that colour verdicts and volume states on the pages.

use dulse_master_raft::finding::Verdict;

use crate::{health::finding_code, volume_layout::VolumeStatus};

pub const fn of_verdict(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Healthy => "good",
        Verdict::AtRisk => "warn",
        Verdict::Unavailable => "bad",
    }
}

pub(super) fn of_volume(status: VolumeStatus) -> &'static str {
    match finding_code(status) {
        Some(code) => of_verdict(code.severity().into()),
        None if status == VolumeStatus::Writable => "good",
        None => "",
    }
}

/// A key that sorts the classes of trouble first, then that of work in progress.
pub fn urgency(css_class: &str) -> usize {
    ["bad", "warn", "working"].iter().take_while(|urgent| **urgent != css_class).count()
}
