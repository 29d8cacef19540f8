//! The routes of cluster ports that several crates use. The others stand beside their handlers.

use super::{
    heartbeat::{HeartbeatReply, HeartbeatRequest},
    route::{Get, Post, Stream},
};
use crate::{
    id::VolumeId,
    wire::{
        ChangeCluster, ChangeCoding, ChangeCopies, ChangeMasters, ClusterIntent, CodingOrder,
        CodingPoll, CodingReport, CodingStatus, CopiesChanged, CopyNeedles, CreateVolume,
        DescribedNeedles, Discard, DiscardShards, Epoch, FinalizedUpgrade, GatewayOrders,
        GatewayReport, HeldVolumes, Inventory, LineageOffer, LineageReply, Masters, Member,
        Neighbour, NextIds, PeerLookup, RecoveryOutcome, RestoreTarget, RestoreVolume,
        RestoredSetting, ScrubReport, ServerIdentity, StartRecovery, StartScrub, StartVacuum,
        VacuumReport, VolumeReport, Watch, WatchAnswer, WithSettings,
        clock_report::ClockReport,
        coding_poll::PollQuery,
        erase::{DeleteVersions, EmptyTrash, Survey, SurveyRequest},
        mirror::{TailRequest, Tolerance},
        queries::{
            EpochQuery, JobQuery, ListingQuery, LookupQuery, NeedlesQuery, RecordQuery, SearchQuery,
        },
        replicas::{ChosenReplica, ConfigureReplicas, NamedReplica, ReplicaStatus, SecondCopies},
        status::{
            BackupReport, CommandReport, DestinationReport, FileSystem, LineDelivery,
            SharedFileSystem,
        },
        undelete::{CopySavedFiles, DiskSpace, RecordLapse, SavedFilesCopied, Search, Undelete},
    },
};

// Any master.

pub const COMMAND_REPORT: Post<CommandReport, LineDelivery> = Post::new("/admin/command-report");
/// Whether a gateway's upload to the volume should restart under a new fid, because a disk has
/// stalled.
pub const DETOUR: Get<bool, LookupQuery> = Get::new("/dir/detour");
pub const GATEWAY_REPORT: Post<GatewayReport, GatewayOrders> = Post::new("/s3-gateways");
pub const HEARTBEAT: Post<HeartbeatRequest, HeartbeatReply> = Post::new("/v2/heartbeat");
pub const LOOKUP: Get<PeerLookup, LookupQuery> = Get::new("/lookup");
pub const MASTERS: Get<Masters> = Get::new("/admin/masters");
pub const VOLUME_SERVERS: Get<Vec<Neighbour>> = Get::new("/volume-servers");
pub const WATCH: Get<WatchAnswer, Watch> = Get::new("/watch");

// The leader.

pub const BACKUP_REPORT: Post<BackupReport, ()> = Post::new("/admin/backup-report");
/// Finds a volume server that has data on the file system.
pub const BACKUP_FILE_SYSTEM: Post<FileSystem, Option<SharedFileSystem>> =
    Post::new("/admin/backup-file-system");
pub const CHANGE_CLUSTER: Post<ChangeCluster, CopiesChanged> = Post::new("/admin/cluster");
/// `None` changes nothing.
pub const CHANGE_CODING: Post<Option<ChangeCoding>, CodingStatus> = Post::new("/admin/coding");
pub const CHANGE_MASTERS: Post<ChangeMasters, Masters> = Post::new("/admin/masters");
pub const CHANGE_REPLICAS: Post<ChangeCopies, CopiesChanged> = Post::new("/admin/copies");
/// Reports the progress of the drain, move or balance that the request has started, and never starts
/// it again.
pub const CHANGE_PROGRESS: Post<ChangeCopies, CopiesChanged> = Post::new("/admin/copies/progress");
pub const FINALIZE_UPGRADE: Post<(), FinalizedUpgrade> = Post::new("/admin/finalize-upgrade");
/// Takes the volumes that a backup retains.
pub const INTENT: Post<Vec<VolumeId>, ClusterIntent> = Post::new("/admin/intent");
pub const INVENTORY: Post<(), Inventory> = Post::new("/admin/inventory");
pub const MIRROR: Post<DestinationReport, ()> = Post::new("/admin/mirror");
/// Takes a volume server's address. Returns the reason to wait, or `None` if it is now that server's
/// turn to stop.
pub const PREPARE_STOP: Post<String, Option<String>> = Post::new("/admin/prepare-stop");
pub const RECOVER: Post<StartRecovery, RecoveryOutcome> = Post::new("/admin/recover");
pub const RESERVE_IDS: Post<NextIds, ()> = Post::new("/admin/reserve-ids");
pub const RESTORE_SETTINGS: Post<Vec<RestoredSetting>, ()> = Post::new("/admin/restore-settings");
pub const RESTORE_VOLUME: Post<RestoreVolume, RestoreTarget> = Post::new("/admin/restore-volume");
/// Lists a server's volumes whose replicas are all running, but not yet in sync.
pub const SYNCING_VOLUMES: Post<Member, Vec<VolumeId>> = Post::new("/leader/syncing-volumes");

// A volume server.

pub const CLOCK: Get<ClockReport> = Get::new("/admin/clock");
pub const CREATE_VOLUME: Post<CreateVolume, VolumeReport> = Post::new("/admin/volume/create");
pub const IDENTITY: Get<ServerIdentity> = Get::new("/admin/identity");
pub const LINEAGE: Post<LineageOffer, LineageReply> = Post::new("/admin/lineage");
pub const LIST_FILES: Get<Stream, ListingQuery> = Get::new("/admin/files");
pub const SCRUB_REPORT: Get<ScrubReport, JobQuery> = Get::new("/admin/scrub");
pub const START_SCRUB: Post<StartScrub, ScrubReport> = Post::new("/admin/scrub");
pub const START_VACUUM: Post<StartVacuum, VacuumReport> = Post::new("/admin/vacuum");
pub const VACUUM_REPORT: Get<VacuumReport, JobQuery> = Get::new("/admin/vacuum");
pub const VOLUMES: Get<WithSettings<HeldVolumes>> = Get::new("/admin/volumes");

// A volume server's deleted files.

pub const COPY_SAVED_FILES: Post<CopySavedFiles, SavedFilesCopied> =
    Post::new("/admin/deleted/copy");
pub const DELETE_VERSIONS: Post<DeleteVersions, ()> = Post::new("/admin/erase/versions");
pub const DISK_SPACE: Get<Vec<DiskSpace>> = Get::new("/admin/deleted/space");
pub const EMPTY_TRASH: Post<EmptyTrash, ()> = Post::new("/admin/erase/trash");
pub const RECORD_LAPSE: Post<RecordLapse, ()> = Post::new("/admin/deleted/gap");
pub const SEARCH: Post<Search, Stream, SearchQuery> = Post::new("/admin/deleted");
pub const SURVEY: Post<SurveyRequest, Survey> = Post::new("/admin/erase/survey");
pub const UNDELETE: Post<Undelete, ()> = Post::new("/admin/undelete");

// A volume server's replicas.

/// Prepares resetting a volume to this replica. A replica that is set aside is first swapped with the
/// server's present replica.
pub const CHOOSE_REPLICA: Post<NamedReplica, ChosenReplica> = Post::new("/replica/choose");
pub const CONFIGURE_REPLICA: Post<ConfigureReplicas, Vec<ReplicaStatus>> =
    Post::new("/replica/configure");
pub const DESCRIBED_NEEDLES: Get<DescribedNeedles, NeedlesQuery> = Get::new("/replica/described");
pub const DISCARD_REPLICA: Post<Discard, ()> = Post::new("/replica/discard");
pub const REPLICA_EPOCH: Get<Epoch, EpochQuery> = Get::new("/replica/epoch");
pub const REPLICA_NEEDLES: Get<CopyNeedles, NeedlesQuery> = Get::new("/replica/needles");
pub const REPLICA_RECORD: Get<Stream, RecordQuery> = Get::new("/replica/needle");
pub const REPLICA_TAIL: Post<TailRequest, Stream, Tolerance> = Post::new("/replica/tail");
pub const RESTORE_REPLICA: Post<Stream, Stream> = Post::new("/replica/restore");
/// The work goes on after the response.
pub const SECOND_COPIES: Post<SecondCopies, ()> = Post::new("/replica/second-copies");
/// Takes the replica out of service.
pub const SET_ASIDE_REPLICA: Post<NamedReplica, ()> = Post::new("/replica/set-aside");
pub const TRASH_REPLICA: Post<NamedReplica, ()> = Post::new("/replica/trash");

// A volume server's shards.

pub const CODING_ORDER: Post<CodingOrder, ()> = Post::new("/coding/order");
pub const CODING_POLL: Post<CodingPoll, Option<CodingReport>, PollQuery> =
    Post::new("/coding/poll");
pub const DISCARD_SHARDS: Post<DiscardShards, ()> = Post::new("/coding/discard");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        id::{LogIndex, NeedleKey, ServerId, Ts},
        wire::Incarnation,
    };

    #[test]
    fn queries_are_written_as_the_last_release_reads_them() {
        let volume = VolumeId::new(7).unwrap();
        let key = NeedleKey::new(255).unwrap();
        let record = RecordQuery {
            ts: Some(Ts(4)),
            shared_end: Some(LogIndex(5)),
            ..RecordQuery::new(volume, Epoch(2), key, 40)
        };
        let watch = Watch { server: ServerId::from(1), incarnation: Incarnation(9), since: None };
        let watched = format!("/watch?server={}&incarnation=9", watch.server);
        for (target, expected) in [
            (
                LOOKUP.with(&LookupQuery { volume, write: true }).to_string(),
                "/lookup?volumeId=7&write=true",
            ),
            (SCRUB_REPORT.with(&JobQuery { volume: None }).to_string(), "/admin/scrub"),
            (
                REPLICA_RECORD.with(&record).to_string(),
                "/replica/needle?volume=7&key=255&len=40&ts=4&epoch=2&shared_end=5",
            ),
            (WATCH.with(&watch).to_string(), &watched),
        ] {
            assert_eq!(target, expected);
        }
    }
}
