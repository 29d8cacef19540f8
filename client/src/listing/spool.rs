//! One volume's listing, as it was received from a server.

use std::{
    collections::HashMap,
    io::{self, BufRead},
};

use dulse_shared::{
    id::{Fid, NeedleKey},
    wire::{
        chunk_mark::UploadId,
        listing::{ListedNeedle, ListingLine},
    },
};

use super::scratch::Stream;
use crate::admin::json_lines::Lines;

/// The most bytes that are written between syncs. The kernel would otherwise write half a minute's
/// worth at once, and a server on the same disk would wait for that.
const UNSYNCED_BYTES: usize = 1 << 20;

pub(super) struct Spool {
    lines: Stream,
    /// For each key that was written during the listing, the number of its last line.
    last_lines: HashMap<NeedleKey, usize>,
    /// The number of records that could not be read, and the reason for the first.
    pub(super) unreadable: Option<(u64, String)>,
    pub(super) has_expired_needles: bool,
    /// Each chunk and its manifest, in every version that was listed.
    pub(super) references: Vec<[Fid; 2]>,
    /// The uploads that have a draft.
    pub(super) drafts: Vec<UploadId>,
}

/// Writes a listing to its spool. It examines each piece on arrival, so that its use of the CPU is
/// as even as the server's pace.
pub(super) struct SpoolWriter {
    spool: Spool,
    unsynced_bytes: usize,
    line_count: usize,
}

impl SpoolWriter {
    pub(super) fn new(lines: Stream) -> Self {
        let spool = Spool {
            lines,
            last_lines: HashMap::new(),
            unreadable: None,
            has_expired_needles: false,
            references: Vec::new(),
            drafts: Vec::new(),
        };
        Self { spool, unsynced_bytes: 0, line_count: 0 }
    }

    pub(super) fn store(&mut self, Lines(bytes): &Lines) -> io::Result<()> {
        self.spool.lines.append(bytes)?;
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= UNSYNCED_BYTES {
            self.spool.lines.sync()?;
            self.unsynced_bytes = 0;
        }
        Ok(())
    }

    /// Examines the lines that were stored last. Returns whether they end the listing, or why it has failed.
    pub(super) fn examine(&mut self, lines: &Lines) -> Result<bool, String> {
        let spool = &mut self.spool;
        for line in lines.parsed() {
            match line? {
                ListingLine::Needle(ListedNeedle { fid, chunks, draft_of, is_late, .. }) => {
                    spool.drafts.extend(draft_of);
                    if is_late {
                        spool.last_lines.insert(fid.key, self.line_count);
                    }
                    let others = chunks.into_iter().filter(|chunk| *chunk != fid);
                    spool.references.extend(others.map(|chunk| [chunk, fid]));
                }
                ListingLine::Expired(_) => spool.has_expired_needles = true,
                ListingLine::Unreadable(reason) => {
                    spool.unreadable.get_or_insert((0, reason)).0 += 1
                }
                ListingLine::Failed(reason) => return Err(reason),
                ListingLine::End => return Ok(true),
            }
            self.line_count += 1;
        }
        Ok(false)
    }

    pub(super) fn finish(self) -> Spool {
        self.spool
    }
}

impl Spool {
    /// Visits each needle once, in its latest version. It skips drafts.
    pub(super) fn for_each(
        &self,
        mut visit: impl FnMut(ListedNeedle) -> io::Result<()>,
    ) -> io::Result<()> {
        for (number, line) in self.lines.reader().lines().enumerate() {
            if let ListingLine::Needle(needle) = serde_json::from_str(&line?)?
                && needle.draft_of.is_none()
                && self.last_lines.get(&needle.fid.key).is_none_or(|last| *last == number)
            {
                visit(needle)?;
            }
        }
        Ok(())
    }

    pub(super) fn expired_needles(&self) -> io::Result<Vec<ListedNeedle>> {
        let mut needles = Vec::new();
        for line in self.lines.reader().lines() {
            if let ListingLine::Expired(needle) = serde_json::from_str(&line?)? {
                // A volume may have millions, whose texts nobody needs.
                let (name, mime, metadata) = Default::default();
                needles.push(ListedNeedle { name, mime, metadata, ..needle });
            }
        }
        Ok(needles)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listing::scratch::Scratch;

    const LISTING: &str = r#"{"needle":{"fid":"3,01637037d6","size":1,"stamp":1}}
 {"unreadable":"why"}
{"expired":{"fid":"3,02637037d6","size":3,"stamp":1}}
{"needle":{"fid":"3,01637037d6","size":2,"stamp":2,"chunks":["4,02637037d6"],"is_late":true}}
"end"
"#;

    #[test]
    fn a_needle_that_is_written_during_a_listing_counts_once() {
        let mut writer = SpoolWriter::new(Scratch::create().unwrap().stream());
        for line in LISTING.split_inclusive('\n') {
            let lines = Lines(line.into());
            writer.store(&lines).unwrap();
            assert_eq!(writer.examine(&lines), Ok(line == "\"end\"\n"));
        }
        assert_eq!(writer.examine(&Lines(r#"{"failed":"why"}"#.into())), Err("why".to_owned()));
        let spool = writer.finish();
        let mut sizes = Vec::new();
        let visit = |needle: ListedNeedle| {
            sizes.push(needle.size);
            Ok(())
        };
        spool.for_each(visit).unwrap();
        assert_eq!((sizes, spool.references.len()), (vec![2], 1));
        assert_eq!(spool.expired_needles().unwrap()[0].size, 3);
        assert_eq!(spool.unreadable, Some((1, "why".to_owned())));
    }
}
