//! Prints one line for each file: columns that tabs separate, or JSON.

use std::{
    collections::BTreeMap,
    io::{self, BufWriter, StdoutLock, Write},
};

use dulse_backup::directory::time_text;
use dulse_shared::{
    id::{Collection, Fid, Ts},
    protocol::listing::ListedNeedle,
    terminal::escaped,
};
use serde::Serialize;
use serde_json::json;

/// How a file differs from an application's list.
#[derive(Clone, Copy)]
pub(super) enum Difference {
    Orphan,
    MissingChunk,
}

pub(super) struct Output {
    stdout: BufWriter<StdoutLock<'static>>,
    is_json: bool,
}

#[derive(Serialize)]
struct FileJson<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    state: Option<&'static str>,
    fid: Fid,
    collection: &'a str,
    size: u64,
    written_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted_ms: Option<u64>,
    name: &'a str,
    mime: &'a str,
    metadata: &'a BTreeMap<String, String>,
    chunks: &'a [Fid],
}

impl Output {
    pub(super) fn new(is_json: bool) -> Self {
        Self { stdout: BufWriter::new(io::stdout().lock()), is_json }
    }

    pub(super) fn file(
        &mut self,
        difference: Option<Difference>,
        collection: &Collection,
        needle: &ListedNeedle,
    ) -> io::Result<()> {
        self.line(difference, collection, needle, None)
    }

    pub(super) fn deleted_file(
        &mut self,
        collection: &Collection,
        needle: &ListedNeedle,
        deleted: Ts,
    ) -> io::Result<()> {
        self.line(None, collection, needle, Some(deleted.0 / 1_000_000))
    }

    fn line(
        &mut self,
        difference: Option<Difference>,
        collection: &Collection,
        needle: &ListedNeedle,
        deleted_ms: Option<u64>,
    ) -> io::Result<()> {
        let ListedNeedle { fid, size, stamp, name, mime, metadata, chunks, .. } = needle;
        let state = difference.map(|difference| match difference {
            Difference::Orphan => "orphan",
            Difference::MissingChunk => "missing-chunk",
        });
        let written_ms = stamp.0 / 1_000_000;
        if self.is_json {
            let collection = collection.as_str();
            let file = FileJson {
                state,
                fid: *fid,
                collection,
                size: *size,
                written_ms,
                deleted_ms,
                name,
                mime,
                metadata,
                chunks,
            };
            return writeln!(self.stdout, "{}", escaped(serde_json::to_string(&file)?));
        }
        if let Some(state) = state {
            write!(self.stdout, "{state}\t")?;
        }
        let time = time_text(deleted_ms.unwrap_or(written_ms));
        writeln!(self.stdout, "{fid}\t{size}\t{time}\t{}\t{}", escaped(mime), escaped(name))
    }

    pub(super) fn missing(&mut self, fid: Fid) -> io::Result<()> {
        if self.is_json {
            writeln!(self.stdout, "{}", json!({ "state": "missing", "fid": fid }))
        } else {
            writeln!(self.stdout, "missing\t{fid}")
        }
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        self.stdout.flush()
    }
}
