//! Admin operations on replicas, and the comparison of a volume's replicas.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::{
    id::{NeedleKey, VolumeId},
    net::{peer::PeerError, routes},
    wire::{
        ChangeCluster, ChangeCopies, Code, Condition, CopiesChanged, CopyNeedles,
        queries::NeedlesQuery,
    },
};

use crate::{error::ClientError, files::client::Client};

/// The timeout of an admin operation, which may wait for leases to expire and for servers to move
/// files to the trash.
const CHANGE_LIMIT: Duration = Duration::from_secs(90);
/// The timeout for one page of a needle listing, which is served from memory.
const LIST_LIMIT: Duration = Duration::from_secs(5);
/// The maximum number of differing needles that a comparison lists. Further ones are only counted.
const MAX_KEPT: usize = 100;

/// The result of comparing the replicas of a volume.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Comparison {
    /// The address, condition and live needle count of each replica.
    pub copies: Vec<(String, Condition, u64)>,
    /// The needles that differ, each with its size on every replica, or `None` where it is missing.
    pub different: Vec<(NeedleKey, Vec<Option<u32>>)>,
    /// The number of further differences that are not listed.
    pub more: u64,
}

/// A cursor over one replica's needles.
struct NeedleCursor {
    cluster_url: String,
    /// The keys and sizes of the needles that were fetched but not yet compared.
    read: BTreeMap<NeedleKey, u32>,
    /// The first key of the next page; `None` after the last page.
    next: Option<NeedleKey>,
    condition: Condition,
}

impl Client {
    /// Sends an admin operation on replicas, volumes or servers to the leader.
    pub async fn change_copies(&self, change: &ChangeCopies) -> Result<CopiesChanged, ClientError> {
        self.post_to_the_leader(routes::CHANGE_REPLICAS, change, CHANGE_LIMIT).await
    }

    /// Asks for the progress of the operation that `change` has started. Fails if it was cancelled.
    pub async fn progress_of(&self, change: &ChangeCopies) -> Result<CopiesChanged, ClientError> {
        self.post_to_the_leader(routes::CHANGE_PROGRESS, change, CHANGE_LIMIT).await
    }

    /// Sends a change of the cluster's servers or its replication to the leader.
    pub async fn change_cluster(
        &self,
        change: &ChangeCluster,
    ) -> Result<CopiesChanged, ClientError> {
        self.post_to_the_leader(routes::CHANGE_CLUSTER, change, CHANGE_LIMIT).await
    }

    /// Compares the replicas of a volume on all live servers. Differences are checked in a second
    /// pass, to filter out those caused by concurrent writes.
    pub async fn compare_copies(&self, volume: VolumeId) -> Result<Comparison, ClientError> {
        let first = self.compare_once(volume).await?;
        if first.different.is_empty() {
            return Ok(first);
        }
        let mut second = self.compare_once(volume).await?;
        let differed =
            |key| first.more > 0 || first.different.iter().any(|(known, _)| *known == key);
        second.different.retain(|(key, _)| differed(*key));
        Ok(second)
    }

    async fn compare_once(&self, volume: VolumeId) -> Result<Comparison, ClientError> {
        let mut found = Comparison::default();
        let mut readings = Vec::new();
        for server in self.health().await?.servers {
            let is_alive = server.is_alive();
            let mut reading = NeedleCursor {
                cluster_url: server.cluster_url,
                read: BTreeMap::new(),
                next: NeedleKey::new(1),
                condition: Condition::default(),
            };
            if is_alive && self.fetch_page(volume, &mut reading).await? {
                found.copies.push((server.url, reading.condition, 0));
                readings.push(reading);
            }
        }
        while readings.iter().any(|reading| !reading.read.is_empty() || reading.next.is_some()) {
            found.compare(&mut readings);
            for reading in readings.iter_mut().filter(|reading| reading.read.is_empty()) {
                if !self.fetch_page(volume, reading).await? {
                    let what = format!("the replica comparison of volume {volume}");
                    return Err(ClientError::Interrupted { what });
                }
            }
        }
        Ok(found)
    }

    /// Fetches the next page. Returns `false` if the server has no replica of the volume.
    async fn fetch_page(
        &self,
        volume: VolumeId,
        copy: &mut NeedleCursor,
    ) -> Result<bool, ClientError> {
        let Some(first) = copy.next else { return Ok(true) };
        let route = routes::REPLICA_NEEDLES.with(&NeedlesQuery { volume, first: Some(first) });
        let answer = self.peers().fetch(&copy.cluster_url, route, LIST_LIMIT).await;
        match answer {
            Ok(CopyNeedles { needles, next, condition }) => {
                copy.read.extend(needles);
                (copy.next, copy.condition) = (next, condition);
                Ok(true)
            }
            Err(PeerError::Refused { code: Some(Code::VolumeNotFound), .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

impl Comparison {
    /// Compares only the keys that have been fetched from every replica.
    fn compare(&mut self, readings: &mut [NeedleCursor]) {
        let end = readings.iter().filter_map(|reading| reading.next).min();
        let is_due = |key: NeedleKey| end.is_none_or(|end| key < end);
        while let Some(key) =
            readings.iter().filter_map(|copy| copy.read.keys().next().copied()).min()
            && is_due(key)
        {
            let sizes: Vec<Option<u32>> =
                readings.iter_mut().map(|copy| copy.read.remove(&key)).collect();
            for ((.., count), size) in self.copies.iter_mut().zip(&sizes) {
                *count += u64::from(size.is_some());
            }
            let is_same = sizes.windows(2).all(|two| two.first() == two.last());
            if !is_same && self.different.len() < MAX_KEPT {
                self.different.push((key, sizes));
            } else if !is_same {
                self.more += 1;
            }
        }
    }
}
