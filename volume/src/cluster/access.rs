//! What the masters have said about the clients of this server's public port.
//!
//! A protection is *required* once every master has it. So a rolling restart that adds one, and takes the
//! masters last, has no outage.

use std::collections::BTreeMap;

use dulse_shared::{
    net::{access::Protections, heartbeat::Orders, refusals::Refusals, trust::TrustedClients},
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

#[derive(Debug, Default)]
struct Rules {
    /// The leader's `--trusted-clients`. `None` until a leader has responded.
    trusted_clients: Option<TrustedClients>,
    /// The protections in each master's last response.
    of_masters: BTreeMap<String, Protections>,
    /// The required protections. Until a master responds, they are those of the server's last run.
    required: Protections,
}

impl ClientAccess {
    pub(crate) fn new(own: Protections, required: Protections, distrusts_owner: bool) -> Self {
        let rules = RwLock::new(Rules { required, ..Rules::default() });
        Self { own, distrusts_owner, rules, refusals: Refusals::default() }
    }

    /// Adopts the leader's list of trusted clients.
    pub fn trust(&self, clients: TrustedClients) {
        self.rules.write().trusted_clients = Some(clients);
    }

    /// Applies `decide` to the trusted clients. `None` until a leader has sent them.
    pub(crate) fn with_trusted<T>(&self, decide: impl FnOnce(&TrustedClients) -> T) -> Option<T> {
        self.rules.read().trusted_clients.as_ref().map(decide)
    }

    pub(crate) fn required(&self) -> Protections {
        self.rules.read().required
    }

    /// Records the response of `master`.
    pub(super) fn heard(&self, master: String, orders: &Orders) {
        if let Some(clients) = &orders.trusted_clients {
            let drops_owner = orders.is_trust_implicit && self.distrusts_owner;
            self.trust(if drops_owner { clients.without_owner() } else { clients.clone() });
        }
        let mut rules = self.rules.write();
        rules.of_masters.insert(master, orders.protections);
        rules.update_required();
    }

    /// Forgets a master that this server no longer sends heartbeats to.
    pub(super) fn forget(&self, master: &str) {
        let mut rules = self.rules.write();
        rules.of_masters.remove(master);
        rules.update_required();
    }

    /// Fails if a public read or write would bypass a required protection.
    pub(crate) fn require_protections(&self, is_read: bool) -> Result<(), Problem> {
        let Some(flag) = self.lacking_flag(is_read) else { return Ok(()) };
        let message = format!(
            "this volume server lacks {flag}, which all masters have: restart it with that flag"
        );
        Err(Problem::new(Code::NotReady, message))
    }

    /// Names the protections that this server lacks.
    pub(super) fn warning(&self) -> Option<Warning> {
        let (flags, requests) = match (self.lacking_flag(true), self.lacking_flag(false)) {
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

    /// The flag that this server lacks for public reads, or else for public writes.
    fn lacking_flag(&self, is_read: bool) -> Option<&'static str> {
        let required = self.required();
        if self.own.s3_only {
            None
        } else if required.s3_only {
            Some(S3_ONLY)
        } else if is_read {
            (required.read_key && !self.own.read_key).then_some(READ_KEY)
        } else {
            (required.write_key && !self.own.write_key).then_some(WRITE_KEY)
        }
    }
}

impl Rules {
    fn update_required(&mut self) {
        let of_all = self.of_masters.values().copied().reduce(Protections::shared_with);
        self.required = of_all.unwrap_or(self.required);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_protection_is_required_only_while_every_master_has_it() {
        let access = ClientAccess::default();
        let hear = |master: &str, has| {
            let protections =
                Protections { read_key: has, trusted_uploads_only: has, ..Protections::default() };
            access.heard(master.to_owned(), &Orders { protections, ..Orders::default() });
            assert!(access.require_protections(false).is_ok());
            [access.require_protections(true).is_err(), access.required().trusted_uploads_only]
        };
        assert_eq!(hear("one", false), [false; 2]);
        assert_eq!(hear("two", true), [false; 2]);
        assert_eq!(hear("one", true), [true; 2]);
        assert!(access.warning().unwrap().sentence.contains(READ_KEY));
        assert_eq!(hear("three", false), [false; 2]);
        access.forget("three");
        assert!(access.require_protections(true).is_err());
    }
}
