//! The answers that the cluster page and `dulse status` both show, and what backups and commands tell the masters.
//!
//! Masters word the answers, so that the page and the command cannot disagree.

use dulse_shared::wire::{
    MasterReport,
    mirror::{MirrorReport, MirrorStatus},
};
use serde::{Deserialize, Serialize};

/// A master that has not responded to the leader for this long is unreachable.
const MASTER_SILENCE_MS: u64 = 3_000;

/// Whether the data is safe: `safety` in `/cluster/health`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Safety {
    /// A few words. They are the verdict, unless that alone would mislead.
    pub headline: Statement,
    /// What to do about data that has one copy and no backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_step: Option<String>,
    /// Which failures would lose data.
    pub data: Statement,
    /// Which requests fail now, or which failures would stop them.
    pub service: Statement,
    /// The last complete backup or mirror round, and the destinations that need attention.
    pub backup: Statement,
    /// The time since that backup or round began. One that is known to be damaged does not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_age_secs: Option<u64>,
}

/// Text for operators.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Statement {
    /// Its wording may change.
    pub text: String,
    /// How much attention it needs.
    pub level: Level,
}

impl Statement {
    /// A statement with this level.
    pub fn new(level: Level, text: impl Into<String>) -> Self {
        Self { text: text.into(), level }
    }
}

/// How much attention a [`Statement`] needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// All is well.
    Good,
    /// It is worth knowing.
    Info,
    /// Something fails now.
    Critical,
    /// Something is at risk or unknown. So is a level of a later version.
    #[serde(other)]
    Warning,
}

/// How much is stored and how much more fits: `space` in `/cluster/health`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Space {
    /// New data that fits at the default replication.
    pub left_bytes: u64,
    /// That figure, the stored data and the forecast, for operators.
    pub summary: String,
}

/// What a run without a name tells the masters: that it has published a complete backup, or found it damaged.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BackupReport {
    /// A duration instead of a time, so that the two machines' clocks need not agree.
    pub round_ms: u64,
    /// Where the backup is.
    #[serde(default)]
    pub file_system: Option<FileSystem>,
    /// Only from feature level 6 on: an older leader would record a complete backup.
    #[serde(default)]
    pub is_damaged: bool,
}

impl BackupReport {
    /// `POST` on the leader's cluster port.
    pub const ROUTE: &str = "/admin/backup-report";
}

/// The command that writes a destination.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DestinationKind {
    /// `dulse cluster backup --name`.
    Backup,
    /// `dulse cluster mirror`, or a kind of a later version.
    #[default]
    #[serde(other)]
    Mirror,
}

impl DestinationKind {
    /// What messages call such a destination.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Mirror => "mirror",
        }
    }
}

/// `POST /admin/mirror` on the leader: what a mirror or a named backup tells the masters. Below feature level 6,
/// only `report` counts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DestinationReport {
    /// The released message.
    #[serde(flatten)]
    pub report: MirrorReport,
    /// The command that reports.
    #[serde(default)]
    pub kind: DestinationKind,
    /// Where a complete round has put the backup.
    #[serde(default)]
    pub file_system: Option<FileSystem>,
    /// Whether a failure is damage to what earlier rounds have published.
    #[serde(default)]
    pub is_damaged: bool,
}

/// A mirror or a named backup: an element of `mirrors` in `/cluster/health`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DestinationStatus {
    /// The released fields.
    #[serde(flatten)]
    pub status: MirrorStatus,
    /// The command that last wrote it.
    #[serde(default)]
    pub kind: DestinationKind,
    /// Whether its last complete round was on a file system with a volume server's data.
    #[serde(default)]
    pub shares_file_system: bool,
}

impl DestinationStatus {
    /// The state as the tables show it.
    pub fn state_text(&self) -> String {
        let remark = if self.shares_file_system { ", on the data's file system" } else { "" };
        format!("{}{remark}", self.status.state)
    }
}

/// Identifies a file system to all processes of a machine, whatever their user or container.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FileSystem {
    /// The running kernel.
    pub boot_id: String,
    /// Its device numbers in that kernel: one, or one for each subvolume.
    pub devices: Vec<u64>,
}

impl FileSystem {
    /// `POST` on the leader's cluster port. Returns a [`SharedFileSystem`], or null if no server has data on it.
    pub const ROUTE: &str = "/admin/backup-file-system";
}

/// A file system that holds a volume server's data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SharedFileSystem {
    /// `host:port` of the server with the largest reserve there.
    pub server: String,
    /// The free space below which that server gets no new files.
    pub reserve_bytes: u64,
}

/// Whether a master is unreachable, by the leader's report of it.
pub fn is_silent(master: &MasterReport) -> bool {
    !master.is_this_one && master.heard_ms.is_none_or(|ms| ms > MASTER_SILENCE_MS)
}

/// What a command has changed in S3. The leader passes its line to a gateway, which no command can call.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandReport {
    /// For the access log: JSON, without a line break.
    pub line: String,
    /// For the leader's own log. None if only objects have changed.
    pub summary: Option<String>,
    /// For the cluster's events, which are public. None unless the command is destructive.
    pub event: Option<String>,
}

impl CommandReport {
    /// `POST` on a master's cluster port, which returns a [`LineDelivery`].
    pub const ROUTE: &str = "/admin/command-report";
}

/// What has become of the line in a [`CommandReport`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LineDelivery {
    /// A gateway has taken it.
    Logged,
    /// A gateway had an access log recently, but none has taken the line yet.
    Pending,
    NoAccessLog,
}

/// The text of a destructive command's event.
pub fn command_event(command: &str, is_outcome_known: bool) -> String {
    if is_outcome_known {
        format!("an operator's command was carried out: {command}")
    } else {
        format!("an operator's command has an unknown outcome: {command}")
    }
}
