//! What the volume servers still hold of deleted files, and what of it may be erased.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    time::Duration,
};

use dulse_shared::{
    id::{Ts, VolumeId},
    net::routes,
    wire::{
        GenerationId, Inventory,
        erase::{Survey, SurveyRequest, SurveyedReplica, TrashEntry, TrashKind},
    },
};
use futures_util::future::join_all;

use crate::{admin::cluster_health::HealthyServer, error::ClientError, files::client::Client};

/// A survey reads the index of each volume that has garbage.
const SURVEY_LIMIT: Duration = Duration::from_secs(30 * 60);

pub(super) type Generations = BTreeSet<(VolumeId, GenerationId)>;

pub(super) struct Surveys {
    pub(super) responses: Vec<(HealthyServer, Survey)>,
    silent: Vec<String>,
    /// Whether a server that has replicas has not responded.
    has_silent_replicas: bool,
    /// The volumes that the masters know.
    volumes: BTreeSet<VolumeId>,
    /// Whether a volume may have been lost or deleted, and so could return from a backup.
    pub(super) lacks_volumes: bool,
    /// Whether any volume has S3 objects.
    pub(super) has_s3: bool,
    /// The volumes that may need their trash for a repair.
    awaiting_repair: BTreeSet<VolumeId>,
}

impl Surveys {
    /// Surveys all servers. Deletes after the `first` survey do not count.
    pub(super) async fn take(client: &Client, first: Option<&Self>) -> Result<Self, ClientError> {
        let Inventory { volumes, settings, .. } = client.inventory().await?;
        let cutoffs = first.map(Self::newest_stamps).unwrap_or_default();
        let ask = |server: HealthyServer| {
            let earlier = first
                .iter()
                .flat_map(|first| &first.responses)
                .filter(|(it, _)| it.url == server.url);
            let held = earlier.flat_map(|(_, survey)| &survey.replicas);
            let cutoffs = held.map(|replica| (replica.volume, cutoffs[&replica.volume])).collect();
            survey(client, server, SurveyRequest { cutoffs })
        };
        let mut surveys = Self {
            responses: Vec::new(),
            silent: Vec::new(),
            has_silent_replicas: false,
            volumes: volumes.iter().map(|spec| spec.id).collect(),
            lacks_volumes: volumes.len() + 1 != settings.next_ids.volume_id as usize,
            has_s3: volumes.iter().any(|spec| spec.collection.is_s3()),
            awaiting_repair: BTreeSet::new(),
        };
        let servers = client.health().await?.servers;
        let responses = join_all(servers.clone().into_iter().map(ask)).await;
        for (server, response) in servers.iter().zip(responses) {
            surveys.has_silent_replicas |= response.is_err() && server.volumes > 0;
            match response {
                Ok(response) => surveys.responses.push(response),
                Err(reason) => surveys.silent.push(reason),
            }
        }
        let mut healthy = surveys.volumes_with(|replica| replica.is_in_service);
        healthy = &healthy - &surveys.volumes_with(|replica| replica.may_need_repair);
        surveys.awaiting_repair = &surveys.volumes - &healthy;
        Ok(surveys)
    }

    fn replicas(&self) -> impl Iterator<Item = &SurveyedReplica> {
        self.responses.iter().flat_map(|(_, survey)| &survey.replicas)
    }

    fn volumes_with(&self, condition: impl Fn(&SurveyedReplica) -> bool) -> BTreeSet<VolumeId> {
        self.replicas().filter(|replica| condition(replica)).map(|replica| replica.volume).collect()
    }

    pub(super) fn newest_stamps(&self) -> BTreeMap<VolumeId, Ts> {
        let mut stamps = BTreeMap::<VolumeId, Ts>::new();
        for replica in self.replicas() {
            let newest = stamps.entry(replica.volume).or_default();
            *newest = replica.newest_stamp.max(*newest);
        }
        stamps
    }

    /// Whether some replica's manifests cannot be listed, such as those of one that is set aside.
    pub(super) fn may_hide_manifests(&self) -> bool {
        self.has_silent_replicas
            || self.responses.iter().any(|(_, survey)| !survey.out_of_reach.is_empty())
    }

    /// The volumes that a vacuum can clear of deleted files.
    pub(super) fn to_vacuum(&self) -> BTreeSet<VolumeId> {
        self.volumes_with(|replica| replica.has_garbage && replica.is_in_service)
    }

    pub(super) fn generations(&self) -> Generations {
        self.responses.iter().flat_map(|(_, survey)| &survey.generations).copied().collect()
    }

    /// Those of the `old` shard generations that still exist, although no stub answers for their garbage.
    pub(super) fn unretired(&self, old: &Generations) -> Generations {
        let bases = self.replicas().filter_map(|replica| Some((replica.volume, replica.base?)));
        &(old & &self.generations()) - &bases.collect()
    }

    /// Whether an entry of the trash may be the last copy of files that nobody has deleted one by one.
    pub(super) fn needs_confirmation(&self, entry: &TrashEntry) -> bool {
        let is_deleted_volume =
            entry.kind != TrashKind::Saved && !self.volumes.contains(&entry.volume);
        entry.kind == TrashKind::Torn || is_deleted_volume
    }

    pub(super) fn is_kept_for_repair(&self, entry: &TrashEntry) -> bool {
        entry.kind != TrashKind::Saved && self.awaiting_repair.contains(&entry.volume)
    }

    /// Describes all that may hold files which were deleted before the first survey. `purged` is the
    /// survey whose trash was to be emptied.
    pub(super) fn remains(&self, old: &Generations, purged: &Self) -> Vec<String> {
        let mut remains = self.silent.clone();
        let entries = purged.responses.iter().flat_map(|(_, survey)| &survey.trash);
        let to_purge: BTreeSet<_> =
            entries.map(|entry| Path::new(&entry.path).file_name()).collect();
        for (HealthyServer { url, .. }, survey) in &self.responses {
            for SurveyedReplica { volume, has_garbage, is_in_service, .. } in &survey.replicas {
                if !is_in_service {
                    remains.push(format!(
                        "{url}: volume {volume} was skipped, because it takes no deletes"
                    ));
                } else if *has_garbage {
                    remains.push(format!("{url}: volume {volume} could not be vacuumed"));
                }
            }
            remains.extend(survey.out_of_reach.iter().map(|what| format!("{url}: {what}")));
            // A saved file with a new name has only later deletes. A drain's copy has its original's name,
            // and any other new entry may be old.
            let is_old = |entry: &&TrashEntry| {
                entry.kind != TrashKind::Saved
                    || to_purge.contains(&Path::new(&entry.path).file_name())
            };
            remains.extend(survey.trash.iter().filter(is_old).map(|entry| {
                let why = if self.is_kept_for_repair(entry) {
                    ", because its volume awaits repair"
                } else {
                    ""
                };
                format!("{url}: {} is still in the trash{why}", entry.path)
            }));
        }
        let unretired = self.unretired(old).into_iter();
        remains.extend(
            unretired.map(|(id, _)| format!("old shards of volume {id} are not retired yet")),
        );
        remains
    }
}

async fn survey(
    client: &Client,
    server: HealthyServer,
    request: SurveyRequest,
) -> Result<(HealthyServer, Survey), String> {
    if !server.is_alive() {
        return Err(format!(
            "{} is not running: start it, or wipe its disks and remove it with `dulse cluster forget`",
            server.url
        ));
    }
    match client.peers().post(&server.cluster_url, routes::SURVEY, &request, SURVEY_LIMIT).await {
        Ok(survey) => Ok((server, survey)),
        Err(error) => Err(format!("{} has not responded: {error}", server.url)),
    }
}
