//! Runs each gateway's real view of the targets' leases, and asserts that no two gateways hold the
//! same lease.

use std::{cell::RefCell, collections::BTreeMap};

use dulse_s3_store::metadata::{
    events::target_leases::{SendAbilities, SendAbility, TargetLeases},
    store::Store,
};
use tokio::sync::Mutex;

use super::{
    database::Database,
    oracle::{NARROW, ROOMY},
};

pub(super) struct Holders {
    /// Each gateway's view of the leases, locked while that gateway refreshes it.
    views: Vec<Mutex<TargetLeases>>,
    /// The gateway that last held each target.
    latest: RefCell<BTreeMap<&'static str, usize>>,
}

impl Holders {
    pub(super) fn new(gateways: usize) -> Self {
        let views = (0..gateways).map(|gateway| Mutex::new(TargetLeases::new(gateway.to_string())));
        Self { views: views.collect(), latest: RefCell::default() }
    }

    /// Restarts a gateway with an empty view of the leases. The tasks of its previous run must
    /// already be dropped.
    pub(super) fn restart(&self, gateway: usize, name: String) {
        *self.views[gateway].try_lock().unwrap() = TargetLeases::new(name);
    }

    /// Refreshes a gateway's leases, and returns the targets that it may send to now. Every gateway
    /// acts as if it held the GC lease.
    pub(super) async fn refresh(
        &self,
        gateway: usize,
        store: &Store,
        database: &Database,
    ) -> Vec<&'static str> {
        let Ok(mut view) = self.views[gateway].try_lock() else { return Vec::new() };
        // A gateway learns of the feature level before it starts its workers.
        if store.now().await.is_err() {
            return Vec::new();
        }
        let ability = if gateway == 1 { SendAbility::Unable } else { SendAbility::Able };
        let targets = SendAbilities::from([
            (ROOMY.to_owned(), SendAbility::Able),
            (NARROW.to_owned(), ability),
        ]);
        drop(view.refresh(store, &targets, true).await);

        // The simulation advances all boot clocks together.
        let now = store.clock.boot();
        let held: Vec<_> =
            [ROOMY, NARROW].into_iter().filter(|name| view.holds(name, now)).collect();
        for &name in &held {
            for other in self.views.iter().filter_map(|other| other.try_lock().ok()) {
                assert!(!other.holds(name, now), "violation: two gateways hold one lease");
            }
            if self.latest.borrow_mut().insert(name, gateway).is_some_and(|last| last != gateway) {
                database.0.lock().oracle.count("moved leases");
            }
        }
        held
    }
}
