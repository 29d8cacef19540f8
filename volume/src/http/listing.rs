//! Streams the listing of a volume on the cluster port, at the rate of a scrub.

use std::{collections::BTreeMap, convert::Infallible, io, sync::Arc};

use axum::{
    Router,
    body::Body,
    extract::{Query, State},
    routing::get,
};
use bytes::Bytes;
use dulse_shared::{
    id::{Fid, NeedleKey, VolumeId},
    pacer::Pacer,
    protocol::listing::{ListedNeedle, ListingLine, ROUTE},
    wire::{Code, Problem},
};
use futures_util::stream;
use serde::Deserialize;
use tokio::sync::mpsc;

use super::{
    error::volume_not_here,
    manifest::{self, MAX_STORED_BYTES, Manifest},
    s3_guard::has_s3_pair,
    state::PublicPort,
};
use crate::{
    engine::{
        records::{Described, NeedleVisitor, describe_live},
        volume::Volume,
    },
    format::{BlockChecksums, GzipTable},
    replica::Reads,
};

/// The lines are sent once they have this size, or their records have cost this many reads. So a
/// volume with nothing to list still shows its client that the server is at work.
const PIECE_BYTES: usize = 64 << 10;
const PIECE_READS: u32 = 16;

#[derive(Deserialize)]
struct ListingQuery {
    volume: VolumeId,
}

pub(crate) fn routes(port: PublicPort) -> Router {
    Router::new().route(ROUTE, get(list)).with_state(port)
}

async fn list(
    State(port): State<PublicPort>,
    Query(ListingQuery { volume: id }): Query<ListingQuery>,
) -> Result<Body, Problem> {
    let store = &port.settings.store;
    let volume = store.volume(id).ok_or_else(|| volume_not_here(store, id))?;
    if volume.reads(false) == Reads::Refused {
        let message = format!("this replica of volume {id} is not confirmed to be up to date");
        return Err(Problem::new(Code::VolumeUnavailable, message));
    }
    let (sender, mut receiver) = mpsc::channel(1);
    let pacer = Pacer::new(port.settings.maintenance.scrub_rate());
    let lister = Lister { port, volume, pacer, sender, lines: Vec::new(), reads: 0 };
    // The thread ends once the response is dropped.
    tokio::task::spawn_blocking(move || lister.run());
    Ok(Body::from_stream(stream::poll_fn(move |context| receiver.poll_recv(context))))
}

struct Lister {
    port: PublicPort,
    volume: Arc<Volume>,
    pacer: Pacer,
    sender: mpsc::Sender<Result<Bytes, Infallible>>,
    lines: Vec<u8>,
    /// The number of reads since lines were last sent.
    reads: u32,
}

impl Lister {
    fn run(mut self) {
        let last = match describe_live(&self.volume.clone(), &mut self) {
            Ok(()) => ListingLine::End,
            Err(error) => ListingLine::Failed(error.to_string()),
        };
        // The client may be gone.
        drop(self.push(&last).and_then(|()| self.send()));
    }

    fn push(&mut self, line: &ListingLine) -> io::Result<()> {
        serde_json::to_writer(&mut self.lines, line)?;
        self.lines.push(b'\n');
        Ok(())
    }

    /// Sends the lines, or if there are none, a space that JSON ignores.
    fn send(&mut self) -> io::Result<()> {
        self.reads = 0;
        let lines = std::mem::take(&mut self.lines);
        let piece = if lines.is_empty() { Bytes::from_static(b" ") } else { lines.into() };
        self.sender.blocking_send(Ok(piece)).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    /// `None` for an expired needle, and for one of an S3 object.
    fn listed(&self, key: NeedleKey, needle: Described) -> io::Result<Option<ListedNeedle>> {
        let Described { cookie, ts, data_len, mut meta, manifest: data, is_late } = needle;
        let now_secs = self.volume.clock().wall_secs();
        if meta.expires_at_secs(ts).is_some_and(|at| at <= now_secs)
            || (self.volume.collection().is_s3() && has_s3_pair(&meta.pairs))
        {
            return Ok(None);
        }
        let mut chunks = Vec::new();
        let mut manifest = None;
        if meta.is_chunk_manifest {
            chunks = manifest::fids_in(&meta, &data).map_err(|it| io::Error::other(it.message))?;
            // An invalid manifest is listed as the needle that it is.
            manifest = Manifest::parse(&meta, &data).ok();
        }
        BlockChecksums::remove_from(&mut meta.pairs);
        let table = GzipTable::remove_from(&mut meta, data_len).map_err(io::Error::other)?;
        let mut size = table.map_or(data_len, |table| table.plain_len());
        if let Some(manifest) = manifest {
            (size, meta) = (manifest.len(), manifest.describe(&meta));
        }
        let text =
            |bytes: Option<Bytes>| String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned();
        let metadata: BTreeMap<_, _> = serde_json::from_slice(&meta.pairs).unwrap_or_default();
        Ok(Some(ListedNeedle {
            fid: Fid { volume: self.volume.id(), key, cookie },
            size,
            stamp: ts,
            name: text(meta.name),
            mime: text(meta.mime),
            metadata,
            chunks,
            is_late,
        }))
    }
}

impl NeedleVisitor for Lister {
    const MAX_MANIFEST_BYTES: u64 = MAX_STORED_BYTES as u64;

    fn pace(&mut self, bytes: u64) {
        self.reads += 1;
        std::thread::sleep(self.pacer.wait(bytes, self.volume.clock().boot()));
    }

    fn visit(&mut self, key: NeedleKey, needle: io::Result<Described>) -> io::Result<()> {
        if self.port.settings.tasks.is_stopping() {
            return Err(io::Error::other("the server is stopping"));
        }
        match needle.and_then(|needle| self.listed(key, needle)) {
            Ok(Some(needle)) => self.push(&ListingLine::Needle(needle))?,
            Ok(None) => {}
            Err(error) => self.push(&ListingLine::Unreadable(format!("needle {key}: {error}")))?,
        }
        if self.lines.len() >= PIECE_BYTES || self.reads >= PIECE_READS {
            self.send()
        } else {
            Ok(())
        }
    }
}
