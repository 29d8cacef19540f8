//! The master's gauges in `/metrics`. Counts of volumes and servers, and leadership, are set on
//! every tick. Health is assessed for each scrape.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, atomic::AtomicU64},
};

use dulse_shared::{
    net::metrics::{Metrics, encode_family},
    wire::{Condition, mirror::MirrorStatus},
};
use parking_lot::Mutex;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::{
        family::Family,
        gauge::{ConstGauge, Gauge},
    },
};

use crate::{
    cluster::Cluster,
    health::{Assessor, processes},
    topology::Topology,
    volume_layout::{Layouts, VolumeStatus},
};

type Count = Gauge<u64, AtomicU64>;

/// The gauges that every tick sets.
pub(crate) struct Gauges {
    is_leader: Count,
    servers_live: Count,
    writable: Count,
    read_only: Count,
    full: Count,
    closed: Count,
    free_slots: Count,
    writable_bytes: Count,
}

impl Gauges {
    /// Adds them to the process' metrics.
    pub(crate) fn register(
        metrics: &Metrics,
        cluster: Arc<Cluster>,
        assessor: Arc<Assessor>,
    ) -> Self {
        let build: Family<[(&'static str, &'static str); 2], Count> = Family::default();
        let labels = [("role", "master"), ("version", env!("CARGO_PKG_VERSION"))];
        build.get_or_create(&labels).set(1);
        metrics.register(|registry| {
            registry.register("master_build_info", "Version of the running dulse binary", build);
        });
        let gauge = |name: &'static str, help: &'static str| {
            let gauge = Count::default();
            metrics.register(|registry| registry.register(name, help, gauge.clone()));
            gauge
        };
        let findings =
            Assessed { cluster, assessor, found: Mutex::default(), noticed: Mutex::default() };
        metrics.register(|registry| registry.register_collector(Box::new(findings)));
        Self {
            is_leader: gauge("raft_is_leader", "1 if this master is the leader"),
            servers_live: gauge("volume_servers_live", "Volume servers with a recent heartbeat"),
            writable: gauge("volumes_writable", "Volumes available for new assignments"),
            read_only: gauge("volumes_read_only", "Volumes that are read-only for any reason"),
            full: gauge("volumes_full", "Volumes at the size limit"),
            closed: gauge("volumes_closed", "Imported volumes, which accept no new needles"),

            free_slots: gauge("volume_slots_free", "Free volume slots"),
            writable_bytes: gauge(
                "volumes_writable_bytes",
                "Remaining capacity of writable volumes, in bytes",
            ),
        }
    }

    pub(crate) fn update(&self, cluster: &Cluster) {
        let layouts = cluster.layouts();
        self.is_leader.set(u64::from(cluster.log.leadership().is_leader));
        cluster.read(|_, topology| self.count_servers(topology));
        self.count_volumes(&layouts);
    }

    fn count_servers(&self, topology: &Topology) {
        self.servers_live.set(topology.alive().count() as u64);
    }

    fn count_volumes(&self, layouts: &Layouts) {
        let count = |is_counted: fn(VolumeStatus) -> bool| layouts.count(is_counted) as u64;
        self.writable.set(count(|s| s == VolumeStatus::Writable));
        self.full.set(count(|s| s == VolumeStatus::OnServer(Condition::Full)));
        self.closed.set(count(|s| s == VolumeStatus::Closed));
        self.read_only.set(count(|s| {
            !matches!(s, VolumeStatus::Writable | VolumeStatus::Closed | VolumeStatus::Creating)
        }));
        self.free_slots.set(layouts.capacity.free_slots);
        self.writable_bytes.set(layouts.capacity.writable_bytes);
    }
}

/// The metrics of the assessment. It is made for each scrape, because it looks at every volume.
struct Assessed {
    cluster: Arc<Cluster>,
    assessor: Arc<Assessor>,
    /// The count of each code. One that is no longer found stays, with a zero.
    found: Mutex<BTreeMap<String, u64>>,
    /// The same for notices.
    noticed: Mutex<BTreeMap<String, u64>>,
}

impl fmt::Debug for Assessed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Assessed")
    }
}

impl Collector for Assessed {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let assessment = self.assessor.latest();
        let gauges = [
            ("volumes_unavailable", "Volumes that cannot be read", assessment.unavailable_volumes),
            (
                "volumes_under_replicated",
                "Readable volumes with at least one missing replica",
                assessment.under_replicated_volumes,
            ),
            (
                "tolerated_failures",
                "Further failure domain losses that every volume survives",
                assessment.erasure_coding.tolerated_failures.unwrap_or(0),
            ),
            (
                "tolerated_master_failures",
                "Further master losses that leave a quorum",
                assessment.tolerance.masters,
            ),
        ];
        for (name, help, value) in gauges {
            let gauge = ConstGauge::new(value as i64);
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        encode_certificates(&mut encoder, &self.cluster)?;
        encode_mirrors(&mut encoder, &assessment.mirrors)?;
        let findings =
            recount(&self.found, assessment.health.findings.iter().map(|finding| &*finding.code));
        encode_family(
            &mut encoder,
            "health_findings",
            "Active health findings, by code",
            "code",
            findings,
        )?;
        let notices = recount(&self.noticed, assessment.notices.iter().map(|notice| &*notice.code));
        encode_family(&mut encoder, "health_notices", "Active notices, by code", "code", notices)
    }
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
    let help = "When the TLS certificate of each master, volume server and gateway expires";
    encode_family(encoder, "certificate_expiry_timestamp_seconds", help, "server", earliest)
}

fn encode_mirrors(encoder: &mut DescriptorEncoder, mirrors: &[MirrorStatus]) -> fmt::Result {
    let ages = mirrors.iter().map(|mirror| (mirror.name.clone(), mirror.age_secs));
    let help = "Time since the last complete round of each mirror began";
    encode_family(encoder, "mirror_age_seconds", help, "mirror", ages)?;
    let limits = mirrors.iter().map(|mirror| (mirror.name.clone(), mirror.max_age_secs));
    encode_family(
        encoder,
        "mirror_max_age_seconds",
        "The --max-age of each mirror",
        "mirror",
        limits,
    )
}

fn recount<'a>(
    counts: &Mutex<BTreeMap<String, u64>>,
    codes: impl Iterator<Item = &'a str>,
) -> BTreeMap<String, u64> {
    let mut counts = counts.lock();
    counts.values_mut().for_each(|count| *count = 0);
    for code in codes {
        *counts.entry(code.to_owned()).or_default() += 1;
    }
    counts.clone()
}
