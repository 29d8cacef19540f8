//! Every code that the cluster's status can show, with its severity and its remedy.
//!
//! `docs/reference/troubleshooting.md` lists each, and a test compares the two.

use super::Warning;

/// The worst effect that a finding can have on the cluster's health.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Severity {
    /// The cluster stays healthy.
    Notice,
    /// All data is readable, but something needs attention.
    AtRisk,
    /// Something cannot be read or written.
    Unavailable,
}

macro_rules! finding_codes {
    ($($variant:ident = $code:literal, $severity:ident, $remedy:literal;)*) => {
        /// A kind of health finding or notice.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        #[non_exhaustive]
        pub enum FindingCode {
            $(#[doc = concat!("`", $code, "`")] $variant,)*
        }

        impl FindingCode {
            /// All finding codes that this version knows.
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            /// The code's identifier in JSON and in metrics.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $code,)*
                }
            }

            /// The worst severity that a finding with this code can have.
            pub const fn severity(self) -> Severity {
                match self {
                    $(Self::$variant => Severity::$severity,)*
                }
            }

            /// The general remedy for findings with this code. Commands are in backticks, with
            /// their placeholders in capitals.
            pub const fn remedy(self) -> &'static str {
                match self {
                    $(Self::$variant => $remedy,)*
                }
            }
        }
    };
}

impl FindingCode {
    /// Parses a code's identifier. Returns `None` for an unknown code, such as one from a later
    /// version.
    pub fn parse(code: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|known| known.as_str() == code)
    }

    /// Creates the warning by which a volume server reports this code, with the message `sentence`.
    pub fn warning(self, sentence: impl Into<String>) -> Warning {
        Warning { code: self.as_str().to_owned(), sentence: sentence.into() }
    }

    /// The `dulse` commands that this code's remedy names, including their placeholders.
    pub fn commands(self) -> impl Iterator<Item = &'static str> {
        self.remedy().split('`').skip(1).step_by(2).filter(|text| text.starts_with("dulse "))
    }
}

// A new code goes at the end, because programs can cast a code to its number.
finding_codes! {
    // Masters
    NoLeader = "NO_LEADER", Unavailable,
        "Start a majority of the masters, free their disks if those are full, or recover them. Start \
         or forget the servers that a recovery waits for";
    StatusIncomplete = "STATUS_INCOMPLETE", Notice,
        "Start a majority of the masters";
    LeaderUnreachable = "LEADER_UNREACHABLE", AtRisk,
        "Check the network between the masters";
    MastersLost = "MASTERS_LOST", Unavailable,
        "Start the masters on their previous directories, or recover them with `dulse cluster \
         recover --from SERVERS`";
    MasterStray = "MASTER_STRAY", Unavailable,
        "Stop it, move aside the path that the message names, and start it with `--peers`";
    MasterRemoved = "MASTER_REMOVED", Unavailable,
        "Stop it. To add it again, move its master directory aside, start it, and see the status";
    MasterGone = "MASTER_GONE", AtRisk,
        "Start it. If its machine is lost, replace that";
    MastersMissing = "MASTERS_MISSING", AtRisk,
        "Meet the condition that the message names";
    MasterDiskFull = "MASTER_DISK_FULL", AtRisk,
        "Free space on its disk. It resumes by itself";
    MasterJoining = "MASTER_JOINING", AtRisk,
        "Wait. If it persists, check that master's network and log";
    MasterLagging = "MASTER_LAGGING", AtRisk,
        "Wait. If it persists, check that master's network and log";
    MasterBehind = "MASTER_BEHIND", AtRisk,
        "Wait. If it persists, check that master's network and log";
    CatalogTransferFailed = "CATALOG_TRANSFER_FAILED", AtRisk,
        "Wait. If it persists, check that master's network and log";
    CatalogDamaged = "CATALOG_DAMAGED", Unavailable,
        "Wait while it repairs itself from another master. If none is healthy, rebuild the \
         catalog";
    DefaultsDiffer = "DEFAULTS_DIFFER", Notice,
        "Give all masters the same `--peers`, `--default-replication` and `--trusted-clients`";
    CertificateExpiring = "CERTIFICATE_EXPIRING", Notice,
        "Renew it";
    CertificateExpired = "CERTIFICATE_EXPIRED", AtRisk,
        "Renew it";
    UpgradeNotFinalized = "UPGRADE_NOT_FINALIZED", Notice,
        "Once all servers run this version, run `dulse cluster finalize-upgrade`";
    // Volume servers
    NoVolumeServer = "NO_VOLUME_SERVER", Unavailable,
        "Start one, and check its `--master`";
    ServerGone = "SERVER_GONE", AtRisk,
        "Start it with its disks. If it is lost, run `dulse cluster forget HOST:PORT`";
    ServerUnreachable = "SERVER_UNREACHABLE", AtRisk,
        "Correct its `--ip` or `--advertise`, or open its ports to the masters";
    ServerCopy = "SERVER_COPY", AtRisk,
        "Stop it, and follow the message. If the original is lost, run `dulse cluster \
         accept-copy HOST:PORT`";
    ServerOtherCluster = "SERVER_OTHER_CLUSTER", AtRisk,
        "Correct its `--master`, or stop it";
    Full = "FULL", Unavailable,
        "Add a server, delete files, or raise `--max-volumes`";
    TooFewServers = "TOO_FEW_SERVERS", Unavailable,
        "Start or add servers, or lower the replication";
    VolumeCreationFailed = "VOLUME_CREATION_FAILED", Unavailable,
        "Read the volume servers' logs";
    CannotGrow = "CANNOT_GROW", Notice,
        "Start or add servers, delete files, or raise `--max-volumes`";
    LowSpace = "LOW_SPACE", AtRisk,
        "Add a server or delete files. If the reserve is used up, remove other programs' files";
    ReserveTooSmall = "RESERVE_TOO_SMALL", Notice,
        "Raise `--min-free-space` to twice `--volume-size-limit`";
    Draining = "DRAINING", Notice,
        "Wait";
    DrainBlocked = "DRAIN_BLOCKED", AtRisk,
        "Remove the cause that the message gives, or run `dulse cluster drain --cancel HOST:PORT`";
    DirectoryFailed = "DIRECTORY_FAILED", Unavailable,
        "Fix the disk and restart the server";
    DiskFailed = "DISK_FAILED", AtRisk,
        "Mount the disk again, or replace it";
    DiskStalled = "DISK_STALLED", AtRisk,
        "Wait. If it persists, reduce the load on the disk, or see the kernel log";
    SlowSyncs = "SLOW_SYNCS", AtRisk,
        "Reduce the load on the disk";
    FewInodes = "FEW_INODES", AtRisk,
        "Delete other programs' files on that file system";
    ClocksApart = "CLOCKS_APART", AtRisk,
        "Run NTP on both";
    OtherAccess = "OTHER_ACCESS", AtRisk,
        "Use the same settings on all servers";
    Contradiction = "CONTRADICTION", AtRisk,
        "If the masters are outdated, recover them. Otherwise move aside the files that were \
         copied by hand";
    // Volumes
    VolumeUnderReplicated = "VOLUME_UNDER_REPLICATED", AtRisk,
        "Wait for the repair, unless the message names a step";
    VolumeMoving = "VOLUME_MOVING", AtRisk,
        "Wait, unless the message names a step";
    ReplicasShareMachine = "REPLICAS_SHARE_MACHINE", AtRisk,
        "Wait while replicas are moved, or run the commands in the message";
    ReplicationPending = "REPLICATION_PENDING", AtRisk,
        "Wait while they are copied. If their replicas do not fit, add a server";
    ReplicationBelowDefault = "REPLICATION_BELOW_DEFAULT", Notice,
        "Unless that is intended, run `dulse collection replication NAME XYZ`";
    CodeNarrowed = "CODE_NARROWED", Notice,
        "Add servers or free space. `dulse volume encode ID` or `dulse volume decode ID` \
         accepts the present form";
    VolumeOldFormat = "VOLUME_OLD_FORMAT", Notice,
        "Upload its files again if they must be deletable";
    VolumeDegraded = "VOLUME_DEGRADED", AtRisk,
        "Start their servers, or wait for the rebuild. It needs a failure domain without a \
         shard of the volume";
    VolumeShardsLost = "VOLUME_SHARDS_LOST", Unavailable,
        "Start their servers, or restore the volume";
    ErasureCodingFailed = "ERASURE_CODING_FAILED", Notice,
        "Remove the cause that the message gives";
    ShardsUnknown = "SHARDS_UNKNOWN", Notice,
        "Recover it from a server with its stub, or export it";
    VolumeBehind = "VOLUME_BEHIND", AtRisk,
        "Wait a few seconds. If it persists, read its server's log";
    VolumeUnavailable = "VOLUME_UNAVAILABLE", Unavailable,
        "Start the masters and the server that had it, or restore it";
    VolumeMissing = "VOLUME_MISSING", Unavailable,
        "Put back its files and restart the server, restore it, or give it up with `dulse \
         volume delete ID`";
    VolumeCorrupt = "VOLUME_CORRUPT", AtRisk,
        "Run `dulse volume scrub`, which repairs files from other replicas. Restore or upload \
         again those that have no intact copy";
    VolumeDamaged = "VOLUME_DAMAGED", AtRisk,
        "Keep the server running while it is repaired. Without a replica or an open file, restore \
         it from a backup";
    VolumeFailed = "VOLUME_FAILED", AtRisk,
        "Fix the disk and restart the server";
    VolumeNotServed = "VOLUME_NOT_SERVED", Unavailable,
        "Put back its files and restart the server. If it has other replicas or a backup, move \
         its files aside";
    VolumeOtherKind = "VOLUME_OTHER_KIND", Unavailable,
        "Stop the server, move them aside, and put back the right files or restore the volume";
    VolumeDiverged = "VOLUME_DIVERGED", AtRisk,
        "Choose one with `dulse volume repair ID`";
    MirrorLate = "MIRROR_LATE", Notice,
        "See its log. Remove a retired one with `dulse backup retire NAME`";
    MirrorFailing = "MIRROR_FAILING", Notice,
        "See its log";
    // S3
    S3StatusStale = "S3_STATUS_STALE", Notice,
        "Start a gateway, or see its log";
    S3ReplicationLate = "S3_REPLICATION_LATE", Notice,
        "See the last error in `dulse s3 target list`";
    S3ReplicationPaused = "S3_REPLICATION_PAUSED", Notice,
        "Run `dulse s3 target resume NAME`";
    S3ReplicationUnused = "S3_REPLICATION_UNUSED", Notice,
        "Enable a rule, or remove the target";
    S3ReplicationDropped = "S3_REPLICATION_DROPPED", Notice,
        "See the keys in `dulse s3 replication check BUCKET`, then run `dulse s3 target resume \
         NAME`";
    S3ReplicationUnverified = "S3_REPLICATION_UNVERIFIED", Notice,
        "Let the target's access key read the destination, then run `dulse s3 target resume NAME`";
    S3EventsLate = "S3_EVENTS_LATE", Notice,
        "See the last error in `dulse s3 target list`";
    S3EventsBacklog = "S3_EVENTS_BACKLOG", Notice,
        "See the last error in `dulse s3 target list`";
    S3EventsRefusing = "S3_EVENTS_REFUSING", AtRisk,
        "See the last error in `dulse s3 target list`, and repair the target";
    S3EventsPaused = "S3_EVENTS_PAUSED", Notice,
        "Run `dulse s3 target resume NAME`";
    S3EventsDropped = "S3_EVENTS_DROPPED", Notice,
        "Let its consumer list the buckets, then run `dulse s3 target resume NAME`";
    S3GcBacklog = "S3_GC_BACKLOG", AtRisk,
        "Fix the volumes that other findings name";
    S3CatalogOutdated = "S3_CATALOG_OUTDATED", AtRisk,
        "Rebuild it with `dulse s3 rebuild --replace`";
    S3CatalogUnavailable = "S3_CATALOG_UNAVAILABLE", AtRisk,
        "See the gateway's log for the cause";
    S3CatalogRefused = "S3_CATALOG_REFUSED", AtRisk,
        "Correct its `--catalog-url`. If the database has diverged, take it back";
    S3CatalogMigrating = "S3_CATALOG_MIGRATING", AtRisk,
        "Wait, run it again, or abort it";
    S3ClockUnconfirmed = "S3_CLOCK_UNCONFIRMED", AtRisk,
        "Correct the clock, or confirm it";
    S3DataLost = "S3_DATA_LOST", AtRisk,
        "Restore the volume, or upload again or delete the objects that `dulse s3 check` names";
    S3KeyFileInvalid = "S3_KEY_FILE_INVALID", AtRisk,
        "Restore the file before that gateway restarts";
    S3MasterKeyMissing = "S3_MASTER_KEY_MISSING", AtRisk,
        "Copy the complete key file to the gateways that `dulse s3 master-key list` names, or \
         replace a lost key";
    S3RestoreUnfinished = "S3_RESTORE_UNFINISHED", AtRisk,
        "Wait, or run it again";
    S3StatusInvalid = "S3_STATUS_INVALID", AtRisk,
        "Run the same version everywhere";
    // Replicas that are not in service
    VolumeStale = "VOLUME_STALE", Unavailable,
        "Start the server with the current replica, or put back the newer files. If they are lost, \
         run `dulse cluster accept-copy HOST:PORT`";
    ReplicaUnassigned = "REPLICA_UNASSIGNED", Unavailable,
        "Put it in service or discard it, with the commands in the message";
    ReplicaSetAside = "REPLICA_SET_ASIDE", AtRisk,
        "Export the files that you need, then continue with it or discard it, with the commands in \
         the message";
    // Placement
    ServerUnused = "SERVER_UNUSED", Notice,
        "Correct its `--rack` or `--data-center`, add servers beside it, or change the replication";
    ReplicasMisplaced = "REPLICAS_MISPLACED", AtRisk,
        "Wait while replicas are moved, correct the servers' `--rack` or `--data-center`, or run \
         the commands in the message";
    // Backups
    S3GcPaused = "S3_GC_PAUSED", Notice,
        "Wait for the backup or download to end, or stop it";
    // Startup
    Starting = "STARTING", Unavailable,
        "Wait";
    // Worn disks
    DiskWorn = "DISK_WORN", Notice,
        "Replace the disk, after `dulse cluster drain HOST:PORT`";
    // Capacity
    ExpiryWaits = "EXPIRY_WAITS", Notice,
        "Wait";
    SizeUnknown = "SIZE_UNKNOWN", Unavailable,
        "Move the data directory to a file system that reports its size";
    // Crash loops
    ServerFlapping = "SERVER_FLAPPING", Notice,
        "Remove the cause that its log gives, or stop it";
    MirrorExpiring = "MIRROR_EXPIRING", Notice,
        "Run the backup with all three `--keep` flags";
    S3LogDropping = "S3_LOG_DROPPING", Notice,
        "Free space on its file system, or move the log to another";
    // Former replicas
    VolumeVerifying = "VOLUME_VERIFYING", AtRisk,
        "Wait, unless the message names a step";
    // Access
    UntrustedClients = "UNTRUSTED_CLIENTS", Notice,
        "If one is your application, add its address to `--trusted-clients`, or give it the admin \
         token";
    LocalUsersTrusted = "LOCAL_USERS_TRUSTED", Notice,
        "On Linux, allow the server `AF_NETLINK`. Otherwise use `--cluster-secret-file` and \
         `--trusted-clients none` on a shared machine";
    // Undelete
    UndeleteGap = "UNDELETE_GAP", Notice,
        "Keep more disk space free, unless an erase or a drain was the cause";
    // Access
    WrongCookies = "WRONG_COOKIES", Notice,
        "Limit the rate of requests in your proxy, or use a read key";
    // S3 addressing
    S3HostDoubtful = "S3_HOST_DOUBTFUL", Notice,
        "Add the endpoint's host name to `--s3-domain`";
    // File systems
    QuotaReached = "QUOTA_REACHED", AtRisk,
        "Raise the file system's quota. Deletes and vacuums need space too";
    SpaceRetained = "SPACE_RETAINED", Notice,
        "Remove the file system's snapshots. Deleting files frees nothing while a snapshot has them";
}
