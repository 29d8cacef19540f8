//! One volume's listing, as it was received from a server.

use std::{
    collections::HashMap,
    io::{self, BufRead},
};

use dulse_shared::{
    id::{Fid, NeedleKey},
    protocol::listing::{ListedNeedle, ListingLine},
};

use super::scratch::Stream;

/// The most bytes that are written between syncs. The kernel would otherwise write half a minute's
/// worth at once, and a server on the same disk would wait for that.
const UNSYNCED_BYTES: usize = 1 << 20;

pub(super) struct Spool {
    lines: Stream,
    /// For each key that was written during the listing, the number of its last line.
    last_lines: HashMap<NeedleKey, usize>,
    /// The number of records that could not be read, and the reason for the first.
    pub(super) unreadable: Option<(u64, String)>,
    /// Each chunk and its manifest, in every version that was listed.
    pub(super) references: Vec<[Fid; 2]>,
}

/// Writes a listing to its spool. It examines each piece on arrival, so that its use of the CPU is
/// as even as the server's pace.
pub(super) struct SpoolWriter {
    spool: Spool,
    unsynced_bytes: usize,
    /// The start of a line whose end has not arrived.
    partial_line: Vec<u8>,
    line_count: usize,
    /// What the last line has said, once it has arrived.
    end: Option<Result<(), String>>,
}

impl SpoolWriter {
    pub(super) fn new(lines: Stream) -> Self {
        let spool =
            Spool { lines, last_lines: HashMap::new(), unreadable: None, references: Vec::new() };
        Self { spool, unsynced_bytes: 0, partial_line: Vec::new(), line_count: 0, end: None }
    }

    pub(super) fn append(&mut self, piece: &[u8]) -> io::Result<()> {
        self.spool.lines.append(piece)?;
        self.unsynced_bytes += piece.len();
        if self.unsynced_bytes >= UNSYNCED_BYTES {
            self.spool.lines.sync()?;
            self.unsynced_bytes = 0;
        }
        for part in piece.split_inclusive(|byte| *byte == b'\n') {
            self.partial_line.extend_from_slice(part);
            if part.ends_with(b"\n") {
                self.note(serde_json::from_slice(&self.partial_line)?);
                self.partial_line.clear();
                self.line_count += 1;
            }
        }
        Ok(())
    }

    fn note(&mut self, line: ListingLine) {
        let spool = &mut self.spool;
        match line {
            ListingLine::Needle(ListedNeedle { fid, chunks, is_late, .. }) => {
                if is_late {
                    spool.last_lines.insert(fid.key, self.line_count);
                }
                let others = chunks.into_iter().filter(|chunk| *chunk != fid);
                spool.references.extend(others.map(|chunk| [chunk, fid]));
            }
            ListingLine::Unreadable(reason) => spool.unreadable.get_or_insert((0, reason)).0 += 1,
            ListingLine::Failed(reason) => self.end = Some(Err(reason)),
            ListingLine::End => self.end = Some(Ok(())),
        }
    }

    /// The error says why the listing is not complete.
    pub(super) fn finish(self) -> Result<Spool, String> {
        self.end.ok_or("the listing ends too early")??;
        Ok(self.spool)
    }
}

impl Spool {
    /// Visits each needle once, in its latest version.
    pub(super) fn for_each(
        &self,
        mut visit: impl FnMut(ListedNeedle) -> io::Result<()>,
    ) -> io::Result<()> {
        for (number, line) in self.lines.reader().lines().enumerate() {
            if let ListingLine::Needle(needle) = serde_json::from_str(&line?)?
                && self.last_lines.get(&needle.fid.key).is_none_or(|last| *last == number)
            {
                visit(needle)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ls::scratch::Scratch;

    const LISTING: &str = r#"{"needle":{"fid":"3,01637037d6","size":1,"stamp":1}}
 {"unreadable":"why"}
{"needle":{"fid":"3,01637037d6","size":2,"stamp":2,"chunks":["4,02637037d6"],"is_late":true}}
"end"
"#;

    fn spool(listing: &str, piece_bytes: usize) -> Result<Spool, String> {
        let mut writer = SpoolWriter::new(Scratch::create().unwrap().stream());
        for piece in listing.as_bytes().chunks(piece_bytes) {
            writer.append(piece).unwrap();
        }
        writer.finish()
    }

    #[test]
    fn a_listing_is_the_same_however_it_is_cut_into_pieces() {
        for piece_bytes in 1..=LISTING.len() {
            let spool = spool(LISTING, piece_bytes).unwrap();
            let mut sizes = Vec::new();
            let visit = |needle: ListedNeedle| {
                sizes.push(needle.size);
                Ok(())
            };
            spool.for_each(visit).unwrap();
            assert_eq!((sizes, spool.references.len()), (vec![2], 1));
            assert_eq!(spool.unreadable, Some((1, "why".to_owned())));
        }
    }

    #[test]
    fn a_listing_without_its_whole_last_line_is_incomplete() {
        for len in 0..LISTING.len() {
            let reason = spool(&LISTING[..len], 7).err();
            assert_eq!(reason.as_deref(), Some("the listing ends too early"));
        }
        assert_eq!(spool("{\"failed\":\"why\"}\n", 7).err().as_deref(), Some("why"));
    }
}
