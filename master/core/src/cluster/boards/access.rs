//! This master's trusted clients, and its refusals of others.

use std::sync::{
    LazyLock, OnceLock,
    atomic::{AtomicBool, Ordering},
};
use std::time::Duration;

use dulse_shared::{
    clock::BootTime,
    net::{refusals::Refusals, trust::TrustedClients},
    protocol::access::AccessReport,
};

#[derive(Default)]
pub struct AccessBoard {
    trusted_clients: OnceLock<TrustedClients>,
    admits_all_local_users: AtomicBool,
    /// This master's `--keep-deleted`.
    pub(crate) keep_deleted: OnceLock<Duration>,
    pub(crate) refusals: Refusals,
    /// Whether this master has known a leader since its start. Until then its state, and so its
    /// feature level, may be outdated.
    pub(crate) has_known_leader: AtomicBool,
}

impl AccessBoard {
    /// Records the master's settings, before it serves a request.
    pub fn configure(&self, trusted_clients: TrustedClients, admits_all_local_users: bool) {
        self.trusted_clients.get_or_init(|| trusted_clients);
        self.admits_all_local_users.store(admits_all_local_users, Ordering::Relaxed);
    }

    pub fn trusted_clients(&self) -> &TrustedClients {
        static DEFAULT: LazyLock<TrustedClients> = LazyLock::new(TrustedClients::default);
        self.trusted_clients.get().unwrap_or(&DEFAULT)
    }

    pub(crate) fn report(&self, now: BootTime) -> AccessReport {
        AccessReport {
            refusals: self.refusals.report(now),
            admits_all_local_users: self.admits_all_local_users.load(Ordering::Relaxed),
        }
    }
}
