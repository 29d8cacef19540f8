//! The status summaries that the cluster page and `dulse status` both show, and the reports that
//! backups and commands send to the masters.
//!
//! Masters write the text of the summaries, so that the page and the command cannot disagree.

use serde::{Deserialize, Serialize};

use crate::wire::{
    FindingCode, MasterReport,
    mirror::{MirrorEvent, MirrorStatus},
};

/// How long a master may fail to respond to the leader before it is reported as unreachable. This
/// is the longest of the three limits, because a short delay must not alarm an operator.
const MASTER_SILENCE_MS: u64 = 3_000;
/// The silence from which a gateway stops waiting for a master. It is shorter, because a client's
/// request waits meanwhile. Volume servers have the same limit.
pub const GATEWAY_MASTER_SILENCE_MS: u64 = MASTER_SILENCE_MS * 2 / 3;
/// The longest silence of a voter that is relied on while another master moves. It is the shortest,
/// because relying on a dead voter loses the quorum, while doubting a live one only delays the move.
pub const QUORUM_MASTER_SILENCE_MS: u64 = MASTER_SILENCE_MS / 2;

/// The notices that need an operator although the cluster is healthy: a second copy of the data
/// falls behind, clients will soon be refused, or a server keeps failing.
const URGENT_NOTICES: [FindingCode; 12] = [
    FindingCode::CertificateExpiring,
    FindingCode::MirrorExpiring,
    FindingCode::MirrorFailing,
    FindingCode::MirrorLate,
    FindingCode::S3EventsBacklog,
    FindingCode::S3EventsDropped,
    FindingCode::S3EventsLate,
    FindingCode::S3LogDropping,
    FindingCode::S3ReplicationDropped,
    FindingCode::S3ReplicationLate,
    FindingCode::S3ReplicationPaused,
    FindingCode::ServerFlapping,
];

/// The properties of a finding that decide how it is shown, and whether monitors report it.
#[derive(Clone, Copy, Debug)]
pub struct FindingSummary<'a> {
    pub code: &'a str,
    pub is_notice: bool,
    pub in_progress: bool,
}

impl FindingSummary<'_> {
    /// Whether somebody must act. `dulse status --check` and the alert rules both rest on this.
    pub fn needs_operator(&self) -> bool {
        let is_urgent = || URGENT_NOTICES.iter().any(|code| code.as_str() == self.code);
        !self.in_progress && (!self.is_notice || is_urgent())
    }
}

/// The cluster's health as pages and commands show it. Unlike the verdict, by which scripts stop
/// servers, it tells planned work and a start from a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HealthState {
    Healthy,
    /// All data is readable, and every finding ends without an operator.
    InProgress,
    /// A master has not had time to learn the cluster's health.
    Starting,
    AtRisk,
    Unavailable,
}

impl HealthState {
    /// The state of a cluster with `findings`, whose verdict is "unavailable" if `is_unavailable`.
    pub fn of<'a>(
        is_unavailable: bool,
        findings: impl Iterator<Item = FindingSummary<'a>>,
    ) -> Self {
        let findings: Vec<_> = findings.filter(|finding| !finding.is_notice).collect();
        let are_all_in_progress = findings.iter().all(|finding| finding.in_progress);
        let is_starting = findings.iter().any(|it| it.code == FindingCode::Starting.as_str());
        if is_starting && are_all_in_progress {
            Self::Starting
        } else if is_unavailable {
            Self::Unavailable
        } else if findings.is_empty() {
            Self::Healthy
        } else if are_all_in_progress {
            Self::InProgress
        } else {
            Self::AtRisk
        }
    }

    pub const fn words(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::InProgress => "work in progress",
            Self::Starting => "starting",
            Self::AtRisk => "at risk",
            Self::Unavailable => "unavailable",
        }
    }

    pub const fn level(self) -> AttentionLevel {
        match self {
            Self::Healthy => AttentionLevel::Good,
            Self::InProgress | Self::Starting => AttentionLevel::Info,
            Self::AtRisk => AttentionLevel::Warning,
            Self::Unavailable => AttentionLevel::Critical,
        }
    }
}

/// A summary of whether the data is safe: the `safety` field of `/cluster/health`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Safety {
    /// The summary in a few words. It is the health verdict, unless the verdict alone would
    /// mislead.
    pub headline: StatusLine,
    /// Advice for the operator, if some data has only one replica and no backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_step: Option<String>,
    /// Which failures would lose data.
    pub data: StatusLine,
    /// Which requests fail now, or which failures would stop them.
    pub service: StatusLine,
    /// The last complete backup or mirror round, and the destinations that need attention.
    pub backup: StatusLine,
    /// The time since the last complete backup or mirror round began. A backup that is known to be
    /// damaged does not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_age_secs: Option<u64>,
}

/// A line of status text for operators, with its severity.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StatusLine {
    /// The text to show. Its wording may change between releases.
    pub text: String,
    /// How much attention the statement needs.
    pub level: AttentionLevel,
}

impl StatusLine {
    pub fn new(level: AttentionLevel, text: impl Into<String>) -> Self {
        Self { text: text.into(), level }
    }
}

/// How much attention a [`StatusLine`] needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AttentionLevel {
    /// All is well.
    Good,
    /// Worth knowing, but not a problem.
    Info,
    /// Something is failing now.
    Critical,
    /// Something is at risk or unknown. Unknown levels from later versions also deserialize to this
    /// one.
    #[serde(other)]
    Warning,
}

/// How much is stored and how much more fits: the `space` field of `/cluster/health`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Space {
    /// How much new data fits at the default replication.
    pub left_bytes: u64,
    /// A line for operators that states the stored data, the remaining capacity and the forecast.
    pub summary: String,
}

/// The report of an unnamed backup run to the masters: it has published a complete backup, or has
/// found the backup damaged.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BackupReport {
    /// How long the run took. This is a duration instead of a timestamp, so that the two machines'
    /// clocks need not agree.
    pub round_ms: u64,
    /// The file system that holds the backup.
    #[serde(default)]
    pub file_system: Option<FileSystem>,
    /// Whether the run found the backup damaged.
    #[serde(default)]
    pub is_damaged: bool,
    /// The warning that changed `--keep` flags will expire generations. Only in the report of a
    /// complete run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiring: Option<String>,
    /// A checksum of the backup directory's path, which tells the unnamed backups apart.
    #[serde(default)]
    pub directory: u32,
}

/// Which command writes a backup destination.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DestinationKind {
    /// A named backup, written by `dulse backup create --name`.
    Backup,
    /// A mirror, written by `dulse backup mirror`. Unknown kinds from later versions also
    /// deserialize to this one.
    #[default]
    #[serde(other)]
    Mirror,
}

impl DestinationKind {
    /// The noun that messages use for this kind of destination.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Mirror => "mirror",
        }
    }
}

/// The report of a mirror or a named backup to the masters: `POST /admin/mirror` on the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DestinationReport {
    pub name: String,
    pub event: MirrorEvent,
    /// Whether a mirror or a named backup sends this report.
    #[serde(default)]
    pub kind: DestinationKind,
    /// The file system on which a complete round has put the backup.
    #[serde(default)]
    pub file_system: Option<FileSystem>,
    /// Whether the reported failure is damage to data that earlier rounds have published.
    #[serde(default)]
    pub is_damaged: bool,
    /// The warning that changed `--keep` flags will expire generations. Only in the report of a
    /// complete run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiring: Option<String>,
}

impl DestinationReport {
    const MAX_NAME_BYTES: usize = 200;

    pub fn new(name: String, kind: DestinationKind, event: MirrorEvent) -> Self {
        Self { name, event, kind, file_system: None, is_damaged: false, expiring: None }
    }

    /// Whether a destination's name may contain `character`. The set is narrow, because names appear
    /// unescaped in metric labels and in suggested commands.
    pub fn is_name_character(character: char) -> bool {
        character.is_ascii_alphanumeric() || "._-:/".contains(character)
    }

    pub fn parse_name(name: &str) -> Result<String, String> {
        let max = Self::MAX_NAME_BYTES;
        if (1..=max).contains(&name.len()) && name.chars().all(Self::is_name_character) {
            return Ok(name.to_owned());
        }
        Err(format!("--name must have 1 to {max} letters, digits or characters of ._-:/"))
    }
}

/// The status of a mirror or a named backup: an element of `mirrors` in `/cluster/health`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DestinationStatus {
    #[serde(flatten)]
    pub status: MirrorStatus,
    /// The command that last wrote to the destination.
    #[serde(default)]
    pub kind: DestinationKind,
    /// Whether the last complete round wrote to a file system that also holds a volume server's
    /// data.
    #[serde(default)]
    pub shares_file_system: bool,
}

impl DestinationStatus {
    /// The destination's state as the status tables show it.
    pub fn state_text(&self) -> String {
        let remark = if self.shares_file_system { ", on the data's file system" } else { "" };
        format!("{}{remark}", self.status.state)
    }
}

/// Identifies a file system to all processes of a machine, whatever their user or container.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FileSystem {
    /// The boot id of the running kernel.
    pub boot_id: String,
    /// The file system's device numbers in the running kernel: one, or one for each subvolume.
    pub devices: Vec<u64>,
}

/// A file system that a backup shares with a volume server's data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SharedFileSystem {
    /// The `host:port` of the volume server with the largest reserve on the file system.
    pub server: String,
    /// The volume server's reserve: the free space below which it gets no new files.
    pub reserve_bytes: u64,
}

/// Whether a master is unreachable, according to the leader's report about it.
pub fn is_silent(master: &MasterReport) -> bool {
    !master.is_this_one && master.heard_ms.is_none_or(|ms| ms > MASTER_SILENCE_MS)
}

/// A command's report of what it has changed in S3. Commands cannot call gateways, so the leader
/// passes the access log line on to one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandReport {
    /// The line for the S3 access log: JSON, without a line break.
    pub line: String,
    /// The message for the leader's own log; `None` if only objects have changed.
    pub summary: Option<String>,
    /// The text for the cluster's events, which are public; `None` unless the command is
    /// destructive.
    pub event: Option<String>,
}

/// Whether the access log line of a [`CommandReport`] has reached a gateway.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LineDelivery {
    /// A gateway has accepted the line for its access log.
    Logged,
    /// Some gateway had an access log recently, but none has accepted the line yet.
    Pending,
    NoAccessLog,
}

/// Returns the text of the cluster event that records a destructive command.
pub fn command_event(command: &str, is_outcome_known: bool) -> String {
    if is_outcome_known {
        format!("an operator's command was carried out: {command}")
    } else {
        format!("an operator's command has an unknown outcome: {command}")
    }
}
