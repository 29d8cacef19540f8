//! Salvages the catalog when no master has a healthy one, by building a new catalog from the rows
//! that pass verification.
//!
//! A salvage is an entry of the Raft log. It invalidates every earlier catalog, so that all masters
//! continue from the leader's result.

mod extract;
mod replay;

use std::{fs, io, sync::Arc};

use dulse_catalog::{changes::log::SLOTS_KEY, protocol::Salvage};
use dulse_shared::wire::Row;

use self::{
    extract::{Extracted, extract},
    replay::{Replay, Unknown},
};
use super::{
    corruption::{guarded, is_corrupt},
    database::CatalogFile,
    file::{Header, Table},
    persist::update,
    rows::Catalog,
    state::Change,
    view::View,
};

/// The parts of the damaged catalog file that can still be read.
#[derive(Default)]
struct Source {
    header: Option<Header>,
    table: Option<Arc<Table>>,
    _file: Option<Arc<CatalogFile>>,
}

impl Catalog {
    /// Applies a salvage entry of the Raft log, which marks this catalog as damaged unless it
    /// already includes the entry.
    pub(crate) fn apply_salvage_entry(&self, entry: u64) {
        let mut state = self.0.state.write();
        if entry > state.applied {
            state.salvage_entry = entry;
            self.mark_damaged(&mut state, "a salvaged catalog supersedes it".to_owned());
        }
    }

    /// The index of the latest salvage entry that this catalog has applied.
    pub fn salvage_entry(&self) -> u64 {
        self.0.state.read().salvage_entry
    }

    /// Rebuilds the catalog as of salvage entry `entry`, and returns it to service. This call
    /// blocks.
    pub(crate) fn salvage(&self, entry: u64) -> io::Result<Salvage> {
        let _writing = self.0.writing.lock();
        let mut state = self.0.state.read().clone();
        if state.applied >= entry {
            return Err(io::Error::other(
                "cannot salvage the damaged S3 catalog: another salvage completed while this one \
                 was running",
            ));
        }
        let source = self.source(&state.view)?;
        let flushed = state.view.header.applied;
        let mut extracted = Extracted::default();
        state.view = self.stage(entry, |writer| {
            let Some(table) = &source.table else { return Ok(()) };
            // Cap the revisions: a file that is newer than the log has some that the log would
            // assign again.
            extracted = extract(table, &self.0.path, |key, row| {
                writer.set(key, Some(&Row { revision: row.revision.min(entry), ..row }))
            })?;
            Ok(())
        })?;
        let mut summary = Salvage::default();
        let current = source.header.filter(|header| header.applied >= flushed);
        let found = extracted.digest;
        summary.rows_lost = current.map(|header| header.digest.rows.saturating_sub(found.rows));
        let unknown = match current {
            Some(header) if header.digest == found => Unknown::Gaps(Vec::new()),
            Some(_) if !extracted.gaps.is_empty() => Unknown::Gaps(extracted.gaps),
            // The log still has the whole history.
            None if flushed == 0 && found.rows == 0 => Unknown::Gaps(Vec::new()),
            _ => Unknown::WholeFile,
        };
        let first = current.map_or(flushed, |header| header.applied) + 1;
        summary.commits_dropped = Replay::new(&mut state, unknown).run(first..entry)?;
        // Discard the change log's slots, because the log does not name the rows that were lost.
        state.changed.insert(SLOTS_KEY.into(), Change { revision: entry, value: None });
        let salvaged = update(&state.view, entry, &state.all_changed())?;
        summary.rows_kept = salvaged.header.digest.rows;
        summary.damaged_file = self.keep_aside(entry)?;
        self.install(salvaged)?;
        self.resume().map(|()| summary)
    }

    /// Chooses what to salvage from: the serving view if its cache still has every row, and
    /// otherwise as much of the file as can be opened.
    fn source(&self, serving: &View) -> io::Result<Source> {
        let header = serving.table.as_ref().map(|_| serving.header);
        let cached = Source { header, table: serving.table.clone(), _file: serving.file.clone() };
        if header.is_some() && serving.for_each(|_, _| Ok(())).is_ok() {
            return Ok(cached);
        }
        let opened = guarded(|| {
            let file = CatalogFile::open_shadow(&self.0.path, None)?;
            let transaction = file.begin_read()?;
            let header = guarded(|| Header::read(&transaction)).ok().or(header);
            let table = Some(Arc::new(Table::open(&transaction)?));
            Ok(Source { header, table, _file: Some(Arc::new(file)) })
        });
        opened.or_else(|error| if is_corrupt(&error) { Ok(cached) } else { Err(error) })
    }

    fn keep_aside(&self, entry: u64) -> io::Result<Option<String>> {
        let aside = self.0.path.with_added_extension(format!("damaged-{entry}"));
        match fs::hard_link(&self.0.path, &aside) {
            Ok(()) => Ok(Some(aside.display().to_string())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}
