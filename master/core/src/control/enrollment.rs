//! Maintains the roster, in which the leader records each server's address and latest token. The
//! token distinguishes two directories with the same server id, so that a copy at another address
//! cannot displace the one in service.
//!
//! The token does not show whether a directory is current. Marks decide that for each replica.

mod update;

use dulse_master_raft::cluster_state::roster::{RosterEntry, TokenClaim};
use dulse_shared::{
    clock::BootTime,
    id::ServerId,
    net::heartbeat::{HeartbeatError, Refusal, ServerFacts},
    wire::{Code, Heartbeat, Problem, RunToken},
};

pub use self::update::Enrollment;
use crate::{
    cluster::Cluster,
    topology::{DirectoryFacts, HeartbeatReceipt, RefusedCopy, Rejection, Topology},
};

/// Records a heartbeat in the topology, and returns any roster update that it needs. Refuses a
/// heartbeat from a copy of a server's data directory.
pub(super) fn admit(
    cluster: &Cluster,
    topology: &mut Topology,
    heartbeat: Heartbeat,
    facts: &ServerFacts,
    now: BootTime,
) -> Result<(HeartbeatReceipt, Option<Enrollment>), HeartbeatError> {
    let claim = &TokenClaim { generation: facts.generation, tokens: facts.tokens.clone() };
    let needs_token = facts.predates_marks || !facts.outdated_volumes.is_empty();
    let facts = DirectoryFacts {
        is_beside_master: facts.is_beside_master,
        outdated_volumes: facts.outdated_volumes.clone(),
        redundant_volumes: facts.redundant_volumes.iter().copied().collect(),
        set_aside: facts.set_aside.iter().map(|replica| replica.volume).collect(),
    };
    // The entry that the status shows if the sender is refused.
    let copy = RefusedCopy::of(&heartbeat, claim, facts, now);
    let server = copy.server;
    let known = cluster.log.desired().roster.servers.get(&server).cloned();
    let refusal = refusal(known.as_deref(), &copy, needs_token);
    // List a refused copy only from a full report, because the remedy depends on its volumes. A
    // full report follows the refusal.
    let is_described = heartbeat.since == 0;
    if let Some(message) = refusal {
        let is_ahead = known.as_ref().is_some_and(|known| known.generation < claim.generation);
        if is_ahead && !cluster.log.leads() {
            let message =
                "this master has not learned of the server's new address from the leader yet";
            return Err(Problem::new(Code::NotReady, message).into());
        }
        if is_described {
            topology.copies.note(copy);
        }
        return Err(Refusal::MustNotServe(message).into());
    }
    let entry = copy.entry.clone();
    let is_new_run = known.as_ref().is_none_or(|known| known.run != entry.run);
    // If the claim lacks the roster's token, a later heartbeat of the same run has overtaken this
    // one.
    let has_news = known.as_ref().is_some_and(|known| {
        known.is_met_by(claim)
            && RosterEntry { generation: known.generation, ..entry.clone() } != **known
    });
    let is_due = is_new_run || has_news;
    let received = topology.receive(heartbeat, now).map_err(|rejection| match rejection {
        Rejection::Twin { .. } => {
            if is_described {
                topology.copies.note(copy.clone());
            }
            HeartbeatError::from(Refusal::MustNotServe(rejection.to_string()))
        }
        Rejection::TooMany => Problem::new(Code::Overloaded, rejection.to_string()).into(),
    })?;
    let replaces = known.map(|known| known.generation);
    Ok((received, is_due.then_some(Enrollment { server, entry, replaces, is_new_run })))
}

/// Why a data directory is not the one in service for its server id, if it is not. It must have the
/// roster's token. Unless it `needs_token`, the roster's address is enough, because marks then decide
/// for each replica. Without that rule, the first mark would certify outdated files.
fn refusal(known: Option<&RosterEntry>, copy: &RefusedCopy, needs_token: bool) -> Option<String> {
    let Some(known) = known else { return copy.older_files_message() };
    let is_at_address = known.url == copy.entry.url;
    let has_token = known.token.is_some_and(|token| copy.claim.tokens.contains(&token));
    if has_token || (is_at_address && !needs_token) {
        return None;
    }
    let is_current = known.token.is_none() || (is_at_address && known.is_met_by(&copy.claim));
    copy.older_files_message().or_else(|| (!is_current).then(|| copy.outdated_message(known)))
}

/// The server's token from the roster, to send in its heartbeat response.
pub(crate) fn token_of(topology: &Topology, server: ServerId) -> Option<RunToken> {
    let entry = topology.roster().entry(server)?;
    let value = entry.token?;
    let is_contested = topology.copies.iter().any(|copy| copy.claim.tokens.contains(&value));
    Some(RunToken::new(value, entry.generation, is_contested))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use dulse_master_raft::cluster_state::desired::DesiredChange;
    use dulse_shared::clock::Clock;

    use super::*;
    use crate::testing::{InMemoryLog, LIMIT, heartbeat, server, volume};

    #[test]
    fn without_marks_only_the_token_shows_that_a_directory_is_current() {
        let copy = |token, outdated_volumes| {
            let claim = TokenClaim { generation: 0, tokens: vec![token] };
            let facts = DirectoryFacts { outdated_volumes, ..DirectoryFacts::default() };
            RefusedCopy::of(&heartbeat(1, Vec::new()), &claim, facts, BootTime::default())
        };
        let known = RosterEntry { generation: 5, ..copy(1, Vec::new()).entry };
        let is_refused = |known, copy, needs_token| refusal(known, &copy, needs_token).is_some();
        assert!(!is_refused(Some(&known), copy(1, Vec::new()), true));
        assert!(!is_refused(Some(&known), copy(2, Vec::new()), false));
        assert!(is_refused(Some(&known), copy(2, Vec::new()), true));
        assert!(is_refused(Some(&known), copy(2, vec![volume(1)]), true));
        assert!(is_refused(None, copy(2, vec![volume(1)]), true));
        assert!(!is_refused(Some(&known), copy(1, vec![volume(1)]), true), "it was accepted");
    }

    /// Whether a master that knows token 1 tells a server at another address to stop.
    fn raises_alarm(is_leader: bool, generation: u64) -> bool {
        let log = Arc::new(InMemoryLog::founded(is_leader));
        let claim = TokenClaim { generation: 1, tokens: vec![1] };
        let now = BootTime::default();
        let known =
            RefusedCopy::of(&heartbeat(1, Vec::new()), &claim, DirectoryFacts::default(), now);
        let enroll =
            DesiredChange::EnrollServer { server: server(1), entry: known.entry, replaces: None };
        log.apply_proposal(&enroll.into());
        let cluster = Cluster::new(log, Some(LIMIT), Clock::manual(1));
        let moved = Heartbeat { url: "10.0.0.9:8080".to_owned(), ..heartbeat(1, Vec::new()) };
        let facts = ServerFacts { generation, tokens: vec![2], ..ServerFacts::default() };
        let refusal = admit(&cluster, &mut Topology::default(), moved, &facts, now).err().unwrap();
        matches!(refusal, HeartbeatError::Refused(Refusal::MustNotServe(_)))
    }

    #[test]
    fn a_follower_that_lags_takes_no_moved_server_for_a_copy() {
        assert!(!raises_alarm(false, 9));
        assert!(raises_alarm(false, 0) && raises_alarm(true, 9));
    }
}
