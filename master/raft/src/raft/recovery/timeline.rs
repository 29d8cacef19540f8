//! Separates masters that a recovery has put on different timelines: a master on a lower timeline
//! is ignored, and stops.

use dulse_shared::{id::ClusterId, wire::Timeline};

use crate::{
    finding::move_aside,
    raft::{
        members::{
            founding::Responses,
            hello::{Introduction, MasterState},
        },
        node::Raft,
    },
};

impl Raft {
    /// Stops this master if a server of its cluster, named by `witness`, is on a higher timeline.
    /// Returns the reason if it stops.
    pub fn check_timeline(&self, witness: &str, theirs: Timeline) -> Option<String> {
        (theirs > self.applied.desired().timeline).then(|| {
            let reason = format!(
                "{} is outdated: {witness} shows that the cluster was recovered without this master. {}",
                self.path.display(),
                self.how_to_rejoin()
            );
            self.sole_voter.stop(reason.clone());
            reason
        })
    }

    /// The remedy for a master that has stopped because its state is outdated.
    pub(super) fn how_to_rejoin(&self) -> String {
        format!(
            "Run `{}`, and start it with --peers listing all masters: it then rejoins them",
            move_aside(self.path.parent().unwrap_or(&self.path))
        )
    }
}

pub(super) fn cluster_of(master: &Introduction) -> Option<ClusterId> {
    match master.state {
        MasterState::Member { cluster, .. } => cluster,
        MasterState::New => None,
    }
}

/// Whether a recovery has superseded master `one`: `other` belongs to the same cluster, on a higher
/// timeline.
pub(in crate::raft) fn is_superseded(one: &Introduction, other: &Introduction) -> bool {
    one.timeline < other.timeline && cluster_of(one).is_some_and(|it| cluster_of(other) == Some(it))
}

pub(in crate::raft) fn check_introduction(raft: &Raft, me: &Introduction, other: &Introduction) {
    if is_superseded(me, other) {
        raft.check_timeline(&format!("master {}", other.address.address), other.timeline);
    }
}

/// Treats superseded masters as unreachable, so that nobody joins them or yields to them.
pub(in crate::raft) fn ignore_superseded(me: &Introduction, responses: &mut Responses) {
    let all: Vec<Introduction> = responses.values().flatten().chain([me]).cloned().collect();
    for response in responses.values_mut() {
        response.take_if(|introduction| all.iter().any(|other| is_superseded(introduction, other)));
    }
}
