//! Decides whether a request to a master comes from a trusted client: one that uses the cluster port,
//! sends the admin token, or matches `--trusted-clients`.

use axum::http::{HeaderMap, request::Parts};
use dulse_shared::{
    net::{
        gateway::Caller,
        refusals::{OTHER_WAYS_TO_UPLOAD, RESTRICTED_UPLOAD, UntrustedRequest},
        token::bearer_in,
        trust::{TrustedClients, UntrustedClient},
    },
    wire::Problem,
};

use super::state::HandlerContext;

/// The other way to be trusted, which a master accepts for every request.
const SEND_THE_TOKEN: &str = "You can also send a master the token of its --admin-token-file";

impl HandlerContext {
    /// Fails unless the client is trusted. `action` says what the request does, as the subject of a
    /// sentence.
    pub fn require_trust(&self, request: &Parts, action: &str) -> Result<(), Problem> {
        self.require_trust_or(request, action, SEND_THE_TOKEN)
    }

    /// Like [`Self::require_trust`], with its own sentence about another way to the same result.
    pub(super) fn require_trust_or(
        &self,
        request: &Parts,
        action: &str,
        alternative: &str,
    ) -> Result<(), Problem> {
        let checked = self.check_trust(request, self.cluster.access.trusted_clients());
        checked.map_err(|client| self.refuse(request, client, action, alternative))
    }

    /// Like [`Self::require_trust`], for the deletion of a collection. That takes only a GET, which a
    /// visitor can make an application of the `owner` send, as for the preview of a link.
    pub fn require_collection_deleter(&self, request: &Parts) -> Result<(), Problem> {
        let listed = self.cluster.access.trusted_clients().without_owner();
        let alternative = "`owner` does not count here. You can also run `dulse collection delete`";
        let checked = self.check_trust(request, &listed);
        checked.map_err(|client| self.refuse(request, client, "deleting a collection", alternative))
    }

    /// Like [`Self::require_trust`], for a request that adds a file. By default anyone may.
    pub(super) fn require_uploader(&self, request: &Parts) -> Result<(), Problem> {
        if self.tokens.write.is_some() {
            self.require_trust_or(request, "with a write key, adding a file", OTHER_WAYS_TO_UPLOAD)
        } else if self.cluster.access.trusted_uploads_only() {
            self.require_trust_or(request, RESTRICTED_UPLOAD, OTHER_WAYS_TO_UPLOAD)
        } else {
            Ok(())
        }
    }

    /// Like [`Self::require_trust`], for a part of a response that is left out for other clients. That
    /// is no refusal, so it is not counted as one.
    pub(super) fn is_trusted(&self, request: &Parts) -> bool {
        self.check_trust(request, self.cluster.access.trusted_clients()).is_ok()
    }

    pub(super) fn has_admin_token(&self, headers: &HeaderMap) -> bool {
        self.admin_key
            .zip(bearer_in(headers))
            .is_some_and(|(key, token)| key.is_derived_from(token))
    }

    fn check_trust(
        &self,
        request: &Parts,
        trusted: &TrustedClients,
    ) -> Result<(), UntrustedClient> {
        if Caller::of(request) != Caller::Public || self.has_admin_token(&request.headers) {
            return Ok(());
        }
        trusted.check(request)
    }

    fn refuse(
        &self,
        request: &Parts,
        client: UntrustedClient,
        action: &str,
        alternative: &str,
    ) -> Problem {
        let alternative = Some(alternative);
        let untrusted = UntrustedRequest { client, action, alternative, headers: &request.headers };
        self.cluster.access.refusals.refuse(&untrusted, self.cluster.clock.boot())
    }
}
