//! The role from which a master assesses the cluster.

use std::collections::HashSet;

use dulse_shared::wire::Member;

/// The role of the master that assesses the cluster, which determines what it can know.
pub(crate) enum AssessorRole<'a> {
    /// This master is the leader. `failing` lists the servers that recently failed to create a
    /// volume.
    Leader {
        failing: &'a HashSet<Member>,
    },
    /// This master is a follower, and got no assessment from the leader. `reachable` says which
    /// masters responded.
    Follower {
        reachable: &'a [(String, bool)],
    },
    Leaderless {
        why: &'a str,
        reachable: &'a [(String, bool)],
    },
}
