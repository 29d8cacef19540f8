//! Builds what searches find, for unit tests. A needle's key and checksum are small numbers.

use dulse_shared::{
    id::{Fid, Ts},
    wire::{
        listing::ListedNeedle,
        undelete::{RecordPlace, SearchLine, Version},
    },
};

use super::history::Findings;

pub(super) const BODY_BYTES: u32 = 936;

pub(super) fn fid(key: u8) -> Fid {
    format!("1,{key:02x}637037d6").parse().unwrap()
}

/// A version that was written at `stamp`.
pub(super) fn version(key: u8, stamp: u64, checksum: u32) -> Version {
    let (name, mime, metadata, chunks) = Default::default();
    let needle = ListedNeedle {
        fid: fid(key),
        size: 1,
        stamp: Ts(stamp),
        name,
        mime,
        metadata,
        chunks,
        chunk_of: None,
        draft_of: None,
        is_late: false,
    };
    Version { needle, checksum, body_bytes: BODY_BYTES }
}

pub(super) fn ended(
    version: Version,
    at: u64,
    is_overwritten: bool,
    saved_at: Option<u64>,
) -> SearchLine {
    let place = RecordPlace { saved_at: saved_at.map(Ts), offset: 8 };
    SearchLine::Ended { version, ended: Ts(at), place, is_overwritten }
}

pub(super) fn deleted(version: Version, at: u64) -> SearchLine {
    ended(version, at, false, None)
}

pub(super) fn overwritten(version: Version, at: u64) -> SearchLine {
    ended(version, at, true, None)
}

/// The findings of one server.
pub(super) fn found(lines: impl IntoIterator<Item = SearchLine>) -> Findings {
    let mut findings = Findings::default();
    lines.into_iter().for_each(|line| findings.add(0, line));
    findings
}
