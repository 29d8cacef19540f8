//! Prints one line for each file: columns that tabs separate, or JSON.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufWriter, Write},
};

use dulse_client::{Difference, ListedFile};
use dulse_shared::{id::Fid, terminal::escaped, timestamp::time_text};
use serde::Serialize;
use serde_json::json;

use crate::{output::say, time_range::wall_ms};

pub(super) struct Output {
    stdout: BufWriter<File>,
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
    pub(super) fn new(is_json: bool) -> io::Result<Self> {
        Ok(Self { stdout: BufWriter::new(say::stdout_file()?), is_json })
    }

    pub(super) fn difference(&mut self, difference: &Difference) -> io::Result<()> {
        match difference {
            Difference::Orphan(file) => self.file(Some("orphan"), file),
            Difference::MissingChunk(file) => self.file(Some("missing-chunk"), file),
            Difference::Missing(fid) => self.missing(*fid),
        }
    }

    pub(super) fn file(
        &mut self,
        state: Option<&'static str>,
        file: &ListedFile,
    ) -> io::Result<()> {
        let ListedFile {
            fid,
            collection,
            size,
            written,
            deleted,
            name,
            mime,
            metadata,
            chunks,
            ..
        } = file;
        let written_ms = wall_ms(*written);
        let deleted_ms = deleted.map(wall_ms);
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

    fn missing(&mut self, fid: Fid) -> io::Result<()> {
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
