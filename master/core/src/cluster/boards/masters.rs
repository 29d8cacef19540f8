//! Tracks what each master last reported about its process to this one.

use std::{collections::BTreeMap, sync::OnceLock};

use dulse_shared::{
    net::{access::AccessReport, public_tls::PublicTls, trust::TrustedClients},
    version,
    wire::{MasterReport, inventory::ProcessInfo},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// A master's response to another master's probe.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MasterProbe {
    #[serde(flatten)]
    pub(crate) process: ProcessInfo,
    #[serde(default)]
    pub(crate) access: AccessReport,
    pub(crate) trusted_clients: TrustedClients,
    #[serde(default)]
    pub(crate) trusted_uploads_only: bool,
}

#[derive(Default)]
pub struct MasterBoard {
    pub(crate) own_tls: OnceLock<PublicTls>,
    /// The other masters that respond, by address.
    pub(crate) others: Mutex<BTreeMap<String, MasterProbe>>,
}

impl MasterBoard {
    pub(crate) fn own(&self) -> ProcessInfo {
        ProcessInfo {
            version: Some(version::current().to_owned()),
            certificate_expires_at_secs: self.own_tls.get().and_then(PublicTls::expires_at_secs),
        }
    }

    pub(crate) fn info(&self, master: &MasterReport) -> ProcessInfo {
        if master.is_this_one {
            return self.own();
        }
        self.others
            .lock()
            .get(&master.address)
            .map(|probe| probe.process.clone())
            .unwrap_or_default()
    }
}
