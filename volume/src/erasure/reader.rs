//! Reads a volume's erasure-coded data (its *base*) from the shards.
//!
//! A page comes from the shard that holds it. After an error or a delay it is reconstructed from
//! the same page of k others. Only pages that verify are used, so too many losses give an error and
//! never wrong bytes.

use std::{fmt::Debug, io, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{Generation, ShardId},
};
use futures_util::{
    StreamExt,
    future::{BoxFuture, join_all, try_join_all},
    stream::FuturesUnordered,
};
use tokio::runtime::Handle;

use super::{
    Descriptor, PAGE_BYTES, PAYLOAD_BYTES, Trailer, codec_of, corrupt_pages, mark_lost, page::seal,
};

/// The error kind for a read that reached too few shards. It does not mean that the needle is
/// corrupt.
pub(crate) const UNAVAILABLE: io::ErrorKind = io::ErrorKind::HostUnreachable;
/// The error kind for a read that reached all shards, and found a page corrupt in too many of them.
pub(crate) const LOST: io::ErrorKind = io::ErrorKind::InvalidData;
/// How long to wait for a shard's holder before other shards are requested as well.
/// `HEDGE_DELAY_PER_PAGE` is added for each page.
const HEDGE_DELAY: Duration = Duration::from_millis(200);
const HEDGE_DELAY_PER_PAGE: Duration = Duration::from_millis(4);

/// How cheaply a shard can be read. Reads prefer the lower values.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ShardProximity {
    Local,
    Remote,
    /// The shard's holder has recently failed or been slow.
    Suspect,
}

/// Reads shards from local files or from their holders. A local file is preferred, because a
/// shard's name identifies its content.
pub(crate) trait ShardAccess: Send + Sync + Debug {
    /// Reads pages of a shard, without verifying them.
    fn fetch(
        &self,
        holder: ServerId,
        shard: ShardId,
        pages: Range<u64>,
    ) -> BoxFuture<'_, io::Result<Bytes>>;

    /// Fetches a shard's trailer, and fails unless the holder has the shard now. Pages that the
    /// holder has since found corrupt are listed as lost.
    fn describe(&self, holder: ServerId, shard: ShardId) -> BoxFuture<'_, io::Result<Trailer>>;

    /// Has the holder verify pages from its disk, and returns the corrupt ones.
    fn scrub(
        &self,
        holder: ServerId,
        shard: ShardId,
        pages: Range<u64>,
    ) -> BoxFuture<'_, io::Result<Vec<u64>>>;

    fn distance(&self, holder: ServerId, shard: ShardId) -> ShardProximity;

    fn note_slow(&self, holder: ServerId);

    /// The name of a shard's holder, for messages to operators.
    fn name_of(&self, holder: ServerId) -> String {
        format!("server {holder}")
    }

    /// The Tokio runtime that performs the reads of blocking callers.
    fn runtime(&self) -> &Handle;
}

/// Has every holder confirm that its shard of `generation` is intact, and returns their common
/// descriptor.
pub(crate) async fn confirm_shards(
    access: &dyn ShardAccess,
    volume: VolumeId,
    generation: &Generation,
) -> io::Result<Arc<Descriptor>> {
    let asked = describe_all(access, volume, generation);
    let mut found: Option<Arc<Descriptor>> = None;
    for (number, trailer) in join_all(asked).await.into_iter().enumerate() {
        let unusable = |reason| io::Error::other(format!("shard {number} is unusable: {reason}"));
        let Trailer { descriptor, lost_pages, .. } =
            trailer.map_err(|e| unusable(e.to_string()))?;
        if !lost_pages.is_empty() {
            return Err(unusable(format!("page {} is corrupt", lost_pages[0])));
        }
        if *found.get_or_insert_with(|| descriptor.clone()) != descriptor {
            return Err(unusable("its descriptor differs from that of shard 0".to_owned()));
        }
    }
    found.ok_or_else(|| io::Error::other("the generation has no shards"))
}

/// The number of intact shards in `generation` beyond the k that a read needs; negative if there
/// are too few.
pub(crate) async fn spare_shards(
    access: &dyn ShardAccess,
    volume: VolumeId,
    generation: &Generation,
) -> isize {
    let trailers = join_all(describe_all(access, volume, generation)).await;
    let intact = trailers.iter().flatten().filter(|trailer| trailer.lost_pages.is_empty());
    intact.count().cast_signed() - generation.code.data_shards().cast_signed()
}

fn describe_all<'a>(
    access: &'a dyn ShardAccess,
    volume: VolumeId,
    generation: &Generation,
) -> Vec<BoxFuture<'a, io::Result<Trailer>>> {
    let shard = |number| ShardId { volume, generation: generation.id, number };
    (0..).zip(&generation.holders).map(|(n, holder)| access.describe(*holder, shard(n))).collect()
}

/// Fetches the descriptor of a shard generation from whichever holder responds first.
pub(crate) async fn find_descriptor(
    access: &dyn ShardAccess,
    volume: VolumeId,
    generation: &Generation,
) -> io::Result<Arc<Descriptor>> {
    let asked = describe_all(access, volume, generation);
    let mut responses: FuturesUnordered<_> = asked.into_iter().collect();
    while let Some(response) = responses.next().await {
        if let Ok(trailer) = response {
            return Ok(trailer.descriptor);
        }
    }
    Err(io::Error::new(UNAVAILABLE, "no shard is reachable"))
}

/// Reads a volume's erasure-coded data from its shards, and reconstructs missing pages. Cheap to
/// clone.
#[derive(Clone, Debug)]
pub(crate) struct BaseReader {
    pub(crate) descriptor: Arc<Descriptor>,
    pub(crate) holders: Arc<[ServerId]>,
    pub(crate) access: Arc<dyn ShardAccess>,
}

/// Consecutive pages of one shard.
#[derive(Debug)]
pub(crate) struct Pages {
    number: usize,
    pub(crate) bytes: Bytes,
    /// The numbers of the pages that do not verify, in ascending order.
    pub(crate) corrupt: Vec<u64>,
    /// Whether every shard was read, so that the corrupt pages are lost for good and not just
    /// unavailable.
    is_final: bool,
}

impl Pages {
    fn has(&self, page: u64) -> bool {
        self.corrupt.binary_search(&page).is_err()
    }
}

impl BaseReader {
    /// Fills `buffer` with the erasure-coded data at `offset`. Fails if a page cannot be read or
    /// reconstructed.
    pub(crate) async fn read(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match self.read_zeroing_lost_pages(buffer, offset).await? {
            Some(page) => {
                Err(io::Error::new(LOST, format!("page {page} is corrupt in too many shards")))
            }
            None => Ok(()),
        }
    }

    /// Fills `buffer` like `read`, but with zeros for permanently lost pages. Returns the number of
    /// one such page, if any.
    pub(crate) async fn read_zeroing_lost_pages(
        &self,
        buffer: &mut [u8],
        offset: u64,
    ) -> io::Result<Option<u64>> {
        let end = offset.saturating_add(buffer.len() as u64);
        if end > self.descriptor.base_bytes() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let extents = self.descriptor.extents(offset..end);
        let fetched = extents.iter().map(|extent| self.pages(extent.shard, extent.pages.clone()));
        let mut unfilled = buffer;
        let mut lost = None;
        for (extent, pages) in extents.iter().zip(try_join_all(fetched).await?) {
            lost = lost.or(pages.corrupt.first().copied());
            if let Some(page) = pages.corrupt.first().filter(|_| !pages.is_final) {
                let message = format!("page {page} is corrupt or unreachable in too many shards");
                return Err(io::Error::new(UNAVAILABLE, message));
            }
            let mut skip = extent.skip;
            let mut left = extent.len;
            for page in pages.bytes.as_chunks::<PAGE_BYTES>().0 {
                let len = left.min(PAYLOAD_BYTES - skip);
                let (part, rest) = unfilled.split_at_mut(len);
                part.copy_from_slice(&page[skip..skip + len]);
                (unfilled, skip, left) = (rest, 0, left - len);
            }
        }
        Ok(lost)
    }

    /// Reads `range` like [`BaseReader::read`], blocking the calling thread.
    pub(crate) fn read_blocking(&self, range: Range<u64>) -> io::Result<Vec<u8>> {
        self.wait_for(async move |reader| {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            reader.read(&mut bytes, range.start).await.map(|()| bytes)
        })
    }

    /// Runs `work` on the runtime, and blocks until it ends.
    pub(crate) fn wait_for<T, F>(&self, work: impl FnOnce(Self) -> F) -> io::Result<T>
    where
        T: Send + 'static,
        F: Future<Output = io::Result<T>> + Send + 'static,
    {
        let (send, result) = std::sync::mpsc::sync_channel(1);
        let work = work(self.clone());
        self.access.runtime().spawn(async move { drop(send.send(work.await)) });
        result.recv().map_err(|_| io::Error::other("the server is shutting down"))?
    }

    /// Fetches and verifies pages of shard `number`, without reconstructing corrupt ones.
    pub(crate) async fn fetch(&self, number: usize, pages: Range<u64>) -> io::Result<Pages> {
        let shard = self.descriptor.shard_id(number);
        let bytes = self.access.fetch(self.holder(number), shard, pages.clone()).await?;
        if bytes.len() as u64 != (pages.end - pages.start) * PAGE_BYTES as u64 {
            return Err(io::Error::other("the holder sent the wrong number of bytes"));
        }
        Ok(Pages {
            number,
            corrupt: corrupt_pages(shard, pages.start, &bytes),
            bytes,
            is_final: false,
        })
    }

    /// Reads pages of shard `target`, and reconstructs them where necessary. Pages that k reachable
    /// shards do not determine are listed as corrupt.
    pub(crate) async fn pages(&self, target: usize, pages: Range<u64>) -> io::Result<Pages> {
        let patience = HEDGE_DELAY + HEDGE_DELAY_PER_PAGE * (pages.end - pages.start) as u32;
        let mut candidates = self.candidates(target).into_iter();
        let mut found = Vec::new();
        let mut awaited = Vec::new();
        let mut requests = FuturesUnordered::new();
        let mut last_error = None;
        let request = async |number| (number, self.fetch(number, pages.clone()).await);
        while let missing @ 1.. = self.shortfall(target, &pages, &found) {
            while awaited.len() < missing
                && !awaited.contains(&target)
                && let Some(number) = candidates.next()
            {
                requests.push(request(number));
                awaited.push(number);
            }
            let Ok(response) = tokio::time::timeout(patience, requests.next()).await else {
                awaited.drain(..).for_each(|number| self.access.note_slow(self.holder(number)));
                continue;
            };
            let Some((number, response)) = response else { break };
            awaited.retain(|other| *other != number);
            match response {
                Ok(fetched) if number == target && fetched.corrupt.is_empty() => {
                    return Ok(fetched);
                }
                Ok(fetched) => found.push(fetched),
                Err(error) => last_error = Some(error),
            }
        }
        let needed = self.descriptor.code.data_shards();
        if found.len() < needed {
            let cause = last_error.map_or_else(String::new, |error| format!(" ({error})"));
            let message = format!(
                "only {} of the {needed} required shards are reachable{cause}",
                found.len()
            );
            return Err(io::Error::new(UNAVAILABLE, message));
        }
        self.reconstruct(target, pages.clone(), &found)
    }

    /// The shard numbers in the order in which to request them: `target`, then local and remote
    /// shards, with suspect holders last.
    fn candidates(&self, target: usize) -> Vec<usize> {
        let mut numbers: Vec<usize> = (0..self.descriptor.code.total_shards()).collect();
        let distance = |n| self.access.distance(self.holder(n), self.descriptor.shard_id(n));
        numbers.sort_by_cached_key(|&number| {
            let distance = distance(number);
            (distance == ShardProximity::Suspect, number != target, distance)
        });
        numbers
    }

    /// The largest number of further shards that any of `pages` needs for its reconstruction.
    fn shortfall(&self, target: usize, pages: &Range<u64>, found: &[Pages]) -> usize {
        let of_page = |page| {
            let having = || found.iter().filter(move |shard| shard.has(page));
            if having().any(|shard| shard.number == target) {
                0
            } else {
                self.descriptor.code.data_shards().saturating_sub(having().count())
            }
        };
        pages.clone().map(of_page).max().unwrap_or(0)
    }

    fn reconstruct(&self, target: usize, pages: Range<u64>, found: &[Pages]) -> io::Result<Pages> {
        let code = codec_of(self.descriptor.code)?;
        let shard = self.descriptor.shard_id(target);
        let mut bytes = vec![0; (pages.end - pages.start) as usize * PAGE_BYTES];
        let mut corrupt = Vec::new();
        let mut coder = None;
        for (index, (page, output)) in pages.zip(bytes.as_chunks_mut::<PAGE_BYTES>().0).enumerate()
        {
            let having = found.iter().filter(|shard| shard.has(page));
            let (mut sources, mut inputs): (Vec<usize>, Vec<&[u8]>) = having
                .map(|shard| (shard.number, &shard.bytes[index * PAGE_BYTES..][..PAGE_BYTES]))
                .unzip();
            if let Some(own) = sources.iter().position(|number| *number == target) {
                output.copy_from_slice(inputs[own]);
            } else if sources.len() >= code.data_shards() {
                sources.truncate(code.data_shards());
                inputs.truncate(code.data_shards());
                let reused = coder.take().filter(|(known, _)| *known == sources);
                let new = || code.coder(&sources, &[target]).map_err(io::Error::other);
                let ready = reused.map_or_else(new, |(_, ready)| Ok(ready))?;
                ready.apply(&inputs, &mut [&mut *output]).map_err(io::Error::other)?;
                seal(shard, page, output);
                coder = Some((sources, ready));
            } else {
                mark_lost(shard, page, output);
                corrupt.push(page);
            }
        }
        let is_final = found.len() == code.total_shards();
        Ok(Pages { number: target, bytes: bytes.into(), corrupt, is_final })
    }

    /// The server that holds shard `number`, or the placeholder id 0 if that is unknown. A local
    /// shard can be read either way.
    pub(crate) fn holder(&self, number: usize) -> ServerId {
        self.holders.get(number).copied().unwrap_or(ServerId::from(0))
    }
}
