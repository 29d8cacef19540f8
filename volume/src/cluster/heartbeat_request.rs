//! The facts that accompany a report, and the request that carries both to a master.

use std::{sync::LazyLock, time::Duration};

use dulse_shared::{
    net::{
        access::AccessReport,
        heartbeat::{HeartbeatReply, HeartbeatRequest, ServerFacts},
        peer::PeerError,
        public_tls::PublicTls,
        public_url::HOST_PLACEHOLDER,
        routes,
    },
    platform,
    wire::{Heartbeat, JobKind},
};

use super::{corruption::corrupt_replicas, report_context::ReportContext};
use crate::{
    engine::marks::{commit_report, stale_in},
    store::{
        ReportTable, StoredCatalogPosition, arriving, copy_states::copy_states, disposal::set_aside,
    },
};

const TIMEOUT: Duration = Duration::from_secs(2);

static BOOT_ID: LazyLock<Option<String>> = LazyLock::new(platform::boot_id);

/// Collects the server facts that accompany a report.
pub(super) fn facts(context: &ReportContext, heartbeat: &Heartbeat) -> ServerFacts {
    let ReportContext { store, tls, introduction, .. } = context;
    let tokens = context.tokens.current();
    let dirs = || store.data_dirs().iter();
    let changed = heartbeat.volumes.iter().filter_map(|report| store.volume(report.id));
    let troubled = ReportTable::troubled_volumes(store).into_iter();
    let stopped = troubled.filter(|volume| !volume.condition().takes_deletes());
    let jobs = context.maintenance.running().into_iter();
    let vacuums = jobs.filter(|job| job.kind == JobKind::Vacuum);
    ServerFacts {
        commits: changed.filter_map(|volume| commit_report(&volume)).collect(),
        stale: stopped.filter_map(|volume| Some((volume.id(), stale_in(&volume)?))).collect(),
        set_aside: set_aside(store),
        corrupt: corrupt_replicas(store),
        unreadable: context.replicator.failed_reads.unreadable_volumes(),
        vacuumed: vacuums.map(|job| job.volume).collect(),
        filling: arriving::filling_volumes(store),
        repaired_needles: store.shared().metrics.repaired_needles.get(),
        copies: Some(copy_states(store)),
        verifications: Some(context.maintenance.verifications()),
        trashed: context.trashed_volumes(),
        timeline: store.level().timeline(),
        generation: tokens.generation,
        tokens: tokens.values,
        outdated_volumes: context.tokens.outdated_volumes(),
        predates_marks: !context.tokens.has_marks(),
        redundant_volumes: context.redundancy.volumes(),
        is_beside_master: context.is_beside_master,
        file_systems: dirs().map(|dir| dir.space().pool_id()).collect(),
        boot_id: BOOT_ID.clone(),
        free_bytes: dirs().map(|dir| dir.free_bytes()).collect(),
        disks: dirs()
            .filter(|dir| dir.failure().is_none())
            .map(|dir| dir.liveness().disk_state())
            .collect(),
        trash_bytes: dirs().map(|dir| dir.space().trash().purgeable_bytes()).sum(),
        certificate_expires_at_secs: tls.as_ref().and_then(PublicTls::expires_at_secs),
        follows_request_host: introduction.public_url.contains(HOST_PLACEHOLDER),
        catalog_position: StoredCatalogPosition::of(store).latest(),
        access: AccessReport {
            refusals: context.masters.access.refusals.report(store.shared().clock.boot()),
            admits_all_local_users: context.admits_all_local_users,
        },
    }
}

pub(super) async fn send(
    context: &ReportContext,
    master: &str,
    request: &HeartbeatRequest,
) -> Result<HeartbeatReply, PeerError> {
    context.peers.post(master, routes::HEARTBEAT, request, TIMEOUT).await
}
