//! This master's trusted clients, and its refusals of others.

use std::{
    sync::{LazyLock, OnceLock},
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    net::{
        access::{AccessReport, Protections},
        refusals::Refusals,
        trust::TrustedClients,
    },
};

#[derive(Default)]
pub struct AccessBoard {
    settings: OnceLock<AccessSettings>,
    pub(crate) refusals: Refusals,
}

/// The flags of a master that decide who may do what with files.
#[derive(Default)]
pub(crate) struct AccessSettings {
    pub(crate) trusted_clients: TrustedClients,
    /// Whether `trusted_clients` is a default.
    pub(crate) is_trust_implicit: bool,
    pub(crate) protections: Protections,
    pub(crate) admits_all_local_users: bool,
    pub(crate) keep_deleted: Duration,
}

impl AccessBoard {
    /// Records the master's settings, before it serves a request.
    pub(crate) fn configure(&self, settings: AccessSettings) {
        self.settings.get_or_init(|| settings);
    }

    pub(crate) fn settings(&self) -> &AccessSettings {
        static DEFAULT: LazyLock<AccessSettings> = LazyLock::new(AccessSettings::default);
        self.settings.get().unwrap_or(&DEFAULT)
    }

    pub fn trusted_clients(&self) -> &TrustedClients {
        &self.settings().trusted_clients
    }

    /// How long deleted files can be undeleted.
    pub fn keep_deleted(&self) -> Duration {
        self.settings().keep_deleted
    }

    pub(crate) fn trusted_uploads_only(&self) -> bool {
        self.settings().protections.trusted_uploads_only
    }

    pub(crate) fn report(&self, now: BootTime) -> AccessReport {
        AccessReport {
            refusals: self.refusals.report(now),
            admits_all_local_users: self.settings().admits_all_local_users,
        }
    }
}
