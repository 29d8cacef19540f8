//! What the masters have said about the clients of this server's public port.

use std::collections::BTreeMap;

use dulse_shared::{
    net::{refusals::Refusals, trust::TrustedClients},
    protocol::{access::Protections, heartbeat::Orders},
    wire::{Code, FindingCode, Problem, Warning},
};
use parking_lot::RwLock;

/// The flags that a server may lack.
const READ_KEY: &str = "--jwt-read-signing-key-file";
const WRITE_KEY: &str = "--jwt-signing-key-file";
const S3_ONLY: &str = "--s3-only";

/// The access rules that come from the masters, and the refusals that heartbeats report to them.
#[derive(Debug, Default)]
pub struct ClientAccess {
    own: Protections,
    /// Whether this server does not take `owner` from the masters' default.
    distrusts_owner: bool,
    rules: RwLock<Rules>,
    pub(crate) refusals: Refusals,
}

/// Who may write without a token.
#[derive(Clone, Debug, Default)]
pub struct Trust {
    pub clients: TrustedClients,
    /// Whether other clients may not even add files.
    pub is_needed_for_uploads: bool,
}

#[derive(Debug, Default)]
struct Rules {
    /// `None` until a leader has responded.
    trust: Option<Trust>,
    /// The protections in each master's last response.
    of_masters: BTreeMap<String, Protections>,
    /// The flag that every master has and this server lacks, if reads need one. Likewise for writes.
    lacking_for_reads: Option<&'static str>,
    lacking_for_writes: Option<&'static str>,
}

impl ClientAccess {
    pub(crate) fn new(own: Protections, distrusts_owner: bool) -> Self {
        Self { own, distrusts_owner, ..Self::default() }
    }

    /// Adopts the leader's rules for writes.
    pub fn set_trust(&self, trust: Trust) {
        self.rules.write().trust = Some(trust);
    }

    /// Applies `decide` to the leader's rules. `None` until a leader has sent them.
    pub(crate) fn with_trust<T>(&self, decide: impl FnOnce(&Trust) -> T) -> Option<T> {
        self.rules.read().trust.as_ref().map(decide)
    }

    /// Records the response of `master`.
    pub(super) fn heard(&self, master: String, orders: &Orders) {
        if let Some(clients) = &orders.trusted_clients {
            let drops_owner = orders.is_trust_implicit && self.distrusts_owner;
            let clients = if drops_owner { clients.without_owner() } else { clients.clone() };
            self.set_trust(Trust { clients, is_needed_for_uploads: orders.trusted_uploads_only });
        }
        let mut rules = self.rules.write();
        rules.of_masters.insert(master, orders.protections);
        rules.compare_with(self.own);
    }

    /// Forgets a master that this server no longer sends heartbeats to.
    pub(super) fn forget(&self, master: &str) {
        let mut rules = self.rules.write();
        rules.of_masters.remove(master);
        rules.compare_with(self.own);
    }

    /// Fails if a public read or write would bypass a protection that all masters have.
    pub(crate) fn require_protections(&self, is_read: bool) -> Result<(), Problem> {
        let rules = self.rules.read();
        let lacking = if is_read { rules.lacking_for_reads } else { rules.lacking_for_writes };
        let Some(flag) = lacking else { return Ok(()) };
        let message = format!(
            "this volume server lacks {flag}, which all masters have: restart it with that flag"
        );
        Err(Problem::new(Code::NotReady, message))
    }

    /// Names the protections that this server lacks.
    pub(super) fn warning(&self) -> Option<Warning> {
        let rules = self.rules.read();
        let (flags, requests) = match (rules.lacking_for_reads, rules.lacking_for_writes) {
            (None, None) => return None,
            (Some(flag), None) => (flag.to_owned(), "reads"),
            (None, Some(flag)) => (flag.to_owned(), "writes"),
            (Some(one), Some(other)) if one == other => (one.to_owned(), "requests"),
            (Some(one), Some(other)) => (format!("{one} and {other}"), "requests"),
        };
        Some(FindingCode::OtherAccess.warning(format!(
            "all {requests} of the fid API are refused, because the server lacks {flags}: restart it \
             with the masters' settings"
        )))
    }
}

impl Rules {
    /// A protection counts only once every master has it, so that a rolling restart which takes the
    /// masters last has no outage.
    fn compare_with(&mut self, own: Protections) {
        let lacks = |has: fn(&Protections) -> bool, flag| {
            let is_required = !self.of_masters.is_empty() && self.of_masters.values().all(has);
            (is_required && !has(&own) && !own.s3_only).then_some(flag)
        };
        let s3_only = lacks(|it| it.s3_only, S3_ONLY);
        let for_reads = s3_only.or(lacks(|it| it.read_key, READ_KEY));
        let for_writes = s3_only.or(lacks(|it| it.write_key, WRITE_KEY));
        (self.lacking_for_reads, self.lacking_for_writes) = (for_reads, for_writes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_required_only_while_every_master_has_it() {
        let access = ClientAccess::default();
        let hear = |master: &str, read_key| {
            let protections = Protections { read_key, ..Protections::default() };
            access.heard(master.to_owned(), &Orders { protections, ..Orders::default() });
            [true, false].map(|is_read| access.require_protections(is_read).is_ok())
        };
        assert_eq!(hear("one", false), [true, true]);
        assert_eq!(hear("two", true), [true, true]);
        assert_eq!(hear("one", true), [false, true]);
        assert!(access.warning().unwrap().sentence.contains(READ_KEY));
        assert_eq!(hear("three", false), [true, true]);
        access.forget("three");
        assert!(access.require_protections(true).is_err());
    }
}
