//! Decides whether a request to a master comes from a trusted client: one that uses the cluster port,
//! sends the admin token, or matches `--trusted-clients`.

use axum::http::{HeaderMap, request::Parts};
use dulse_shared::{
    net::{
        gateway::Caller,
        refusals::{UntrustedRequest, only_counts},
        token::bearer_in,
        trust::UntrustedClient,
    },
    wire::Problem,
};

use super::state::HandlerContext;

impl HandlerContext {
    /// Fails unless the client is trusted. `action` says what the request does, as the subject of a
    /// sentence.
    pub fn require_trust(&self, request: &Parts, action: &str) -> Result<(), Problem> {
        let Err(client) = self.check_trust(request) else { return Ok(()) };
        let cluster = &self.cluster;
        let level = cluster.confirmed_level();
        let untrusted = UntrustedRequest { client, action, headers: &request.headers, level };
        cluster.access.refusals.admit(&untrusted, cluster.clock.boot())
    }

    /// Like [`Self::require_trust`], for a request that adds a file. Anyone may, unless writes need a
    /// token.
    pub(super) fn require_uploader(&self, request: &Parts) -> Result<(), Problem> {
        if self.tokens.write.is_none() {
            return Ok(());
        }
        self.require_trust(request, "with a write key, adding a file")
    }

    /// Like [`Self::require_trust`], for a part of a response that is left out for other clients. That
    /// is no refusal, so it is not counted as one.
    pub(super) fn is_trusted(&self, request: &Parts) -> bool {
        let Err(client) = self.check_trust(request) else { return true };
        let cluster = &self.cluster;
        let is_admitted = only_counts(cluster.confirmed_level());
        if is_admitted {
            cluster.access.refusals.count(client, cluster.clock.boot());
        }
        is_admitted
    }

    pub(super) fn has_admin_token(&self, headers: &HeaderMap) -> bool {
        self.admin_key
            .zip(bearer_in(headers))
            .is_some_and(|(key, token)| key.is_derived_from(token))
    }

    fn check_trust(&self, request: &Parts) -> Result<(), UntrustedClient> {
        if Caller::of(request) != Caller::Public || self.has_admin_token(&request.headers) {
            return Ok(());
        }
        self.cluster.access.trusted_clients().check(request)
    }
}
