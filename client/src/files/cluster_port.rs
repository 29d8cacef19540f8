//! Repeats a request on a master's cluster port after a public port has refused it as untrusted.
//!
//! The cluster port trusts whoever has the cluster secret, or without one, the server's own user and
//! root. The master passes a write on to a volume server.

use std::time::Duration;

use dulse_shared::{
    net::{
        address::ServerAddress,
        gateway::TRUSTED_PREFIX,
        peer::{CallError, PeerError},
        wildcard::is_this_machine,
    },
    wire::Code,
};
use serde::de::DeserializeOwned;

use super::{client::Client, masters::is_worth_repeating};
use crate::{error::ClientError, retry::BACKOFF};

/// The only address of a cluster port without a secret.
const LOOPBACK: &str = "127.0.0.1";

/// Whether a request may be sent again after it has failed with an unknown outcome.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Repeat {
    Safe,
    LeftToCaller,
}

impl Client {
    /// Sends `GET path` to a master, as a trusted client if that is needed.
    pub(super) async fn fetch_trusted<A: DeserializeOwned>(
        &self,
        path: &str,
        limit: Duration,
    ) -> Result<A, ClientError> {
        let response = self.masters().fetch(path, limit).await;
        let path = &format!("{TRUSTED_PREFIX}{path}");
        let fetch =
            |master: String| async move { Ok(self.peers().fetch_api(&master, path, limit).await?) };
        self.call_if_refused(response, Repeat::Safe, fetch).await
    }

    /// Returns `response`, unless it is the refusal of an untrusted client. Then `call` gets the
    /// masters' cluster ports in turn, until one serves it.
    pub(super) async fn or_on_cluster_port<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        response: Result<T, ClientError>,
        call: impl Fn(String) -> F,
    ) -> Result<T, ClientError> {
        self.call_if_refused(response, Repeat::LeftToCaller, call).await
    }

    async fn call_if_refused<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        response: Result<T, ClientError>,
        repeat: Repeat,
        call: impl Fn(String) -> F,
    ) -> Result<T, ClientError> {
        let (url, status, refusal) = match response {
            Err(ClientError::Peer(PeerError::Refused {
                url,
                status,
                code: Some(Code::Untrusted),
                message,
            })) => (url, status, message),
            response => return response,
        };
        let mut backoff = BACKOFF;
        let mut failures = Vec::new();
        loop {
            let mut passing = None;
            failures.clear();
            for master in self.masters().with_cluster_ports() {
                let mut response = call(master.cluster()).await;
                if nobody_listens(&response) && self.may_be_on_loopback(&master).await {
                    response = call(format!("{LOOPBACK}:{}", master.cluster_port)).await;
                }
                match response {
                    Err(error) if is_not_admitted(&error) => failures.push(error.to_string()),
                    Err(error) if repeat == Repeat::Safe && is_worth_repeating(&error) => {
                        passing = Some(error);
                    }
                    response => return response,
                }
            }
            match passing {
                Some(_) if backoff.pause().await => {}
                Some(error) => return Err(error),
                None => break,
            }
        }
        let message = format!(
            "{refusal}. The cluster port failed too, which from another machine needs the cluster \
             secret: {}",
            failures.join("; ")
        );
        Err(PeerError::Refused { url, status, code: Some(Code::Untrusted), message }.into())
    }

    /// Whether `master` runs on this machine, and so has its cluster port on loopback if it has no
    /// secret.
    async fn may_be_on_loopback(&self, master: &ServerAddress) -> bool {
        if self.peers().is_secure() || master.host == LOOPBACK {
            return false;
        }
        let host = master.host.clone();
        tokio::task::spawn_blocking(move || is_this_machine(&host)).await.unwrap_or(false)
    }
}

fn nobody_listens<T>(response: &Result<T, ClientError>) -> bool {
    matches!(
        response,
        Err(ClientError::Peer(PeerError::Unreachable { source: CallError::NobodyListens(_), .. }))
    )
}

/// Whether a request did not get past the cluster port, and so had no effect.
fn is_not_admitted(error: &ClientError) -> bool {
    match error {
        ClientError::Peer(PeerError::Unreachable { source, .. }) => source.is_connect(),
        ClientError::Peer(PeerError::Distrust { .. }) => true,
        _ => matches!(error.code(), Some(Code::Untrusted | Code::NoRoute)),
    }
}
