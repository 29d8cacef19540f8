//! Reads and writes the progress of an upload, at its primary.
//!
//! A *draft* is a manifest of the chunks so far, with a [`DraftMark`]. It has a TTL, so that an erase
//! removes it with its chunks if its reminder is lost.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use dulse_shared::{
    id::{Fid, Ttl},
    wire::{Chunk, ChunkList, Code, Problem},
};

use super::{chunks, headers::invalid};
use crate::{
    engine::{
        log::{PutCondition, WriteError},
        space::check_takes_replacements,
        verified::Place,
        volume::Volume,
    },
    format::{DraftMark, NeedleMeta, NewNeedle},
    http::{
        epoch_change::EpochWait,
        error::{read_problem, write_problem},
        manifest::{Manifest, read_data},
        manifest_locks::ManifestLock,
        state::PublicPort,
    },
    io::{
        reader::{ReadError, read_ends},
        writer::{Put, PutMode},
    },
    replica::Reads,
};

/// How long a draft lasts after its last write. That is longer than any link, and than its reminder.
const DRAFT_TTL: Ttl = Ttl::days(2);
/// How often a draft is written, while vacuums move the one before it.
const MAX_WRITES: usize = 3;

/// The upload to the fid of a link.
pub(super) struct Upload {
    /// The trusted port that serves the requests for the chunks, which the link does not cover.
    pub(super) port: PublicPort,
    pub(super) volume: Arc<Volume>,
    pub(super) fid: Fid,
    /// The parameters by which the link restricts the servers.
    pub(super) location: BTreeMap<String, String>,
}

pub(super) enum Stored {
    Draft(Draft),
    File { meta: NeedleMeta, length: u64 },
}

pub(super) struct Draft {
    pub(super) mark: DraftMark,
    /// The name, the type and the pairs of the file.
    pub(super) meta: NeedleMeta,
    pub(super) chunks: Vec<Chunk>,
}

impl Draft {
    /// The number of bytes that are stored.
    pub(super) fn offset(&self) -> u64 {
        self.chunks.last().map_or(0, |last| last.offset + last.size)
    }
}

impl Upload {
    /// Ends a running PATCH, and waits for its commit.
    pub(super) async fn lock(&self) -> ManifestLock {
        self.port.manifest_locks.lock(self.fid).await
    }

    pub(super) fn not_found(&self) -> Problem {
        Problem::new(Code::NotFound, "this upload has not begun, or was deleted")
    }

    /// Fails while no chunk could be committed, so that a client waits instead of sending in vain.
    pub(super) fn require_writable(&self) -> Result<(), Problem> {
        check_takes_replacements(&self.volume).map_err(|refusal| write_problem(self.fid, &refusal))
    }

    /// What the fid holds. A replica that has lost its lease may give an earlier draft, which no write
    /// can then follow.
    pub(super) async fn read(&self) -> Result<Option<Stored>, Problem> {
        let Self { volume, fid, .. } = self;
        if volume.reads(false) == Reads::Refused {
            let text = format!(
                "this replica of volume {} is not confirmed to be up to date: try again",
                fid.volume
            );
            return Err(Problem::new(Code::NotReady, text));
        }
        let needle = match read_ends(volume, fid.key, fid.cookie).await {
            Err(ReadError::NotFound) => return Ok(None),
            needle => needle.map_err(|error| read_problem(*fid, &error))?,
        };
        let mut meta = needle.meta().clone();
        if !meta.is_chunk_manifest {
            return Ok(Some(Stored::File { meta, length: needle.data_len() }));
        }
        let manifest = Manifest::parse(&meta, &read_data(needle).await?)?;
        Ok(Some(match DraftMark::remove_from(&mut meta.pairs) {
            Some(mark) => Stored::Draft(Draft { mark, meta, chunks: manifest.chunks().to_vec() }),
            None => Stored::File { meta, length: manifest.len() },
        }))
    }

    /// Stores the first draft, unless the fid has been used.
    pub(super) async fn begin(&self, draft: &Draft) -> Result<(), Problem> {
        let written = self.write(draft, PutMode::Create { is_time_given: false }).await?;
        written.map_err(|error| write_problem(self.fid, &error))
    }

    /// Adds a chunk to the draft that ends where it begins. The last one makes the file. The draft may
    /// list the chunk after [`Code::WriteUnknown`], and after no other error.
    pub(super) async fn commit(&self, chunk: Chunk) -> Result<(), Problem> {
        let mut refusal = WriteError::NotFound;
        for _ in 0..MAX_WRITES {
            EpochWait::new(&self.port, Some(self.fid.volume)).begin_attempt().await;
            // It comes before the read, so that the write fails unless it follows what was read.
            let seen: Option<Place> = self.volume.locate(self.fid.key).map(|it| it.place());
            let mut draft = match self.read().await?.ok_or_else(|| self.not_found())? {
                Stored::Draft(draft) if draft.offset() == chunk.offset => draft,
                _ => return Err(overtaken()),
            };
            draft.chunks.push(chunk);
            let mode = PutMode::Continue(PutCondition::Restore { seen });
            if draft.offset() == draft.mark.length {
                let stored = chunks::count_stored(&self.port, draft.chunks.clone()).await?;
                if stored < draft.chunks.len() {
                    draft.chunks.pop();
                    return Err(self.rewind(draft, stored, mode).await);
                }
            }
            match self.write(&draft, mode).await? {
                Ok(()) => return Ok(()),
                Err(error @ (WriteError::NotFound | WriteError::Refused(_))) => refusal = error,
                Err(error) => return Err(write_problem(self.fid, &error)),
            }
        }
        Err(match refusal {
            WriteError::NotFound => overtaken(),
            refusal => write_problem(self.fid, &refusal),
        })
    }

    /// Cuts a draft back to its first `kept` chunks, and returns what makes the client send the rest again.
    async fn rewind(&self, mut draft: Draft, kept: usize, mode: PutMode) -> Problem {
        let dropped = draft.chunks.split_off(kept);
        if !matches!(self.write(&draft, mode).await, Ok(Ok(()))) {
            let text = "a part of the upload was lost: resume it later";
            return Problem::new(Code::VolumeUnavailable, text);
        }
        for chunk in dropped {
            chunks::discard(&self.port, chunk.fid);
        }
        let text = format!("a part of the upload was lost: resume it from {}", draft.offset());
        Problem::new(Code::Conflict, text)
    }

    /// Writes a draft, or the file if the draft has all of it. An outer error precedes the write.
    async fn write(&self, draft: &Draft, mode: PutMode) -> Result<Result<(), WriteError>, Problem> {
        let NeedleMeta { name, mime, mut pairs, .. } = draft.meta.clone();
        let is_finished = draft.offset() == draft.mark.length;
        if !is_finished && !draft.mark.add_to(&mut pairs) {
            return Err(invalid("the link's metadata is too long"));
        }
        let data = if draft.mark.length == 0 { Bytes::new() } else { list_of(draft)? };
        let meta = NeedleMeta {
            is_gzipped: false,
            is_chunk_manifest: !data.is_empty(),
            name,
            mime,
            last_modified_secs: Some(self.volume.clock().wall_secs()),
            ttl: if is_finished { Ttl::NONE } else { DRAFT_TTL },
            pairs,
        };
        let Fid { key, cookie, .. } = self.fid;
        let needle =
            NewNeedle { key, cookie, checksum: crc32c::crc32c(&data), data: data.into(), meta };
        let put = Put { mode, may_compress: false, metrics: None, abandoned: None };
        Ok(put.store(&self.volume, needle).await.map(drop))
    }
}

fn list_of(draft: &Draft) -> Result<Bytes, Problem> {
    // The needle itself keeps a name that is not UTF-8.
    let text = |bytes: &Option<Bytes>| {
        Some(str::from_utf8(bytes.as_deref().unwrap_or_default()).unwrap_or_default().to_owned())
    };
    let list = ChunkList {
        name: text(&draft.meta.name),
        mime: text(&draft.meta.mime),
        size: draft.offset(),
        chunks: Some(draft.chunks.clone()),
    };
    let json = serde_json::to_vec(&list);
    json.map(Bytes::from).map_err(|error| Problem::new(Code::Internal, error.to_string()))
}

pub(super) fn overtaken() -> Problem {
    Problem::new(
        Code::Conflict,
        "another request has taken over this upload: ask for its offset with HEAD",
    )
}
