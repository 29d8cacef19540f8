//! One volume's listing, as it was received from a server.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, BufRead, BufReader},
    path::PathBuf,
};

use dulse_shared::{
    id::{Fid, NeedleKey},
    protocol::listing::{ListedNeedle, ListingLine},
};

pub(super) struct Spool {
    path: PathBuf,
    /// For each key that was written during the listing, the number of its last line.
    last_lines: HashMap<NeedleKey, usize>,
    /// The number of records that could not be read, and the reason for the first.
    pub(super) unreadable: Option<(u64, String)>,
    /// Each chunk and its manifest, in every version that was listed.
    pub(super) references: Vec<[Fid; 2]>,
}

impl Spool {
    /// The inner error says why the listing is not complete.
    pub(super) fn open(path: PathBuf) -> io::Result<Result<Self, String>> {
        let mut spool =
            Self { path, last_lines: HashMap::new(), unreadable: None, references: Vec::new() };
        for (number, line) in spool.lines()?.enumerate() {
            match line? {
                ListingLine::Needle(ListedNeedle { fid, chunks, is_late, .. }) => {
                    if is_late {
                        spool.last_lines.insert(fid.key, number);
                    }
                    let others = chunks.into_iter().filter(|chunk| *chunk != fid);
                    spool.references.extend(others.map(|chunk| [chunk, fid]));
                }
                ListingLine::Unreadable(reason) => {
                    spool.unreadable.get_or_insert((0, reason)).0 += 1
                }
                ListingLine::Failed(reason) => return Ok(Err(reason)),
                ListingLine::End => return Ok(Ok(spool)),
            }
        }
        Ok(Err("the listing ends too early".to_owned()))
    }

    /// Visits each needle once, in its latest version.
    pub(super) fn for_each(
        &self,
        mut visit: impl FnMut(ListedNeedle) -> io::Result<()>,
    ) -> io::Result<()> {
        for (number, line) in self.lines()?.enumerate() {
            if let ListingLine::Needle(needle) = line?
                && self.last_lines.get(&needle.fid.key).is_none_or(|last| *last == number)
            {
                visit(needle)?;
            }
        }
        Ok(())
    }

    fn lines(&self) -> io::Result<impl Iterator<Item = io::Result<ListingLine>> + use<>> {
        let lines = BufReader::new(File::open(&self.path)?).lines();
        Ok(lines.map(|line| Ok(serde_json::from_str(&line?)?)))
    }
}
