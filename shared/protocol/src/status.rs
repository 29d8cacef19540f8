//! The answers that the cluster page and `dulse status` both show, and what a backup tells the masters.
//!
//! Masters word the answers, so that the page and the command cannot disagree.

use dulse_shared::wire::MasterReport;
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
    /// The last complete backup or mirror round.
    pub backup: Statement,
    /// The time since that began.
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

/// A complete backup has been published.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct BackupReport {
    /// A duration instead of a time, so that the two machines' clocks need not agree.
    pub round_ms: u64,
}

impl BackupReport {
    /// `POST` on the leader's cluster port.
    pub const ROUTE: &str = "/admin/backup-report";
}

/// Whether a master is unreachable, by the leader's report of it.
pub fn is_silent(master: &MasterReport) -> bool {
    !master.is_this_one && master.heard_ms.is_none_or(|ms| ms > MASTER_SILENCE_MS)
}
