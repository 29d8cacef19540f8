//! One scrub: reads every needle that was live when it began from the disk, and verifies it as a
//! read would. Garbage is skipped.
//!
//! Writes continue, past the end that the scrub noted at its start. If a compaction replaces the
//! file, the scrub ends.

use std::{io, sync::Arc};

use dulse_shared::{
    id::{Fid, NeedleKey},
    wire::ScrubFinding,
};

use super::{
    ScrubEnd, ScrubFindings,
    book::NeedleDefect,
    coded::scrub_coded,
    cold_file::{ColdFile, Pace},
};
use crate::{
    disk::VolumeFile,
    engine::{
        map::Entry,
        records::{LiveEntry, Scanner, live_entries, live_entries_touching},
        verified::Place,
        volume::Volume,
        wear::scrub_metadata,
    },
    format::{RowSize, record_len},
};

/// How many findings of a scrub are logged individually. A dead disk has millions.
const MAX_LOGGED: u64 = 20;
/// The number of consecutive read errors that aborts a scrub. Each can take half a minute.
const MAX_UNREADABLE: u32 = 100;

/// How far around a corrupt record its neighbours are verified at once.
const NEIGHBOURHOOD_BYTES: u64 = 1 << 20;

/// Why a scrub ended early.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ScrubHalt {
    Stopped,
    Replaced,
    Unreadable,
}

impl Volume {
    /// Reads all live needles from the disk, and reports those that do not verify. No lock is held
    /// during a read. A corrupt needle then reads as an error until it is replaced or verifies
    /// again. A damaged header, index or sidecar is rewritten.
    ///
    /// `pace` is called with the number of bytes about to be read. It may sleep, or return `false`
    /// to stop.
    pub fn scrub(&self, pace: &Pace<'_>) -> ScrubEnd {
        let subject = ScrubbedFile::of(self);
        self.scrubbed.keep_revision(subject.revision);
        self.published().stored_file().retry_bad_sectors(0..u64::MAX);
        let end = match (subject.scrub(self, pace), subject.dat.stub()) {
            (ScrubEnd::Complete(findings), Some(stub)) => scrub_coded(self, stub, findings, pace),
            (end, _) => end,
        };
        let ScrubEnd::Complete(mut findings) = end else { return end };
        self.log().probe_files(self);
        if let Some(reason) = self.displacement.message() {
            findings.push(ScrubFinding { offset: 0, key: None, fid: None, reason });
        } else if !Arc::ptr_eq(&subject.dat, &self.published().dat) {
            // The scrub has read a file that was replaced meanwhile.
            return ScrubEnd::Replaced;
        }
        // A disk that fails as a whole would only add errors.
        if !self.scrubbed.has_unreadable_needles() {
            for reason in scrub_metadata(self, self.scrubbed.has_bad_needles()) {
                tracing::error!(volume = %self.id(), "scrub: {reason}");
                findings.push(ScrubFinding { offset: 0, key: None, fid: None, reason });
            }
        }
        self.scrubbed.complete(findings.clone(), self.clock().wall_secs());
        ScrubEnd::Complete(findings)
    }

    /// Verifies the given needles from the disk, and records the bad ones.
    pub fn scrub_needles(&self, keys: &[NeedleKey], pace: &Pace<'_>) {
        let some = |walk: &mut ScrubPass<'_>| keys.iter().try_for_each(|key| walk.needle(*key));
        let (_, findings) = ScrubbedFile::of(self).walk(self, pace, some);
        if findings.len() > MAX_LOGGED {
            let count = findings.len();
            tracing::error!(
                volume = %self.id(),
                "{count} corrupt needles are not repaired yet: list them with `dulse volume scrub`"
            );
        }
    }
}

/// Verifies the live needles near `key` from the disk, because damage seldom ends with a record.
pub(crate) fn scrub_neighbours(volume: &Volume, key: NeedleKey) {
    let Some(found) = volume.locate(key) else { return };
    let end = found.offset + record_len(found.body_len(), volume.version());
    let near = found.offset.saturating_sub(NEIGHBOURHOOD_BYTES)..end + NEIGHBOURHOOD_BYTES;
    let entries = live_entries_touching(volume, found.revision, &[near]).unwrap_or_default();
    let keys: Vec<NeedleKey> = entries.iter().map(|entry| entry.key).collect();
    volume.scrub_needles(&keys, &|_| true);
}

/// The volume file that a scrub reads, as it was when the scrub began.
struct ScrubbedFile {
    dat: Arc<dyn VolumeFile>,
    revision: u16,
    own_from: u64,
    end: u64,
}

struct ScrubPass<'a> {
    volume: &'a Volume,
    subject: &'a ScrubbedFile,
    cold: &'a ColdFile<'a>,
    scanner: Scanner<'a>,
    findings: ScrubFindings,
    /// The number of consecutive read errors.
    unreadable: u32,
}

impl ScrubbedFile {
    fn of(volume: &Volume) -> Self {
        let published = volume.published();
        // The log of a replica with gaps counts as empty, but its records may be the last copies.
        let searched_end = volume.has_gaps.then(|| published.dat.len().ok()).flatten();
        Self {
            dat: published.dat.clone(),
            revision: published.revision,
            own_from: published.own_from,
            end: searched_end.unwrap_or(published.end),
        }
    }

    fn scrub(&self, volume: &Volume, pace: &Pace<'_>) -> ScrubEnd {
        let (halt, findings) = self.walk(volume, pace, |walk| walk.all());
        match halt {
            Err(ScrubHalt::Replaced) => return ScrubEnd::Replaced,
            Err(ScrubHalt::Stopped) => return ScrubEnd::Stopped,
            Err(ScrubHalt::Unreadable) => volume.scrubbed.note_aborted(),
            Ok(()) => volume.scrubbed.note_all_read(findings.len()),
        }
        ScrubEnd::Complete(findings)
    }

    fn walk(
        &self,
        volume: &Volume,
        pace: &Pace<'_>,
        work: impl FnOnce(&mut ScrubPass<'_>) -> Result<(), ScrubHalt>,
    ) -> (Result<(), ScrubHalt>, ScrubFindings) {
        let is_current = || volume.published().revision == self.revision;
        let go_on = |bytes| is_current() && pace(bytes);
        let cold = ColdFile::new(&*self.dat, self.end, &go_on);
        let scanner = Scanner::new(&cold, volume.version(), self.own_from, 0, self.end);
        let mut walk = ScrubPass {
            volume,
            subject: self,
            cold: &cold,
            scanner,
            findings: ScrubFindings::default(),
            unreadable: 0,
        };
        let halt = work(&mut walk);
        let findings = walk.findings;
        if is_current() { (halt, findings) } else { (Err(ScrubHalt::Replaced), findings) }
    }
}

impl ScrubPass<'_> {
    fn all(&mut self) -> Result<(), ScrubHalt> {
        // The holders of the shards verify the base of a stub.
        let mut from = self.subject.dat.stub().map_or(0, |stub| stub.descriptor().records_end);
        while from < self.subject.end {
            let range = from..self.subject.end;
            let live = live_entries(self.volume, self.subject.revision, range);
            let (entries, end) = live.ok_or(ScrubHalt::Replaced)?;
            entries.into_iter().try_for_each(|entry| self.verify(entry))?;
            from = end;
        }
        Ok(())
    }

    fn needle(&mut self, key: NeedleKey) -> Result<(), ScrubHalt> {
        let entry = self.volume.published().map.lookup(key);
        let stub = self.subject.dat.stub();
        match entry {
            // The holders of the shards verify and repair the base.
            Some(entry) if stub.is_some_and(|stub| stub.is_in_base(entry.offset.as_bytes())) => {
                Ok(())
            }
            Some(Entry { offset, size: RowSize::Live(size) }) => {
                self.verify(LiveEntry { offset: offset.as_bytes(), key, size })
            }
            _ => Ok(()),
        }
    }

    /// Verifies the record of a live needle, and records the result.
    fn verify(&mut self, entry: LiveEntry) -> Result<(), ScrubHalt> {
        let place = Place { revision: self.subject.revision, offset: entry.offset };
        let read = self.badness_of(entry);
        if read.is_err() && self.cold.is_halted() {
            return Err(ScrubHalt::Stopped);
        }
        let badness = match read {
            Ok(None) => {
                self.unreadable = 0;
                self.volume.scrubbed.clear(place);
                return Ok(());
            }
            Ok(Some(reason)) => NeedleDefect::Corrupt(reason),
            Err(error) => NeedleDefect::Unreadable(format!("disk read failed: {error}")),
        };
        let is_unreadable = matches!(badness, NeedleDefect::Unreadable(_));
        self.unreadable = if is_unreadable { self.unreadable + 1 } else { 0 };
        let reason = badness.to_string();
        if self.mark_bad(entry, place, badness) {
            let fid = self.fid(entry);
            let offset = entry.offset;
            let key = Some(entry.key);
            self.found(ScrubFinding { offset, key, fid, reason });
        }
        if self.unreadable < MAX_UNREADABLE {
            return Ok(());
        }
        let reason = format!(
            "scrub aborted after {MAX_UNREADABLE} consecutive read errors; the rest of the volume \
             was not verified: check the disk"
        );
        tracing::error!(volume = %self.volume.id(), offset = entry.offset, "{reason}");
        self.findings.push(ScrubFinding { offset: entry.offset, key: None, fid: None, reason });
        Err(ScrubHalt::Unreadable)
    }

    /// Why a needle is corrupt, if it is. Fails if the disk cannot be read.
    fn badness_of(&mut self, entry: LiveEntry) -> io::Result<Option<String>> {
        Ok(match self.scanner.indexed_record_at(entry.offset, entry.size) {
            Ok(Ok(record)) if (record.key, record.size) == (entry.key, entry.size) => None,
            Ok(Ok(record)) => Some(format!(
                "the index points to a different record (needle {}, {} bytes)",
                record.key, record.size
            )),
            Ok(Err(reason)) => Some(reason.to_string()),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Some("the record extends past the end of the volume file".to_owned())
            }
            Err(error) => return Err(error),
        })
    }

    /// Marks the needle as bad if it is still live at that location. Returns whether it was.
    fn mark_bad(&self, entry: LiveEntry, place: Place, badness: NeedleDefect) -> bool {
        let published = self.volume.published();
        let now = published.map.lookup(entry.key);
        let lives = published.revision == place.revision
            && now.is_some_and(|now| now.offset.as_bytes() == entry.offset);
        if lives {
            self.volume.scrubbed.mark_bad(place, entry.key, badness);
        }
        lives
    }

    /// Reads the needle's fid from its record, because the map lacks the cookie. `None` if the
    /// header is corrupt.
    fn fid(&mut self, entry: LiveEntry) -> Option<String> {
        let head = self.scanner.head_at(entry.offset).ok()?.ok()?;
        let header = Some(head.header()).filter(|header| header.key == entry.key)?;
        let fid = Fid { volume: self.volume.id(), key: entry.key, cookie: header.cookie };
        Some(fid.to_string())
    }

    fn found(&mut self, finding: ScrubFinding) {
        let volume = self.volume.id();
        let ScrubFinding { offset, key, reason, .. } = &finding;
        let key = key.map(tracing::field::display);
        match self.findings.len() {
            0..MAX_LOGGED => {
                tracing::error!(
                    %volume, key, offset,
                    "scrub found an unreadable needle: {reason}; if no replica can repair it, \
                     upload it again or delete it"
                );
            }
            MAX_LOGGED => {
                tracing::error!(
                    %volume,
                    "scrub found more than {MAX_LOGGED} corrupt needles: the rest are counted but \
                     not logged"
                );
            }
            _ => {}
        }
        self.findings.push(finding);
    }
}
