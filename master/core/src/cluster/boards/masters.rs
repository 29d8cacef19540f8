//! Tracks the version and the certificate expiry that each master last reported to this one.

use std::{collections::BTreeMap, sync::OnceLock};

use dulse_shared::{
    net::public_tls::PublicTls, protocol::inventory::ProcessInfo, version, wire::MasterReport,
};
use parking_lot::Mutex;

#[derive(Default)]
pub struct MasterBoard {
    pub(crate) own_tls: OnceLock<PublicTls>,
    /// The other masters that respond, by address.
    pub others: Mutex<BTreeMap<String, ProcessInfo>>,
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
        self.others.lock().get(&master.address).cloned().unwrap_or_default()
    }
}
