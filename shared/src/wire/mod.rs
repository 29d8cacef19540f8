//! The JSON types of HTTP requests and responses. They are data only.
//!
//! Their JSON must stay readable during a rolling upgrade, so a new field needs a default, and a
//! new variant needs a feature level.

mod assign;
pub mod awaited_job;
mod backup;
mod catalog;
mod catalog_position;
pub mod chunk_mark;
pub mod clock_report;
mod cluster;
mod cluster_change;
mod coding;
pub mod coding_poll;
mod coding_status;
mod coding_work;
mod condition;
pub mod corruption;
pub mod erase;
mod event;
mod event_status;
mod feature_level;
mod finding;
mod gateway_report;
mod heartbeat;
pub mod inventory;
mod job;
mod lineage;
pub mod listing;
mod lookup;
pub mod marks;
mod masters;
mod member;
pub mod mirror;
pub mod needle_restore;
pub mod pending_copies;
mod problem;
pub mod queries;
mod recovery;
mod replica;
pub mod replicas;
mod roster;
mod s3_status;
mod scrub;
pub mod server_state;
pub mod staging;
pub mod status;
mod timeline;
pub mod undelete;
mod upload;
mod vacuum;
pub mod verification;
mod volume;
mod watch;

pub use assign::AssignResponse;
pub use backup::{
    ClusterIntent, ClusterSettings, FileDigest, Inventory, NextIds, RestoreTarget, RestoreVolume,
    RestoredSetting, VolumeSpec, VolumeUpload,
};
pub use catalog::{Commit, Fold, Item, Page, Row, Scan, behind_all};
pub use catalog_position::{CatalogPosition, OUTDATED_KEY};
pub use cluster::{DiskType, Epoch, LastWritable, ReadOnlyReason, VolumeConfig, VolumeState};
pub use cluster_change::ChangeCluster;
pub use coding::{
    Coding, CodingStage, Conversion, ErasureCode, ErasurePolicy, Generation, GenerationId,
    ParseCodeError,
};
pub use coding_status::{
    ChangeCoding, CodedVolume, CodingFailure, CodingProgress, CodingStatus, ShardState, ShardStatus,
};
pub use coding_work::{
    CodingJob, CodingJobState, CodingOrder, CodingPoll, CodingReport, CodingTask, DiscardShards,
    ReplicaReport, ShardId, ShardReport,
};
pub use condition::Condition;
pub use event::{ClusterEvent, EventKind, EventList};
pub use event_status::EventTargetStatus;
pub use feature_level::{FeatureLevel, FinalizedUpgrade, ServerLevels};
pub use finding::{FindingCode, Severity};
pub use gateway_report::{GatewayOrders, GatewayReport, S3Totals, SignatureCheck};
pub use heartbeat::{
    DirReport, ForeignVolume, Heartbeat, HeartbeatAnswer, LEASE, MAX_UNSERVED, RefusedVolume,
    UnservedVolume, VolumeReport, Warning, bounded_sentence,
};
pub use job::{JobKind, JobPhase, JobProgress, JobReport, VolumeJob};
pub use lineage::{Lineage, LineageOffer, LineageReply, ParseLineageError, Relation};
pub use lookup::{DownloadLinkResponse, Location, LookupResponse, PeerLocation, PeerLookup};
pub use masters::{ChangeMasters, MasterReport, MasterRole, Masters};
pub use member::{Incarnation, Member};
pub use problem::{Code, Problem, ProblemBody};
pub use recovery::{
    AbsentServer, GRANTED_BELOW, HeldVolumes, RecoveredServer, RecoveryOutcome, RecoveryReport,
    StartRecovery, WithSettings,
};
pub use replica::{
    ChangeCopies, CopiesChanged, CopyNeedles, CopyReport, DescribedNeedles, Discard, LogReport,
    LogTip, Neighbour,
};
pub use roster::RunToken;
pub use s3_status::S3Status;
pub use scrub::{ScrubFinding, ScrubReport, StartScrub, VolumeScrub};
pub use timeline::Timeline;
pub use upload::{
    Chunk, ChunkList, DeleteResponse, FILE_STORE, QueryFlag, SUBMIT_QUERY, SubmitResponse,
    UploadResponse,
};
pub use vacuum::{StartVacuum, VacuumOutcome, VacuumReport, VolumeVacuum};
pub use volume::CreateVolume;
pub use watch::{ServerIdentity, Watch, WatchAnswer};
