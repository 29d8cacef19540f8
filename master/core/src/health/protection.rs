//! The facts about redundancy and backups that an assessment carries for the safety summary.

use serde::{Deserialize, Serialize};

use super::{
    backups::{self, LastBackup, UnreliableBackups},
    uploads,
};
use crate::{cluster::Cluster, coding::may_hold_data};

/// The facts about redundancy and backups that the safety summary needs, besides the findings and
/// the failure tolerance.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct ProtectionFacts {
    /// Whether any volume is unreplicated and not erasure-coded.
    pub(super) has_single_copies: bool,
    pub(super) uploads_outlast_any_machine: bool,
    /// The newest backup that is undamaged and on a different file system from the data.
    pub(super) last_backup: LastBackup,
    #[serde(default)]
    pub(super) unsound_backups: UnreliableBackups,
}

impl ProtectionFacts {
    /// Collects the cluster's redundancy and backup facts. Do not call it inside [`Cluster::read`].
    pub(super) fn of(cluster: &Cluster) -> Self {
        let has_single_copies = cluster.read(|state, topology| {
            state.configs().any(|it| it.log_copies() == 1 && may_hold_data(state, topology, it))
        });
        let (last_backup, unsound_backups) = backups::last(cluster);
        Self {
            has_single_copies,
            uploads_outlast_any_machine: uploads::outlast_any_machine(cluster),
            last_backup,
            unsound_backups,
        }
    }
}
