//! Sends a new commit index with the next entries, if they follow soon.
//!
//! openraft announces each commit by an append without entries, which doubles the requests of a busy log. No read
//! waits for a follower's commit index, because the leader serves them all.

use std::time::Duration;

use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use openraft::raft::AppendEntriesRequest;
use tokio::time::timeout;

use crate::raft::type_config::TypeConfig;

/// The longest that a new commit index is held back, and so how much later than the leader a
/// follower may apply the last entry.
const MAX_DELAY: Duration = Duration::from_millis(10);

type Requests = BoxStream<'static, AppendEntriesRequest<TypeConfig>>;

/// Drops each append request without entries if another request follows within [`MAX_DELAY`]. The
/// later request begins at the same position, and its commit index is no older. A heartbeat is the
/// only request of its stream, so it is not delayed.
pub(super) fn defer_commit_index(requests: Requests) -> Requests {
    let next = stream::unfold(requests.fuse(), async |mut requests| {
        let mut request = requests.next().await?;
        if request.entries.is_empty()
            && let Ok(Some(following)) = timeout(MAX_DELAY, requests.next()).await
        {
            request = following;
        }
        Some((request, requests))
    });
    next.boxed()
}

#[cfg(test)]
mod tests {
    use openraft::{entry::RaftEntry, vote::RaftLeaderId};

    use super::*;
    use crate::raft::type_config::{Entry, LeaderId, LogId, NodeId, Vote};

    /// The commit indexes that are sent of these requests, each with whether it has an entry.
    async fn sent(requests: &[(u64, bool)], count: usize) -> Vec<u64> {
        let node = NodeId::random();
        let log_id = |index| LogId::new(LeaderId::new(1, node).to_committed(), index);
        let request = |&(commit, has_entry): &(u64, bool)| AppendEntriesRequest {
            vote: Vote::new_committed(1, node),
            prev_log_id: None,
            entries: has_entry.then(|| Entry::new_blank(log_id(0))).into_iter().collect(),
            leader_commit: Some(log_id(commit)),
        };
        let requests: Vec<_> = requests.iter().map(request).collect();
        let sent = defer_commit_index(stream::iter(requests).chain(stream::pending()).boxed());
        sent.take(count).map(|request| request.leader_commit.unwrap().index).collect().await
    }

    #[tokio::test]
    async fn a_commit_index_goes_with_the_next_entries_or_else_alone() {
        let requests = [(1, true), (2, false), (3, true), (4, true), (5, false)];
        assert_eq!(sent(&requests, 4).await, [1, 3, 4, 5]);
    }
}
