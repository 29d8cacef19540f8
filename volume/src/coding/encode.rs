//! Encodes a volume: streams its live records and their rows to the holders, one stripe at a time.
//!
//! The trailer comes last, so a holder installs nothing of an encoding that failed.

use std::{
    io::{self, IoSlice},
    sync::Arc,
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use dulse_shared::{
    capacity::Work,
    wire::{CodingOrder, Generation, ShardId},
};
use futures_util::{future::try_join_all, stream};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::{
    CodingService,
    jobs::Progress,
    routes::{self, ShardQuery},
};
use crate::{
    disk::{DataDir, DirSpace, FileRange, VolumeFile, write_all_at},
    engine::{base::read_base, volume::Volume},
    erasure::{BaseRow, Descriptor, ROW_BYTES, ShardAccess, StripeEncoder, Trailer},
    format::append_crc,
};

/// The interval between checks for cancellation while the encoder waits for a holder.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a holder may take to accept a block before the encoding fails.
const SEND_LIMIT: Duration = Duration::from_secs(120);
/// How long the encoder waits for a holder's final response. The holder first reads its whole shard
/// back.
const INSTALL_LIMIT: Duration = Duration::from_secs(3_600);
/// The maximum size of the index rows that are buffered in memory before they are written to the
/// spool file.
const ROWS_PIECE_BYTES: usize = 1 << 20;

pub(super) fn encode(
    service: &CodingService,
    volume: &Volume,
    order: &CodingOrder,
    progress: &Progress,
) -> io::Result<()> {
    let Generation { id: generation, code, .. } = order.generation;
    let assigned_in = volume.config().epoch;
    let report = volume.report();
    let total_bytes = report.live_bytes + report.live_needles * ROW_BYTES as u64;
    let first_shard = ShardId { volume: order.volume, generation, number: 0 };
    let mut uploads = Uploads::begin(service, order, total_bytes / code.data_shards() as u64)?;
    let mut stripes = StripeEncoder::new(first_shard, code, |blocks| uploads.send(blocks))?;
    let mut rows = RowSpool::new(volume.dir())?;
    let mut done_bytes = 0;
    let extent = read_base(volume, &mut |bytes, new_rows| {
        done_bytes += bytes.len() as u64;
        progress.note(done_bytes, total_bytes)?;
        service.check_pending(order)?;
        rows.append(new_rows)?;
        stripes.push(bytes)
    })?;
    rows.replay(|bytes| stripes.push(bytes))?;
    let descriptor = Arc::new(Descriptor {
        version: Descriptor::VERSION,
        cluster: order.cluster,
        volume: order.volume,
        collection: volume.collection().clone(),
        generation,
        code,
        encoded_in: assigned_in,
        newest_stamp: extent.newest_stamp,
        records_start: extent.records_start,
        records_end: extent.records_end,
        own_from: extent.own_from,
        rows: rows.count,
        rows_crc32c: rows.crc,
        shard_checksums: stripes.finish()?,
    });
    let trailer = |number| {
        let trailer =
            Trailer { descriptor: descriptor.clone(), number, assigned_in, lost_pages: Vec::new() };
        trailer.encode().map(Bytes::from)
    };
    uploads.send((0..code.total_shards() as u8).map(trailer).collect::<io::Result<_>>()?)?;
    uploads.finish()
}

/// The streaming uploads of an encoding, one to each shard's holder. Dropping this value aborts
/// them.
struct Uploads<'a> {
    service: &'a CodingService,
    order: &'a CodingOrder,
    senders: Vec<mpsc::Sender<Bytes>>,
    responses: AbortOnDropHandle<io::Result<()>>,
}

impl<'a> Uploads<'a> {
    fn begin(
        service: &'a CodingService,
        order: &'a CodingOrder,
        shard_bytes: u64,
    ) -> io::Result<Self> {
        let mut senders = Vec::new();
        let mut requests = Vec::new();
        for (number, holder) in (0..).zip(&order.generation.holders) {
            let shard = ShardId { volume: order.volume, generation: order.generation.id, number };
            let route = routes::STORE.with(&routes::StoreQuery {
                shard: ShardQuery::new(*holder, shard, &(0..0)),
                file: routes::ShardFileQuery { disk: order.disk.clone(), bytes: shard_bytes },
            });
            let address = service.remote.address(*holder)?;
            let peers = service.remote.peers.clone();
            let (sender, mut blocks) = mpsc::channel(1);
            let blocks = stream::poll_fn(move |task| {
                blocks.poll_recv(task).map(|block| block.map(Ok::<Bytes, io::Error>))
            });
            senders.push(sender);
            requests.push(async move {
                let stored =
                    peers.stream(&address, route, Body::from_stream(blocks), Duration::MAX).await;
                stored.map(drop).map_err(|error| {
                    io::Error::other(format!("cannot store shard {number}: {error}"))
                })
            });
        }
        let responses =
            service.remote.runtime().spawn(async { try_join_all(requests).await.map(drop) });
        Ok(Self { service, order, senders, responses: AbortOnDropHandle::new(responses) })
    }

    fn send(&mut self, blocks: Vec<Bytes>) -> io::Result<()> {
        let Self { service, order, senders, responses } = self;
        wait(service, order, SEND_LIMIT, async {
            let sent = senders.iter().zip(blocks).map(|(sender, block)| sender.send(block));
            if try_join_all(sent).await.is_ok() {
                return Ok(());
            }
            // A request has ended early, and its response says why.
            responses.await??;
            Err(io::Error::other("a holder responded before it had its shard"))
        })
    }

    fn finish(self) -> io::Result<()> {
        let Self { service, order, senders, responses } = self;
        drop(senders);
        wait(service, order, INSTALL_LIMIT, async { responses.await? })
    }
}

/// Blocks until `work` ends, `limit` passes, the encoding is cancelled or the server stops.
fn wait(
    service: &CodingService,
    order: &CodingOrder,
    limit: Duration,
    work: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    let cancelled = async {
        while !service.jobs.is_stopping() {
            service.check_pending(order)?;
            tokio::time::sleep(PAUSE).await;
        }
        Err(io::Error::other("the server is shutting down"))
    };
    service.remote.runtime().block_on(async {
        tokio::select! {
            biased;
            result = tokio::time::timeout(limit, work) => {
                result.unwrap_or_else(|_| Err(io::Error::other("a holder does not respond")))
            }
            cancelled = cancelled => cancelled,
        }
    })
}

/// A temporary file for the index rows of a coded volume's base, which are sent after its records.
/// A volume may have too many rows to keep in memory.
struct RowSpool {
    file: Arc<dyn VolumeFile>,
    space: Arc<DirSpace>,
    spooled_bytes: u64,
    recent: Vec<u8>,
    count: u64,
    crc: u32,
}

impl RowSpool {
    fn new(dir: &DataDir) -> io::Result<Self> {
        let file = dir.files().spool(dir.path())?;
        let space = dir.space().clone();
        Ok(Self { file, space, spooled_bytes: 0, recent: Vec::new(), count: 0, crc: 0 })
    }

    fn append(&mut self, rows: &[BaseRow]) -> io::Result<()> {
        let before = self.recent.len();
        self.recent.extend(rows.iter().flat_map(BaseRow::encode));
        self.crc = append_crc(self.crc, &self.recent[before..]);
        self.count += rows.len() as u64;
        if self.recent.len() >= ROWS_PIECE_BYTES {
            self.space.try_take(Work::Reclaim, self.recent.len() as u64)?;
            write_all_at(&*self.file, &mut [IoSlice::new(&self.recent)], self.spooled_bytes)?;
            self.spooled_bytes += self.recent.len() as u64;
            self.recent.clear();
        }
        Ok(())
    }

    fn replay(&self, mut take: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let mut spooled = FileRange::new(&*self.file, 0..self.spooled_bytes);
        let mut buffer = vec![0; ROWS_PIECE_BYTES];
        while let len @ 1.. = io::Read::read(&mut spooled, &mut buffer)? {
            take(&buffer[..len])?;
        }
        take(&self.recent)
    }
}
