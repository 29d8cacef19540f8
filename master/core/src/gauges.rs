//! The master's gauges in `/metrics`. They are computed for each scrape.

use std::{collections::BTreeMap, fmt, sync::Arc};

use dulse_master_raft::finding::Finding;
use dulse_shared::{
    net::metrics::{Metrics, encode_family, encode_gauge},
    wire::{Condition, pending_copies::CopyFigures, status::DestinationStatus},
};
use parking_lot::Mutex;
use prometheus_client::{
    encoding::DescriptorEncoder,
    metrics::{family::Family, gauge::Gauge},
};

use crate::{
    cluster::Cluster,
    health::{Assessment, Assessor, processes},
    volume_layout::VolumeStatus,
};

/// Adds the master's gauges to the process's metrics.
pub(crate) fn register(metrics: &Metrics, cluster: Arc<Cluster>, assessor: Arc<Assessor>) {
    let build: Family<[(&str, &str); 2], Gauge> = Family::default();
    build.get_or_create(&[("role", "master"), ("version", env!("CARGO_PKG_VERSION"))]).set(1);
    metrics.add("master_build_info", "Always 1, with `role` and `version`", build);
    let found = CodeCounts::default();
    let noticed = CodeCounts::default();
    let urgent = CodeCounts::default();
    metrics.compute(move |encoder| {
        let assessment = assessor.latest();
        encode_counts(encoder, &cluster)?;
        encode_redundancy(encoder, &assessment)?;
        encode_pending_copies(encoder, &assessment)?;
        encode_certificates(encoder, &cluster)?;
        encode_mirrors(encoder, &assessment.mirrors)?;
        let findings = recount(&found, &assessment.health.findings);
        let help = "Active health findings, by `code`";
        encode_family(encoder, "health_findings", help, "code", findings)?;
        let all = assessment.health.findings.iter().chain(&assessment.notices);
        let for_operator = recount(&urgent, all.filter(|it| it.summary().needs_operator()));
        let help = "Findings and notices for which somebody must act, by `code`";
        encode_family(encoder, "health_needs_operator", help, "code", for_operator)?;
        let notices = recount(&noticed, &assessment.notices);
        encode_family(encoder, "health_notices", "Active notices, by `code`", "code", notices)
    });
}

fn encode_counts(encoder: &mut DescriptorEncoder, cluster: &Cluster) -> fmt::Result {
    let layouts = cluster.layouts();
    let mut gauge = |name, help, value: u64| encode_gauge(encoder, name, help, value);
    gauge("raft_is_leader", "1 if this master is the leader.", cluster.log.leads().into())?;
    let live = cluster.read(|_, topology| topology.alive().count() as u64);
    gauge("volume_servers_live", "Volume servers with a recent heartbeat.", live)?;
    let count = |is_counted: fn(VolumeStatus) -> bool| layouts.count(is_counted) as u64;
    let writable = count(|s| s == VolumeStatus::Writable);
    gauge("volumes_writable", "Volumes that accept new files.", writable)?;
    let read_only = count(|s| {
        !matches!(s, VolumeStatus::Writable | VolumeStatus::Closed | VolumeStatus::Creating)
    });
    let help = "Volumes that accept no new files, excluding closed ones.";
    gauge("volumes_read_only", help, read_only)?;
    let full = count(|s| s == VolumeStatus::OnServer(Condition::Full));
    gauge("volumes_full", "Volumes that have reached --volume-size-limit.", full)?;
    let closed = count(|s| s == VolumeStatus::Closed);
    gauge("volumes_closed", "Imported or restored volumes, which accept no new files.", closed)?;
    gauge("volume_slots_free", "Volumes that can still be created.", layouts.capacity.free_slots)?;
    let help = "Remaining capacity of writable volumes.";
    gauge("volumes_writable_bytes", help, layouts.capacity.writable_bytes)
}

fn encode_redundancy(encoder: &mut DescriptorEncoder, assessment: &Assessment) -> fmt::Result {
    let mut gauge = |name, help, value: usize| encode_gauge(encoder, name, help, value);
    gauge("volumes_unavailable", "Volumes that cannot be read", assessment.unavailable_volumes)?;
    let help = "Readable volumes with at least one missing replica";
    gauge("volumes_under_replicated", help, assessment.under_replicated_volumes)?;
    let help = "Further machine failures that every volume survives; on a single machine, \
                volume server failures";
    gauge("tolerated_failures", help, assessment.erasure_coding.tolerated_failures.unwrap_or(0))?;
    let help = "Further master failures that leave a quorum";
    gauge("tolerated_master_failures", help, assessment.tolerance.masters)
}

/// A figure that is not known has no sample.
fn encode_pending_copies(encoder: &mut DescriptorEncoder, assessment: &Assessment) -> fmt::Result {
    let mut family = |name, help, value: fn(CopyFigures) -> Option<u64>| {
        let pending = assessment.pending_copies.into_iter();
        let kinds = pending.flat_map(|it| [("repair", it.repairs), ("move", it.moves)]);
        let samples = kinds.filter_map(|(kind, figures)| Some((kind.to_owned(), value(figures)?)));
        encode_family(encoder, name, help, "kind", samples)
    };
    let help = "Bytes left to copy, by `kind`: `repair` or `move`";
    family("pending_copy_bytes", help, |it| Some(it.bytes_left))?;
    let help = "Recent rate of copying, by `kind`";
    family("pending_copy_bytes_per_second", help, |it| Some(it.bytes_per_sec.unwrap_or(0)))?;
    let help = "Time left, by `kind`. Absent while pending copies have no rate, or one is blocked";
    family("pending_copy_seconds", help, |it| if it.copies == 0 { Some(0) } else { it.secs_left })
}

fn encode_certificates(encoder: &mut DescriptorEncoder, cluster: &Cluster) -> fmt::Result {
    // Gateways may share an address.
    let mut earliest = BTreeMap::<String, u64>::new();
    for process in processes::list(cluster) {
        if let Some(secs) = process.info.certificate_expires_at_secs {
            let known = earliest.entry(process.address).or_insert(secs);
            *known = secs.min(*known);
        }
    }
    let help = "When the TLS certificate expires, by `server`";
    encode_family(encoder, "certificate_expiry_timestamp_seconds", help, "server", earliest)
}

fn encode_mirrors(
    encoder: &mut DescriptorEncoder,
    destinations: &[DestinationStatus],
) -> fmt::Result {
    let mirrors = destinations.iter().map(|destination| &destination.status);
    let ages = mirrors.clone().map(|mirror| (mirror.name.clone(), mirror.age_secs));
    let help = "Time since the last complete round of a mirror or named backup began, by `mirror`";
    encode_family(encoder, "mirror_age_seconds", help, "mirror", ages)?;
    let limits = mirrors.map(|mirror| (mirror.name.clone(), mirror.max_age_secs));
    let help = "The --max-age of a mirror or named backup, by `mirror`";
    encode_family(encoder, "mirror_max_age_seconds", help, "mirror", limits)
}

/// The number of findings for each code. A code that no longer occurs keeps its entry, with a count
/// of zero.
type CodeCounts = Mutex<BTreeMap<String, u64>>;

fn recount<'a>(
    counts: &CodeCounts,
    findings: impl IntoIterator<Item = &'a Finding>,
) -> BTreeMap<String, u64> {
    let mut counts = counts.lock();
    counts.values_mut().for_each(|count| *count = 0);
    for finding in findings {
        *counts.entry(finding.code.to_string()).or_default() += 1;
    }
    counts.clone()
}
