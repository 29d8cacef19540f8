//! Decides what becomes of the bytes after the last record that recovery has found.
//!
//! Zeros are preallocation, and other bytes are a torn write, which goes to the trash. But damage
//! can also hide records that were acknowledged. If anything shows that the log went on, the file
//! stays as it is, and the volume does not open.

use std::{io, ops::Range};

use dulse_shared::wire::replicas::HAS_GAP;

use super::{
    error::OpenError,
    files::Files,
    later_records::{first_after, was_committed},
    walk::{Subject, Walked},
};
use crate::{
    disk::{FileRange, Trash, ZeroFilled, bad_sector_across, is_bad_sector},
    engine::{
        log::{end_of_data, surviving_rows},
        records::Scanner,
    },
};

/// Whether the log may go on after the invalid record at `end`: a later record shows that it was
/// committed, has an index row, which is written only after a sync, or lies beyond a bad sector. Before
/// the checkpoint, any later record counts.
pub(crate) fn continues_after(subject: &Subject<'_>, end: u64) -> io::Result<bool> {
    let Subject { dat, dat_len, idx, width, superblock, .. } = *subject;
    let rest = end..end_of_data(dat, end, dat_len)?;
    if rest.is_empty() {
        return Ok(false);
    }
    let mut scanner = Scanner::new(dat, superblock.version, subject.own_from(), end, dat_len);
    match io::copy(&mut FileRange::new(dat, rest), &mut io::sink()) {
        Err(error) if is_bad_sector(&error) => return Ok(scanner.search_from(end)?.is_some()),
        read => read?,
    };
    if end < subject.covered().dat_len {
        return Ok(first_after(&mut scanner, end)?.is_some());
    }
    if end >= subject.own_from() && was_committed(&mut scanner, end)? {
        return Ok(true);
    }
    let mut is_indexed = Ok(false);
    surviving_rows(idx, width, 0..idx.len()?, |row| {
        if row.offset.as_bytes() > end && matches!(is_indexed, Ok(false)) {
            is_indexed = scanner.has_record_of(&row);
        }
    })?;
    is_indexed
}

impl Files {
    /// Fails if the walk has ended at damage in our own log, and not at the log's end.
    pub(super) fn require_end_of_log(
        &self,
        subject: &Subject<'_>,
        walked: &Walked,
    ) -> Result<(), OpenError> {
        let dat_path = self.name.dat(&self.dir);
        let end = walked.end;
        if walked.has_lost_its_end
            || end < subject.own_from()
            || !continues_after(subject, end).map_err(OpenError::at(&dat_path))?
        {
            return Ok(());
        }
        let reason = format!(
            "{HAS_GAP} at offset {end}, so uploads and deletes may be missing: restore the volume, \
             or salvage the remaining needles with `dulse export`"
        );
        Err(OpenError::at(&dat_path)(reason).with_damage(true))
    }

    /// Truncates the file after the last record. Zeros are dropped, and a torn tail in our own log
    /// is first saved to the trash. A read-only file keeps both. Returns the reason if the volume
    /// is too damaged to append to.
    pub(super) fn truncate_tail(
        &self,
        subject: &Subject<'_>,
        walked: &Walked,
        trash: &Trash,
        now_ns: u64,
    ) -> Result<Option<String>, OpenError> {
        let dat_path = self.name.dat(&self.dir);
        if walked.has_lost_its_end {
            return Ok(Some(format!(
                "the volume file is truncated at offset {}, and later acknowledged writes are \
                 lost: restore it from a replica or backup",
                walked.end
            )));
        }
        if walked.end >= self.dat_len {
            return Ok(None);
        }
        // A file cannot be truncated inside a bad sector. Its repair clears the remainder.
        let sector = bad_sector_across(&*self.dat, walked.end).map_err(OpenError::at(&dat_path))?;
        let end = sector.map_or(walked.end, |sector| sector.end.min(self.dat_len));
        let torn =
            end..end_of_data(&*self.dat, end, self.dat_len).map_err(OpenError::at(&dat_path))?;
        let is_read_only = self.write_denial.is_some();
        let kept = match subject.facts {
            _ if torn.is_empty() => Ok(()),
            Some(facts) if facts.own_from <= walked.end && is_read_only => Ok(()),
            Some(facts) if facts.own_from <= walked.end => {
                self.save_torn_tail(torn.clone(), trash, now_ns)
            }
            _ => Err("another program wrote them; `dulse export` reads the rest".to_owned()),
        };
        if let Err(reason) = kept {
            let len = torn.end - torn.start;
            return Ok(Some(format!("cannot truncate {len} invalid trailing bytes: {reason}")));
        }
        if is_read_only || end == self.dat_len {
            return Ok(None);
        }
        let truncated = self.dat.truncate(end).and_then(|()| self.dat.sync_data());
        truncated.map(|()| None).map_err(OpenError::at(&dat_path))
    }

    fn save_torn_tail(&self, torn: Range<u64>, trash: &Trash, now_ns: u64) -> Result<(), String> {
        let len = torn.end - torn.start;
        let dat = ZeroFilled::new(self.dat.clone());
        let mut bytes = FileRange::new(&dat, torn);
        let kept = trash.keep_torn(&self.name.stem(), now_ns, &mut bytes).map_err(|error| {
            format!("cannot save them to the trash ({error}); free disk space and restart")
        })?;
        tracing::warn!(
            volume = %self.name.id,
            "truncating a torn tail (incomplete write) of {len} bytes; saved as {}",
            kept.display(),
        );
        Ok(())
    }
}
