//! Keeps a volume writable while one of its replicas moves, or while its replication is raised.
//!
//! The new replica's target first fetches a *staged copy* of the committed log, while the epoch stays
//! open. That copy is no replica, so [`super::replication`] knows nothing of it. It merely learns of
//! the target once the copy is ready, and its repair epoch then has little left to copy. Safety thus
//! never depends on a staged copy: the target installs it as a lagging replica, which catches up
//! like any other. `tests/model` checks this.

use dulse_shared::wire::VolumeState;

use super::replication::VolumeView;
use crate::placement::ReplicaTarget;

/// The target with which to plan the volume's next epoch, instead of `view.room`. `is_ready` says
/// whether that server has reported a staged copy that lacks only the latest writes.
pub fn target_for_epoch(view: &VolumeView<'_>, is_ready: bool) -> ReplicaTarget {
    match view.room {
        ReplicaTarget::On(_) if view.config.state == VolumeState::Writable && !is_ready => {
            ReplicaTarget::Busy
        }
        // Without a target, the volume opens with the members that it has.
        _ if reopens_first(view) => ReplicaTarget::Nowhere,
        target => target,
    }
}

/// Whether a sealed volume lacks only the replacement for a leaving member, as after the death of a
/// move's target. It then opens, and takes writes during the next copy.
fn reopens_first(view: &VolumeView<'_>) -> bool {
    let config = view.config;
    let is_leaving = |server| view.copies.get(&server).is_some_and(|replica| replica.is_leaving);
    let tip = |server| {
        let report = view.copies.get(&server)?.report?;
        report.tip.filter(|_| report.epoch == config.epoch)
    };
    let first_tip = config.members.first().and_then(|first| tip(first.server));
    // A former member must catch up first, or the volume would open without it.
    let can_be_member = |server| {
        let can_rejoin = !is_leaving(server) && first_tip.is_some() && tip(server) == first_tip;
        view.copies.get(&server).is_some_and(|replica| replica.is_present)
            && (config.has_member(server) || can_rejoin)
    };
    let last_members = config.last_writable.as_ref().map_or(0, |last| last.members.len());
    config.state != VolumeState::Writable
        && config.members.iter().any(|member| is_leaving(member.server))
        && config.members.len().max(last_members) >= config.log_copies()
        && config.holders().all(|holder| can_be_member(holder.server))
}
