//! Calls to the masters' cluster ports: membership, recovery, and finding the leader.
//!
//! Only the leader applies changes, and the configured masters are asked for its address. A request
//! whose connection breaks is not retried, because it may have been applied.

use std::time::Duration;

use dulse_shared::{
    net::{address::ServerAddress, peer::PeerError, route::Post, routes},
    wire::{
        ChangeMasters, Code, MasterReport, MasterRole, Masters, RecoveryOutcome, RecoveryReport,
        StartRecovery,
    },
};
use serde::{Serialize, de::DeserializeOwned};

use crate::{error::ClientError, files::client::Client, retry::BACKOFF};

/// The timeout for listing the masters, which is served from memory.
const LIST_LIMIT: Duration = Duration::from_secs(5);
/// The timeout of a change to the masters. A new master must first receive the whole state.
const CHANGE_LIMIT: Duration = Duration::from_secs(90);
/// The timeout of a recovery. Volume servers read a file for each volume, and the masters commit
/// all volumes through Raft.
const RECOVERY_LIMIT: Duration = Duration::from_secs(240);

impl Client {
    /// Lists all masters. Replication lag is included only if the leader responds.
    pub async fn list_masters(&self) -> Result<Vec<MasterReport>, ClientError> {
        let seeds: Vec<String> = self.masters().cluster_addresses().collect();
        let mut last = ClientError::NoMasters;
        for address in &seeds {
            match self.peers().fetch(address, routes::MASTERS, LIST_LIMIT).await {
                Ok(answer) => return Ok(answer.masters),
                Err(PeerError::Unreachable { source, .. }) => {
                    let tried = seeds.join(", ");
                    let reason = source.to_string();
                    last = ClientError::NoMasterAnswers { tried, reason };
                }
                Err(error) => last = error.into(),
            }
        }
        Err(last)
    }

    /// Adds or removes a master, or transfers leadership. Returns the resulting list of masters.
    pub async fn change_masters(
        &self,
        change: &ChangeMasters,
    ) -> Result<Vec<MasterReport>, ClientError> {
        let answer = self.post_to_the_leader(routes::CHANGE_MASTERS, change, CHANGE_LIMIT).await;
        answer.map(|Masters { masters }| masters)
    }

    /// Rebuilds the masters' lost state from the volume servers, or in a dry run only reports the
    /// result. Safe to repeat, because state that the masters already have is left unchanged.
    pub async fn recover(&self, asked: &StartRecovery) -> Result<RecoveryReport, ClientError> {
        Ok(self.recover_with_notices(asked).await?.report)
    }

    pub async fn recover_with_notices(
        &self,
        asked: &StartRecovery,
    ) -> Result<RecoveryOutcome, ClientError> {
        self.post_to_the_leader(routes::RECOVER, asked, RECOVERY_LIMIT).await
    }

    /// Posts to the leader, and retries with backoff while there is none.
    pub async fn post_to_the_leader<Q: Serialize + Sync, A: DeserializeOwned>(
        &self,
        route: Post<Q, A>,
        body: &Q,
        limit: Duration,
    ) -> Result<A, ClientError> {
        let route = &route;
        let post = |address: String| async move {
            self.peers().post(&address, route.clone(), body, limit).await
        };
        self.call_leader(post, missed_leader).await
    }

    /// Calls the leader's cluster address, and looks for another leader after a retryable error.
    pub async fn call_leader<A, F: Future<Output = Result<A, PeerError>>>(
        &self,
        call: impl Fn(String) -> F,
        is_retryable: impl Fn(&PeerError) -> bool,
    ) -> Result<A, ClientError> {
        let known = self.leader().lock().clone();
        if let Some(address) = known {
            match call(address).await.inspect_err(|_| *self.leader().lock() = None) {
                Err(error) if is_retryable(&error) => {}
                done => return Ok(done?),
            }
        }
        let mut backoff = BACKOFF;
        loop {
            let masters = self.list_masters().await?;
            let leader = masters.iter().find(|master| master.role == MasterRole::Leader);
            let leader = leader.and_then(|leader| leader.address.parse::<ServerAddress>().ok());
            let seeds = self.masters().cluster_addresses();
            let mut last = ClientError::NoMasters;
            for address in leader.map(|leader| leader.cluster()).into_iter().chain(seeds) {
                match call(address.clone()).await {
                    Ok(answer) => {
                        *self.leader().lock() = Some(address);
                        return Ok(answer);
                    }
                    Err(error) if is_retryable(&error) => last = error.into(),
                    Err(error) => return Err(error.into()),
                }
            }
            if !backoff.pause().await {
                return Err(last);
            }
        }
    }
}

/// Whether `error` shows that the call did not reach a leader.
pub fn missed_leader(error: &PeerError) -> bool {
    match error {
        PeerError::Unreachable { source, .. } => source.is_connect(),
        PeerError::Distrust { .. } => true,
        PeerError::Refused { code, .. } => *code == Some(Code::NoLeader),
        _ => false,
    }
}
