//! Streams the listing of a volume on the cluster port, paced like a scrub on command.

use std::{collections::HashSet, io, sync::Arc};

use axum::{
    Router,
    body::Body,
    extract::{Query, State},
};
use bytes::Bytes;
use dulse_shared::{
    id::{Fid, NeedleKey, VolumeId},
    net::{route::TypedRouter, routes},
    wire::{
        Code, Problem,
        listing::{ListedNeedle, ListingLine},
        queries::ListingQuery,
        undelete::Version,
    },
};

use super::{
    error::volume_not_here,
    json_lines::JsonLines,
    manifest::{self, MAX_STORED_BYTES, Manifest},
    s3_guard::has_s3_pair,
    state::PublicPort,
};
use crate::{
    engine::{
        records::{Described, NeedleVisitor, describe_live},
        volume::Volume,
    },
    format::{BlockChecksums, DraftMark, GzipTable, NeedleMeta, split_pairs},
    maintenance::Maintenance,
    replica::Reads,
};

pub(crate) fn routes(port: PublicPort) -> Router {
    Router::new().get(routes::LIST_FILES, list).with_state(port)
}

async fn list(
    State(port): State<PublicPort>,
    Query(ListingQuery { volume: id, erase: is_for_erase }): Query<ListingQuery>,
) -> Result<Body, Problem> {
    let store = &port.settings.store;
    let volume = store.volume(id).ok_or_else(|| volume_not_here(store, id))?;
    if volume.reads(false) == Reads::Refused {
        let message = format!("this replica of volume {id} is not confirmed to be up to date");
        return Err(Problem::new(Code::VolumeUnavailable, message));
    }
    let maintenance = port.settings.maintenance.clone();
    let corrupt = volume.scrubbed().bad_keys().into_iter().collect();
    let write = move |lines| Lister { volume, maintenance, is_for_erase, corrupt, lines }.run();
    Ok(JsonLines::body(port.settings.tasks.clone(), write))
}

struct Lister {
    volume: Arc<Volume>,
    maintenance: Maintenance,
    is_for_erase: bool,
    /// The needles whose records are known to be corrupt. The metadata that they show may be wrong.
    corrupt: HashSet<NeedleKey>,
    lines: JsonLines,
}

impl Lister {
    fn run(mut self) {
        let last = match describe_live(&self.volume.clone(), &mut self) {
            Ok(()) => ListingLine::End,
            Err(error) => ListingLine::Failed(error.to_string()),
        };
        self.lines.finish(&last);
    }

    fn line(
        &self,
        key: NeedleKey,
        needle: Described,
        is_late: bool,
    ) -> io::Result<Option<ListingLine>> {
        let now_secs = self.volume.clock().wall_secs();
        let has_expired = needle.meta.expires_at_secs(needle.ts).is_some_and(|at| at <= now_secs);
        let belongs_to_s3 = self.volume.collection().is_s3() && has_s3_pair(&needle.meta.pairs);
        if belongs_to_s3 || (has_expired && !self.is_for_erase) {
            return Ok(None);
        }
        if !has_expired && !is_late && self.corrupt.contains(&key) {
            return Err(io::Error::other("it is corrupt"));
        }
        // A late line replaces an earlier one of its key.
        if self.is_for_erase && !has_expired && !is_late && !is_part_of_large_file(&needle.meta) {
            return Ok(None);
        }
        let needle = ListedNeedle { is_late, ..version_of(self.volume.id(), needle)?.needle };
        Ok(Some(if has_expired {
            ListingLine::Expired(needle)
        } else {
            ListingLine::Needle(needle)
        }))
    }
}

impl NeedleVisitor for Lister {
    const MAX_MANIFEST_BYTES: u64 = MAX_STORED_BYTES as u64;

    fn pace(&mut self, bytes: u64) -> io::Result<()> {
        std::thread::sleep(self.maintenance.listing_pause(&self.volume, bytes));
        self.lines.step()
    }

    fn visit(
        &mut self,
        key: NeedleKey,
        needle: io::Result<Described>,
        is_late: bool,
    ) -> io::Result<()> {
        match needle.and_then(|needle| self.line(key, needle, is_late)) {
            Ok(Some(line)) => self.lines.push(&line),
            Ok(None) => Ok(()),
            Err(error) => {
                self.lines.push(&ListingLine::Unreadable(format!("needle {key}: {error}")))
            }
        }
    }
}

pub(super) fn is_part_of_large_file(meta: &NeedleMeta) -> bool {
    meta.is_chunk_manifest || split_pairs(&meta.pairs).1.is_some()
}

/// A record as its uploader knows it: not compressed, and with the size of its chunks.
pub(super) fn version_of(volume: VolumeId, needle: Described) -> io::Result<Version> {
    let Described {
        key,
        cookie,
        ts,
        size: body_bytes,
        data_len,
        checksum,
        mut meta,
        manifest: data,
    } = needle;
    let mut chunks = Vec::new();
    let mut manifest = None;
    if meta.is_chunk_manifest {
        chunks = manifest::fids_in(&meta, &data).map_err(|it| io::Error::other(it.message))?;
        // An invalid manifest is listed as the needle that it is.
        manifest = Manifest::parse(&meta, &data).ok();
    }
    let draft_of = DraftMark::remove_from(&mut meta.pairs).map(|mark| mark.upload);
    BlockChecksums::remove_from(&mut meta.pairs);
    let table = GzipTable::remove_from(&mut meta, data_len).map_err(io::Error::other)?;
    let (mut size, checksum) =
        table.map_or((data_len, checksum), |table| (table.plain_len(), table.plain_checksum()));
    if let Some(manifest) = manifest {
        (size, meta) = (manifest.len(), manifest.describe(&meta));
    }
    let text =
        |bytes: Option<Bytes>| String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned();
    let (metadata, chunk_of) = split_pairs(&meta.pairs);
    let needle = ListedNeedle {
        fid: Fid { volume, key, cookie },
        size,
        stamp: ts,
        name: text(meta.name),
        mime: text(meta.mime),
        metadata,
        chunks,
        chunk_of,
        draft_of,
        is_late: false,
    };
    Ok(Version { needle, checksum, body_bytes })
}
