//! Derives from a volume's configuration a replica's role, and whether it may serve reads.

use dulse_shared::wire::{Member, VolumeConfig, VolumeState};

/// A member's role in its epoch.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Role {
    /// The first member of a writable epoch, which orders the writes.
    Primary,
    /// A replica that appends the records that the first member sends.
    Follower,
    /// A replica that is catching up in a repair epoch. It becomes a follower once its log is
    /// truncated where it diverges from the first member's.
    Joiner,
    /// A replica that does not change its log in this epoch.
    Idle,
}

/// Under which condition this member may serve reads.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum ReadAccess {
    Nobody,
    WithLease,
    /// The member may serve reads without a lease, because there never was another replica. (An old
    /// directory that is restored after its volume was moved also believes this, until a master
    /// corrects it.)
    Always,
}

/// Whether the members' entire logs count as committed when this epoch begins.
pub(super) fn begins_committed(config: &VolumeConfig) -> bool {
    let is_repairing = matches!(config.state, VolumeState::Repairing { .. });
    !is_repairing && config.last_writable.as_ref().is_none_or(|last| last.epoch == config.epoch)
}

pub(super) fn role(me: Member, config: &VolumeConfig) -> Role {
    let is_first = config.members.first() == Some(&me);
    let is_member = config.members.contains(&me);
    match config.state {
        VolumeState::Writable if is_first => Role::Primary,
        VolumeState::Writable if is_member => Role::Follower,
        VolumeState::Repairing { target } if !is_first && (is_member || target == me.server) => {
            Role::Joiner
        }
        _ => Role::Idle,
    }
}

/// Decides whether `me` may serve reads under `config`. Only a run that was a member of the last
/// writable epoch may, because any other may have an outdated replica.
pub(super) fn access(me: Member, config: &VolumeConfig) -> ReadAccess {
    let last = config.last_writable.as_ref();
    let is_alone = matches!(config.members.as_slice(), [only] if only.server == me.server);
    let was_ever_alone = config.placement.copies() == 1 || last.is_none();
    let was_there = last.is_none_or(|last| last.members.contains(&me));
    if is_alone && was_ever_alone && begins_committed(config) {
        ReadAccess::Always
    } else if was_there && config.members.contains(&me) {
        ReadAccess::WithLease
    } else {
        ReadAccess::Nobody
    }
}
