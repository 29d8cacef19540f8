//! A store with one volume behind a listener, and requests to it.

use std::{
    num::NonZeroU64,
    path::Path,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use dulse_shared::{
    clock::Clock,
    id::{ClusterId, Collection, Cookie, Fid, NeedleKey, ReplicaPlacement, Ttl, VolumeId},
    net::{
        metrics::{Metrics, RequestMetrics},
        peer::PeerClient,
        port::Port,
        tasks::Tasks,
        token::TokenKeys,
        trust::TrustedClients,
    },
    wire::{DiskType, Epoch, FeatureLevel, Incarnation, Member, VolumeConfig, VolumeState},
};
use dulse_volume::{
    Masters, Replicator,
    config::{DirConfig, DirLimits, ReadMode},
    disk::{Disk, RealDisk, open_data_dirs},
    engine::{
        clock_trust::ClockTrust, lease::Lease, log::Outbox, metrics::EngineMetrics, open::Opener,
        retention::Retention, tombstones::TombstonePolicy, volume::Shared,
    },
    format::{NeedleMeta, NewNeedle, OffsetWidth},
    http::{HttpSettings, PublicPort},
    io::writer::{self, PutOutcome},
    maintenance::{Maintenance, Routine},
    store::Store,
};
use reqwest::{Client, Method, RequestBuilder, StatusCode, header::HeaderMap};
use serde_json::Value;
use tempfile::TempDir;
use tokio::{runtime::Handle, task::block_in_place};

/// 2026-11-22 00:00:00 UTC.
pub const NOW_SECS: u64 = 1_795_305_600;
/// The largest needle of the servers here.
pub const MAX_NEEDLE_BYTES: u64 = 4 << 20;
/// The run of every server here.
const RUN: Incarnation = Incarnation(1);

pub struct Server {
    _dir: TempDir,
    pub store: Store,
    pub maintenance: Maintenance,
    pub clock: Clock,
    tasks: Tasks,
    base: String,
    client: Client,
}

/// What came back.
pub struct Answer {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
}

impl Answer {
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }

    /// Whether it says that there is no such needle, and nothing else.
    pub fn is_absent(&self) -> bool {
        self.status == StatusCode::NOT_FOUND && self.body.is_empty()
    }

    /// The stable word of an error.
    pub fn code(&self) -> String {
        self.json()["code"].as_str().unwrap().to_owned()
    }
}

pub fn open_store(dir: &Path, clock: Clock) -> Store {
    let dirs = [DirConfig::at(dir).with_limits(DirLimits::NONE)];
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let dirs = open_data_dirs(&disk, &dirs).unwrap();
    dirs[0].raise_level(FeatureLevel::HIGHEST).unwrap();
    let shared = Shared {
        clock: clock.clone(),
        run: RUN,
        clock_trust: ClockTrust::new(clock),
        volume_size_limit_bytes: AtomicU64::new(30 << 30),
        max_needle_bytes: MAX_NEEDLE_BYTES,
        metrics: EngineMetrics::register(&Metrics::default()),
        outbox: Outbox::new().0,
        lease: Lease::default(),
        retention: Retention::default(),
        tombstones: TombstonePolicy::default(),
    };
    let default_width = OffsetWidth::Four;
    let opener = Opener { shared: Arc::new(shared), default_width };
    Store::open(dirs, opener).unwrap()
}

pub fn config(store: &Store, id: VolumeId, ttl: &str) -> VolumeConfig {
    VolumeConfig {
        id,
        collection: Collection::default(),
        placement: ReplicaPlacement::default(),
        ttl: ttl.parse::<Ttl>().unwrap(),
        disk: DiskType::default(),
        closed: false,
        epoch: Epoch(1),
        members: vec![Member { server: store.server(), run: RUN }],
        state: VolumeState::Writable,
        last_writable: None,
        coding: None,
    }
}

impl Server {
    /// A server with volume 3, and volume 4 whose needles live three days.
    pub async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let clock = Clock::manual(NOW_SECS * 1_000_000_000);
        let store = open_store(dir.path(), clock.clone());
        let cluster = ClusterId::from(1);
        store.join(cluster).unwrap();
        for (id, ttl) in [(3, ""), (4, "3d")] {
            let config = config(&store, VolumeId::new(id).unwrap(), ttl);
            store.create(cluster, config).unwrap();
        }
        Self::serve(dir, store, clock).await
    }

    pub async fn serve(dir: TempDir, store: Store, clock: Clock) -> Self {
        let metrics = Metrics::default();
        let requests = RequestMetrics::register(&metrics, "volume");
        let tasks = Tasks::new();
        let listener = Port::open("127.0.0.1", 0, "--port").await.unwrap();
        let url = listener.address.to_string();
        let routine = Routine {
            scrub_interval: None,
            scrub_bytes_per_sec: Some(NonZeroU64::MAX),
            quiet_after_start: Duration::ZERO,
            garbage_threshold: None,
        };
        let maintenance = Maintenance::new(store.clone(), routine, &clock, &metrics);
        maintenance.spawn(&tasks);
        let masters = Masters::new(vec!["127.0.0.1:1.2".parse().unwrap()]);
        masters.access.trust(TrustedClients::default());
        let port = PublicPort::new(HttpSettings {
            store: store.clone(),
            links: Replicator::new(
                store.clone(),
                PeerClient::new(None),
                tasks.clone(),
                NonZeroU64::MAX,
            ),
            maintenance: maintenance.clone(),
            clock: clock.clone(),
            metrics,
            traffic: Arc::default(),
            history: Arc::default(),
            tasks: tasks.clone(),
            masters: Arc::new(masters),
            tokens: TokenKeys::default(),
            authorities: None,
            read_mode: ReadMode::default(),
            url: url.clone(),
            public_url: "outside:80".to_owned(),
            max_needle_bytes: MAX_NEEDLE_BYTES,
        });
        // The listener measures with the machine's clock, whatever the volumes are told.
        listener.serve(port, requests, Clock::System, &tasks);
        let client = Client::builder().timeout(Duration::from_secs(20)).build().unwrap();
        Self { _dir: dir, store, maintenance, clock, tasks, base: format!("http://{url}"), client }
    }

    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.client.request(method, format!("{}{path}", self.base))
    }

    pub async fn send(&self, request: RequestBuilder) -> Answer {
        let response = request.send().await.unwrap();
        let status = response.status();
        let headers = response.headers().clone();
        Answer { status, headers, body: response.bytes().await.unwrap().to_vec() }
    }

    pub async fn get(&self, path: &str) -> Answer {
        self.send(self.request(Method::GET, path)).await
    }

    pub async fn read_with(&self, path: &str, name: &str, value: &str) -> Answer {
        self.send(self.request(Method::GET, path).header(name, value)).await
    }

    pub async fn head(&self, path: &str) -> Answer {
        self.send(self.request(Method::HEAD, path)).await
    }

    pub async fn put(&self, path: &str, data: &[u8]) -> Answer {
        self.send(self.request(Method::PUT, path).body(data.to_vec())).await
    }

    /// Stores a needle in volume 3 that is flagged as gzip whatever it holds, as other programs do.
    pub async fn put_flagged_gzip(&self, key: u64, cookie: Cookie, data: &[u8]) {
        let meta = NeedleMeta { is_gzipped: true, ..NeedleMeta::default() };
        self.put_needle(NeedleKey::new(key).unwrap(), cookie, data, meta).await;
    }

    /// Stores a chunk manifest in volume 3 as earlier releases and SeaweedFS do.
    pub async fn put_unchecked_manifest(&self, path: &str, data: &[u8]) {
        let Fid { key, cookie, .. } = path[1..].parse().unwrap();
        let meta = NeedleMeta { is_chunk_manifest: true, ..NeedleMeta::default() };
        self.put_needle(key, cookie, data, meta).await;
    }

    /// Stores a needle in volume 3 as it is given.
    pub async fn put_needle(&self, key: NeedleKey, cookie: Cookie, data: &[u8], meta: NeedleMeta) {
        let volume = self.store.volume(VolumeId::new(3).unwrap()).unwrap();
        let needle = NewNeedle {
            key,
            cookie,
            data: bytes::Bytes::copy_from_slice(data).into(),
            checksum: crc32c::crc32c(data),
            meta,
        };
        assert_eq!(writer::put(&volume, needle, false).await.unwrap(), PutOutcome::Stored);
    }

    pub async fn delete(&self, path: &str) -> Answer {
        self.send(self.request(Method::DELETE, path)).await
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.tasks.stop();
        // The runtime waits for the background workers, which are told by a task of its own.
        let drained = self.tasks.drain(Duration::from_secs(10));
        block_in_place(|| Handle::current().block_on(drained));
        self.store.close();
    }
}

pub fn gzip(data: &[u8]) -> Vec<u8> {
    use std::io::Write;
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(data).unwrap();
    encoder.finish().unwrap()
}

/// Bytes that gzip cannot make shorter.
pub fn noise(len: usize) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let next = |_| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[0]
    };
    (0..len).map(next).collect()
}
