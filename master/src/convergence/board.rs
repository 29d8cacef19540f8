//! This master's flags, and what it has seen of uploads. None of it is replicated.

use std::{
    collections::HashMap,
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    id::{Collection, Ttl},
    wire::S3Status,
};
use parking_lot::Mutex;

use crate::{cluster::Cluster, desired_state::DefaultReplication, volume_layout::LayoutKey};

/// A layout is in use for this long after an assignment was requested in it.
const IN_USE_FOR: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Settings {
    pub(crate) default_replication: DefaultReplication,
    pub(crate) s3_only: bool,
}

#[derive(Debug, Default)]
pub(crate) struct ConvergenceBoard {
    settings: OnceLock<Settings>,
    /// Only layouts that have volumes, so that made-up requests neither fill it nor affect the verdict.
    requested_at: Mutex<HashMap<LayoutKey, BootTime>>,
    refused_assigns: AtomicU64,
    /// The voters whose default replication differs from this master's.
    pub(crate) dissenters: Mutex<Vec<String>>,
}

/// A layout in which uploads are expected to work.
#[derive(Clone, Debug)]
pub(crate) struct ServedLayout {
    pub(crate) key: LayoutKey,
    pub(crate) is_in_use: bool,
}

impl ConvergenceBoard {
    pub(crate) fn configure(&self, settings: Settings) {
        self.settings.get_or_init(|| settings);
    }

    pub(crate) fn settings(&self) -> Settings {
        self.settings.get().copied().unwrap_or_default()
    }

    /// Notes an assignment that was requested in a layout with volumes.
    pub(crate) fn note_request(&self, key: &LayoutKey, now: BootTime) {
        let mut requested_at = self.requested_at.lock();
        match requested_at.get_mut(key) {
            Some(at) => *at = now,
            None => drop(requested_at.insert(key.clone(), now)),
        }
    }

    pub(crate) fn note_refusal(&self) {
        self.refused_assigns.fetch_add(1, Ordering::Relaxed);
    }

    /// The assignments that this master has refused, for lack of a writable volume or a leader.
    pub(crate) fn refused_assigns(&self) -> u64 {
        self.refused_assigns.load(Ordering::Relaxed)
    }
}

/// The default layout, S3's if there is a gateway, and those in use. Do not call it inside [`Cluster::look`].
pub(crate) fn served_layouts(cluster: &Cluster) -> Vec<ServedLayout> {
    let Settings { default_replication, s3_only } = cluster.convergence.settings();
    let (layouts, now) = (cluster.layouts(), cluster.clock.boot());
    let has_gateway = s3_only || cluster.log.catalog_row(S3Status::KEY).is_some();
    let defaults =
        [(!s3_only).then(Collection::default), "s3".parse().ok().filter(|_| has_gateway)];
    let defaults = defaults.into_iter().flatten().map(|collection| LayoutKey {
        placement: layouts
            .placements
            .get(&collection)
            .copied()
            .unwrap_or(default_replication.placement),
        collection,
        ttl: Ttl::NONE,
        disk: layouts.default_disk.clone(),
    });

    let mut requested_at = cluster.convergence.requested_at.lock();
    requested_at.retain(|key, at| now.since(*at) < IN_USE_FOR && layouts.layouts.contains_key(key));
    let mut keys: Vec<LayoutKey> = requested_at.keys().cloned().chain(defaults).collect();
    keys.sort_unstable();
    keys.dedup();
    keys.into_iter()
        .map(|key| ServedLayout { is_in_use: requested_at.contains_key(&key), key })
        .collect()
}
