//! Deletes the needles that are still live although their files have ended: expired ones, and leftover
//! chunks. A vacuum alone would keep them.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
    time::Duration,
};

use dulse_shared::{
    id::{Fid, Ts, VolumeId},
    net::{peer::PeerError, routes},
    plural::counted,
    wire::{Code, erase::DeleteVersions, listing::ListedNeedle, undelete::Search},
};

use super::{
    leftovers::{Evidence, Leftover, deletable},
    options::EraseOptions,
    surveys::Surveys,
};
use crate::{
    admin::clocks::clock_differences,
    error::ClientError,
    event::Event,
    files::client::Client,
    listing::{Scope, Scratch, Spooled, blocking, fetch_all, holders_of},
    time_range::{now, stamp_before},
    undelete::Searcher,
};

const DELETE_LIMIT: Duration = Duration::from_secs(120);
/// The maximum number of fids that one message names.
const MAX_NAMED: usize = 100;

#[derive(Default)]
pub(super) struct Cleanup {
    pub(super) spared: usize,
    pub(super) remains: Vec<String>,
}

struct Cleaner<'a> {
    client: &'a Client,
    searcher: Searcher<'a>,
    spooled: Arc<Spooled>,
    evidence: Evidence,
    remains: Vec<String>,
}

/// `before` is a survey from just before the call.
pub(super) async fn clean_up(
    client: &Client,
    before: &Surveys,
    options: &EraseOptions,
) -> Result<Cleanup, ClientError> {
    let observer = &options.observer;
    let abandoned_before = stamp_before(now(), options.older_than);
    let scratch = Scratch::create().map_err(ClientError::of_scratch)?;
    let spooled = Arc::new(fetch_all(client, Scope::ForErase, &scratch, observer).await?);
    let searcher = Searcher::new(client, None, observer).await?;
    // A wrong clock hides that a needle has expired, or that a manifest has not.
    let remains = clock_differences(client, &searcher.servers).await;
    let mut is_complete =
        remains.is_empty() && spooled.problems.is_empty() && !before.may_hide_manifests();
    let mut cleaner = Cleaner { client, searcher, spooled, evidence: Evidence::default(), remains };
    cleaner.delete_expired().await?;
    let leftovers = cleaner.leftovers().await?;
    is_complete &= cleaner.search_manifests(&leftovers, &before.newest_stamps()).await;
    let (unmarked, are_all_known) = cleaner.unmarked_chunks().await?;
    is_complete &= are_all_known;
    if !is_complete {
        cleaner.keep_all(leftovers.len() + unmarked.len());
        return Ok(Cleanup { spared: 0, remains: cleaner.remains });
    }

    let mut to_delete = deletable(&leftovers, &cleaner.evidence, abandoned_before);
    // The chunks of a file whose manifest awaits a restore look like those of an abandoned upload.
    if before.lacks_volumes && !options.is_confirmed {
        let certain = deletable(&leftovers, &cleaner.evidence, Ts(0));
        if certain.len() < to_delete.len() {
            let count = counted(to_delete.len() - certain.len(), "old leftover chunk");
            observer.notify(Event::Notice(&format!(
                "{count} may belong to files of a volume that is gone: unless you will restore one, pass --yes"
            )));
        }
        to_delete = certain;
    }
    let spared = leftovers.len() - to_delete.len();
    cleaner.delete_leftovers(to_delete).await;
    // The vacuum drops the manifests, so no later erase can name these chunks.
    cleaner.remains.extend(unmarked.chunks(MAX_NAMED).map(|fids| {
        let fids = named(fids.iter().copied());
        format!("these were chunks of a deleted or overwritten file; delete them unless you use them: {fids}")
    }));
    Ok(Cleanup { spared, remains: cleaner.remains })
}

impl Cleaner<'_> {
    async fn delete_expired(&mut self) -> Result<(), ClientError> {
        for id in Vec::from_iter(self.spooled.volumes.keys().copied()) {
            if self.spooled.volumes[&id].has_failed() {
                self.remains.push(format!("volume {id} could not be listed"));
            }
            let spooled = self.spooled.clone();
            let expired = blocking(move || spooled.volumes[&id].expired_needles()).await;
            let expired = expired.map_err(ClientError::of_scratch)?;
            let versions = Vec::from_iter(expired.iter().map(|needle| (needle.fid, needle.stamp)));
            let is_deleted = self.delete(id, &versions, true).await;
            let evidence =
                if is_deleted { &mut self.evidence.ended } else { &mut self.evidence.needed };
            evidence.extend(expired.into_iter().flat_map(|needle| needle.chunks));
        }
        Ok(())
    }

    /// Reports that `count` chunks stay, because not every manifest is known.
    fn keep_all(&mut self, count: usize) {
        if count > 0 {
            self.remains.push(format!(
                "{} may belong to a manifest that cannot be read, and so remain: once all can, `dulse ls \
                 --compare` shows the orphans among them",
                counted(count, "chunk")
            ));
            self.remains.extend(self.spooled.problems.iter().cloned());
        }
    }

    async fn leftovers(&self) -> Result<Vec<Leftover>, ClientError> {
        let spooled = self.spooled.clone();
        let found = blocking(move || {
            let mut leftovers = Vec::new();
            for id in spooled.volumes.keys() {
                spooled.for_each_unreferenced(
                    *id,
                    |_, ListedNeedle { fid, stamp, chunk_of, .. }| {
                        leftovers.extend(chunk_of.map(|upload| Leftover { fid, stamp, upload }));
                        Ok(())
                    },
                )?;
            }
            Ok(leftovers)
        });
        found.await.map_err(ClientError::of_scratch)
    }

    /// Adds the manifests that have ended to the evidence. Those up to their volume's `cutoff` had ended
    /// before the listing. Returns whether every volume was searched.
    async fn search_manifests(
        &mut self,
        leftovers: &[Leftover],
        cutoffs: &BTreeMap<VolumeId, Ts>,
    ) -> bool {
        let uploads: HashSet<_> = leftovers.iter().map(|leftover| leftover.upload).collect();
        let is_wanted = |needle: &ListedNeedle, _| {
            !needle.chunks.is_empty()
                || needle.chunk_of.is_some_and(|upload| uploads.contains(&upload))
        };
        let search = async {
            let mut findings = self.searcher.ended_large_files(&is_wanted).await?;
            // An undelete may have brought a manifest back since its volume was listed.
            let fids = findings.histories.keys().copied().collect();
            self.searcher.ask_for(&fids, &mut findings).await.map(|()| findings)
        };
        let findings = match search.await {
            Ok(findings) => findings,
            Err(_) => {
                self.remains.push(
                    "over two million large files have ended, so their chunks were not examined"
                        .to_owned(),
                );
                return false;
            }
        };
        for (fid, history) in &findings.histories {
            self.evidence.needed.extend(history.live().iter().flat_map(|live| &live.needle.chunks));
            for known in &history.ended {
                let needle = &known.version.needle;
                self.evidence.uploads.extend(needle.chunk_of.map(|upload| (*fid, upload)));
                let is_early =
                    cutoffs.get(&fid.volume).is_some_and(|cutoff| known.ended <= *cutoff);
                let evidence =
                    if is_early { &mut self.evidence.ended } else { &mut self.evidence.needed };
                evidence.extend(needle.chunks.iter().filter(|chunk| *chunk != fid));
            }
        }
        self.searcher.volumes.keys().all(|id| findings.unsearched(*id).is_none())
    }

    async fn delete_leftovers(&mut self, leftovers: Vec<Leftover>) {
        let mut by_volume: BTreeMap<VolumeId, Vec<(Fid, Ts)>> = BTreeMap::new();
        for Leftover { fid, stamp, .. } in leftovers {
            by_volume.entry(fid.volume).or_default().push((fid, stamp));
        }
        for (id, versions) in by_volume {
            self.delete(id, &versions, false).await;
        }
    }

    /// An ended manifest's unmarked chunk may be a file in its own right, so only its owner can delete it.
    /// Also returns whether all of their volumes were searched.
    async fn unmarked_chunks(&self) -> Result<(Vec<Fid>, bool), ClientError> {
        let mut chunks = BTreeSet::from_iter(&self.evidence.ended - &self.evidence.needed);
        chunks.retain(|chunk| self.spooled.volumes.contains_key(&chunk.volume));
        let spooled = self.spooled.clone();
        let unreferenced = blocking(move || {
            for id in BTreeSet::from_iter(chunks.iter().map(|chunk| chunk.volume)) {
                spooled.chunks_in(id)?.iter().for_each(|listed| _ = chunks.remove(listed));
            }
            Ok(chunks)
        });
        let chunks = unreferenced.await.map_err(ClientError::of_scratch)?;
        let mut unmarked = Vec::new();
        let mut are_all_known = true;
        // Each batch has findings of its own, which bounds their memory.
        for batch in Vec::from_iter(chunks).chunks(Search::MAX_FIDS) {
            let mut findings = self.searcher.no_findings();
            self.searcher.ask_for(&batch.iter().copied().collect(), &mut findings).await?;
            unmarked.extend(batch.iter().filter(|chunk| {
                let live = findings.histories.get(chunk).and_then(|history| history.live());
                live.is_some_and(|live| live.needle.chunk_of.is_none())
            }));
            are_all_known &= batch.iter().all(|chunk| findings.unsearched(chunk.volume).is_none());
        }
        Ok((unmarked, are_all_known))
    }

    /// Has the volume's primary delete the versions. Returns whether it has.
    async fn delete(
        &mut self,
        volume: VolumeId,
        versions: &[(Fid, Ts)],
        are_expired: bool,
    ) -> bool {
        for (number, batch) in versions.chunks(DeleteVersions::MAX_VERSIONS).enumerate() {
            let request = DeleteVersions { volume, versions: batch.to_vec(), are_expired };
            if let Err(error) = self.send(&request).await {
                let left = &versions[number * DeleteVersions::MAX_VERSIONS..];
                let count = counted(
                    left.len(),
                    if are_expired { "expired file" } else { "leftover chunk" },
                );
                let error = match error {
                    ClientError::Peer(PeerError::Refused { message, .. }) => message,
                    error => error.to_string(),
                };
                let fids = named(left.iter().take(MAX_NAMED).map(|(fid, _)| *fid));
                self.remains
                    .push(format!("volume {volume} still has {count} ({error}), such as {fids}"));
                return false;
            }
        }
        true
    }

    async fn send(&self, request: &DeleteVersions) -> Result<(), ClientError> {
        let mut failure =
            ClientError::Interrupted { what: format!("the erase of volume {}", request.volume) };
        for server in holders_of(self.client, &self.searcher.servers, request.volume).await? {
            let sent = self.client.peers().post(
                &server.cluster_url,
                routes::DELETE_VERSIONS,
                request,
                DELETE_LIMIT,
            );
            match sent.await.map_err(ClientError::from) {
                // This replica is not the primary.
                Err(error) if error.code() == Some(Code::VolumeNotFound) => failure = error,
                outcome => return outcome,
            }
        }
        Err(failure)
    }
}

fn named(fids: impl Iterator<Item = Fid>) -> String {
    Vec::from_iter(fids.map(|fid| fid.to_string())).join(" ")
}
