//! Decides when to send heartbeats and when to call an election.
//!
//! openraft's own election begins only after a leader's lease and a further election timeout, which
//! would double the time of a failover. So its timers are all set to the election timeout, and serve
//! only as leases and deadlines. Whether a vote is granted remains its decision.

use std::time::Duration;

use dulse_shared::clock::Clock;
use openraft::{ServerState, async_runtime::watch::WatchReceiver, errors::Fatal};
use tokio::time::{Instant, sleep, timeout_at};

use crate::raft::{node::Raft, type_config::TypeConfig};

/// Sends heartbeats while this node leads, and otherwise calls elections when they are due. Runs
/// until the node stops.
pub(in crate::raft) async fn run(raft: &Raft) -> Result<(), Fatal<TypeConfig>> {
    while raft.status.wait_until(|status| !status.is_lone_leader()).await {
        if is_leader(raft) {
            // Silence lets the others elect a leader that can write.
            if !raft.status.is_sidelined() {
                raft.core.trigger().heartbeat().await?;
            }
            sleep(Clock::System.until_tick(raft.status.timing.heartbeat)).await;
        } else {
            follow(raft).await?;
        }
    }
    Ok(())
}

/// Calls an election whenever the leader is silent, until this master leads.
async fn follow(raft: &Raft) -> Result<(), Fatal<TypeConfig>> {
    let status = &raft.status;
    let mut since = Instant::now();
    let mut attempts = 0;
    let mut wait = election_delay(raft, attempts);
    let mut role = raft.core.server_metrics();
    let mut last_vote = role.borrow_watched().vote;
    let mut was_suspended = false;
    while !is_leader(raft) {
        let now = Instant::now();
        let vote = role.borrow_watched().vote;
        let has_voted = std::mem::replace(&mut last_vote, vote) != vote;
        let heard = status.leader_silence().and_then(|silence| now.checked_sub(silence));
        if has_voted && vote.leader_id.voted_for == status.id {
            since = now;
        } else if has_voted {
            (since, wait) = (now, election_delay(raft, 0));
        } else if let Some(heard) = heard.filter(|heard| *heard > since + CLOCK_SLACK) {
            (since, wait, attempts) = (heard, election_delay(raft, 0), 0);
            was_suspended = false;
        } else if now >= since + wait + status.timing.election_timeout && !was_suspended {
            // This process was suspended, so it could not hear the leader. Wait once more before an
            // election.
            since = now;
            was_suspended = true;
        } else if now >= since + wait {
            call_election(raft).await?;
            attempts = attempts.saturating_add(1);
            (since, wait) = (Instant::now(), election_delay(raft, attempts));
        }
        if let Ok(Err(_)) = timeout_at(since + wait, role.changed()).await {
            return Err(Fatal::Stopped);
        }
    }
    Ok(())
}

/// Calls an election, unless this master may not lead or an earlier election still needs time.
async fn call_election(raft: &Raft) -> Result<(), Fatal<TypeConfig>> {
    let is_vote_held = raft.log.vote_hold.candidate().is_some();
    if !raft.sole_voter.allows_election() || raft.status.is_sidelined() || is_vote_held {
        return Ok(());
    }
    // The pre-vote also keeps this master from voting for itself during a leader's lease.
    raft.core.trigger().elect(true).await
}

/// The tolerance for comparing times from two clocks that were read one after the other.
const CLOCK_SLACK: Duration = Duration::from_millis(1);

/// Returns how long to wait before the next election, after `attempts` failed ones. The delay is
/// random, so that masters rarely collide.
fn election_delay(raft: &Raft, attempts: u8) -> Duration {
    let timeouts = match attempts {
        // A master with a damaged catalog leads only if no other can.
        _ if raft.catalog.damage().is_some() => 2.0..3.0,
        0 => 1.02..1.3,
        // The first failure was probably a split vote, so retry soon.
        1 => 0.25..0.5,
        // An election may need more time than the short retry allowed.
        _ => 0.5..1.2,
    };
    raft.status.timing.election_timeout.mul_f64(rand::random_range(timeouts))
}

fn is_leader(raft: &Raft) -> bool {
    raft.core.server_metrics().borrow_watched().state == ServerState::Leader
}
