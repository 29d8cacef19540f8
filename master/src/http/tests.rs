//! The routes of both ports in one process, with the replicated state in memory and a mock volume
//! server.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU32, AtomicUsize, Ordering},
};

use axum::{
    Json, Router,
    body::{Body, Bytes},
    extract::State,
    http::{HeaderMap, Method, Request, StatusCode, Uri},
    response::{IntoResponse, Response},
    routing::{any, post},
};
use dulse_master_core::{
    assign::Assigner,
    cluster::Cluster,
    control::{growth::Provisioner, liveness::Watches},
    health::Assessor,
    http::{HandlerContext, Relay, cluster_routes, public_router},
    testing::{
        InMemoryLog, LIMIT, cluster, dir, foreign, heartbeat, plain_layout, report, report_of,
        server,
    },
};
use dulse_master_raft::cluster_state::{
    Command,
    desired::{DefaultReplication, DesiredChange},
};
use dulse_shared::{
    clock::Clock,
    history::History,
    net::{
        call::CallClient,
        gateway::Caller,
        heartbeat::{HeartbeatReply, HeartbeatRequest, Refusal, ServerFacts},
        metrics::Metrics,
        peer::PeerClient,
        routes,
        tasks::Tasks,
        token::TokenKeys,
    },
    wire::{
        AssignResponse, Code, CreateVolume, FeatureLevel, Heartbeat, HeartbeatAnswer, Incarnation,
        JobPhase, Problem, ServerIdentity, StartVacuum, SubmitResponse, UploadResponse,
        VacuumReport, VolumeJob, VolumeReport, VolumeVacuum,
    },
};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tower::ServiceExt;

use super::{operator_routes, page_routes};

/// A needle may have this many bytes in these tests.
const MAX_NEEDLE_BYTES: u64 = 4 << 20;

/// A request that reached the fake volume server.
struct Arrived {
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
}

/// A volume server that creates volumes and accepts uploads.
#[derive(Default)]
struct FakeVolumeServer {
    /// That of the last heartbeat.
    identity: Mutex<Option<ServerIdentity>>,
    created: Mutex<Vec<VolumeReport>>,
    arrived: Mutex<Vec<Arrived>>,
    /// So many uploads are refused as read-only first.
    refusals: AtomicUsize,
    /// So many creations fail first.
    failing_creations: AtomicU32,
    /// The number of creations that fail with a full disk.
    full: AtomicU32,
    /// So many creations find it still joining.
    joining: AtomicU32,
    /// Vacuums that were asked for.
    vacuums: Mutex<Vec<StartVacuum>>,
    /// Polls until a vacuum is done.
    looks: AtomicU32,
    /// This many polls fail first.
    failing_looks: AtomicU32,
}

async fn start_vacuum(
    State(fake): State<Arc<FakeVolumeServer>>,
    Json(body): Json<StartVacuum>,
) -> Json<VacuumReport> {
    fake.vacuums.lock().push(body);
    vacuum_of(JobPhase::Waiting, 4)
}

async fn vacuum_report(State(fake): State<Arc<FakeVolumeServer>>) -> Response {
    let fails = |left: u32| left.checked_sub(1);
    if fake.failing_looks.try_update(Ordering::SeqCst, Ordering::SeqCst, fails).is_ok() {
        return (StatusCode::SERVICE_UNAVAILABLE, "not now").into_response();
    }
    let report = match fake.looks.fetch_sub(1, Ordering::SeqCst) {
        1 => vacuum_of(JobPhase::Idle, 5),
        _ => vacuum_of(JobPhase::Running, 4),
    };
    report.into_response()
}

fn vacuum_of(phase: JobPhase, completed: u64) -> Json<VacuumReport> {
    let volume = dulse_shared::id::VolumeId::new(1).unwrap();
    let collection = dulse_shared::id::Collection::default();
    let done_bytes = 0;
    let total_bytes = 8;
    let job = VolumeJob { volume, collection, phase, done_bytes, total_bytes, completed };
    Json(VacuumReport { volumes: vec![VolumeVacuum { job, last: None }] })
}

async fn create(
    State(fake): State<Arc<FakeVolumeServer>>,
    Json(body): Json<CreateVolume>,
) -> Response {
    assert_eq!(body.cluster, cluster());
    let fails = |left: u32| left.checked_sub(1);
    if fake.joining.try_update(Ordering::SeqCst, Ordering::SeqCst, fails).is_ok() {
        let body = json!({"error": "not joined yet", "code": "not_ready"});
        return (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response();
    }
    if fake.full.try_update(Ordering::SeqCst, Ordering::SeqCst, fails).is_ok() {
        let body = json!({"error": "no space", "code": "volume_full"});
        return (StatusCode::INSUFFICIENT_STORAGE, Json(body)).into_response();
    }
    let failing = &fake.failing_creations;
    if failing.try_update(Ordering::SeqCst, Ordering::SeqCst, fails).is_ok() {
        return (StatusCode::INTERNAL_SERVER_ERROR, "no").into_response();
    }
    let report = report_of(&body.config);
    fake.created.lock().push(report.clone());
    Json(report).into_response()
}

async fn upload(State(fake): State<Arc<FakeVolumeServer>>, request: Request<Body>) -> Response {
    let (head, body) = request.into_parts();
    let Ok(body) = body.collect().await else {
        return StatusCode::BAD_REQUEST.into_response();
    };
    let body = body.to_bytes();
    let size = body.len() as u64;
    fake.arrived.lock().push(Arrived {
        method: head.method,
        uri: head.uri,
        headers: head.headers,
        body,
    });
    let left = |left: usize| left.checked_sub(1);
    if fake.refusals.try_update(Ordering::SeqCst, Ordering::SeqCst, left).is_ok() {
        let body = json!({"error": "volume is read-only", "code": "volume_read_only"});
        return (StatusCode::SERVICE_UNAVAILABLE, Json(body)).into_response();
    }
    let response = UploadResponse {
        name: "a.txt".to_owned(),
        size,
        etag: "deadbeef".to_owned(),
        ..UploadResponse::default()
    };
    (StatusCode::CREATED, Json(response)).into_response()
}

/// A master and one volume server that may have reported.
struct Rig {
    public: Router,
    cluster_port: Router,
    log: Arc<InMemoryLog>,
    cluster: Arc<Cluster>,
    provisioner: Arc<Provisioner>,
    fake: Arc<FakeVolumeServer>,
    address: String,
    clock: Clock,
}

impl Rig {
    async fn new() -> Self {
        Self::with_leadership(true).await
    }

    async fn with_leadership(is_leader: bool) -> Self {
        let fake = Arc::new(FakeVolumeServer::default());
        let identity =
            async |State(fake): State<Arc<FakeVolumeServer>>| Json(*fake.identity.lock());
        let routes = Router::new()
            .route("/admin/identity", any(identity))
            .route("/admin/volume/create", post(create))
            .route("/admin/vacuum", post(start_vacuum).get(vacuum_report))
            .route("/{fid}", any(upload))
            .with_state(fake.clone());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let tasks = Tasks::new();
        tasks.spawn_contained(async move { axum::serve(listener, routes).await.unwrap() });
        let clock = Clock::manual(1_000_000_000_000);
        let log = Arc::new(InMemoryLog::founded(is_leader));
        let cluster = Arc::new(Cluster::new(log.clone(), Some(LIMIT), clock.clone()));
        let peers = PeerClient::new(None);
        let provisioner = Provisioner::new(cluster.clone(), peers.clone(), tasks.clone());
        let provisioner = Arc::new(provisioner);
        let assigner = Arc::new(Assigner::new(cluster.clone(), provisioner.clone()));
        let state = Arc::new(HandlerContext {
            s3_only: false,
            cluster: cluster.clone(),
            assignments: CallClient::new(
                PeerClient::new(None),
                dulse_master_core::assign::forward::ASSIGN,
            ),
            assigner,
            assessor: Arc::new(Assessor::new(cluster.clone(), provisioner.clone(), peers.clone())),
            relay: Relay::new(None, std::env::temp_dir(), Default::default()),
            watches: Watches::new(cluster.clone(), peers.clone(), tasks.clone()),
            peers,
            max_needle_bytes: MAX_NEEDLE_BYTES,
            tokens: TokenKeys::default(),
            access: String::new(),
            dir: "/master".into(),
            metrics: Metrics::default(),
            s3_port: OnceLock::new(),
            history: History::default(),
            s3_history: History::default(),
            forecaster: Default::default(),
            admin_key: None,
            tasks,
        });
        // Past the time in which a started master waits for servers to join.
        clock.advance(std::time::Duration::from_secs(10));
        Self {
            public: public_router(state.clone(), page_routes(&state)),
            cluster_port: cluster_routes(state, operator_routes()),
            log,
            cluster,
            provisioner,
            fake,
            address,
            clock,
        }
    }

    fn heartbeat(&self, seq: u64, slots: u32) -> Heartbeat {
        let volumes = self.fake.created.lock().clone();
        Heartbeat {
            seq,
            url: self.address.clone(),
            public_url: "files.example:80".to_owned(),
            cluster_url: self.address.clone(),
            dirs: vec![dir(slots, u32::try_from(volumes.len()).unwrap())],
            ..heartbeat(1, volumes)
        }
    }

    async fn join(&self, slots: u32) {
        self.beat(&self.heartbeat(1, slots)).await.unwrap();
    }

    async fn reply(&self, heartbeat: &Heartbeat) -> Result<HeartbeatReply, Problem> {
        let server = heartbeat.server;
        let incarnation = heartbeat.incarnation;
        *self.fake.identity.lock() = Some(ServerIdentity { server, incarnation });
        let body = HeartbeatRequest { report: heartbeat.clone(), facts: ServerFacts::default() };
        let request = Request::post(routes::HEARTBEAT.target())
            .header("content-type", "application/json")
            .header("dulse-feature-level", FeatureLevel::HIGHEST.0)
            .body(Body::from(serde_json::to_vec(&body).unwrap()));
        let answered = self.cluster_port.clone().oneshot(request.unwrap());
        let (_, _, body) = read(answered.await.unwrap()).await?;
        Ok(serde_json::from_slice(&body).unwrap())
    }

    async fn beat(&self, heartbeat: &Heartbeat) -> Result<HeartbeatAnswer, Problem> {
        Ok(self.reply(heartbeat).await?.unwrap().answer)
    }

    async fn ask(
        &self,
        mut request: Request<Body>,
    ) -> Result<(StatusCode, HeaderMap, Bytes), Problem> {
        request.extensions_mut().insert(Caller::Trusted);
        read(self.public.clone().oneshot(request).await.unwrap()).await
    }

    async fn fetch(&self, path: &str) -> Result<Value, Problem> {
        let (_, headers, body) = self.ask(Request::get(path).body(Body::empty()).unwrap()).await?;
        assert_eq!(headers["content-type"], "application/json", "{path}");
        Ok(serde_json::from_slice(&body).unwrap())
    }

    async fn assign(&self, query: &str) -> Result<AssignResponse, Problem> {
        let response = self.fetch(&format!("/dir/assign{query}")).await?;
        Ok(serde_json::from_value(response).unwrap())
    }

    async fn submit(&self, body: impl Into<Body>) -> Result<SubmitResponse, Problem> {
        self.submit_with("/submit", &[("content-type", "text/plain")], body).await
    }

    async fn submit_with(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> Result<SubmitResponse, Problem> {
        let mut request = Request::post(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (status, _, body) = self.ask(request.body(body.into()).unwrap()).await?;
        assert_eq!(status, StatusCode::CREATED);
        Ok(serde_json::from_slice(&body).unwrap())
    }

    /// Waits until no growth is under way, on however slow a machine; how many volumes there are.
    async fn at_rest(&self) -> usize {
        while self.provisioner.is_growing() {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        self.cluster.log.read(|state| state.volumes.len())
    }

    /// Waits until the growth that an assignment began has created `count` volumes.
    async fn grown(&self, count: usize) {
        for _ in 0..500 {
            if self.fake.created.lock().len() >= count {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        panic!("the layout did not grow to {count} volumes");
    }
}

async fn read(mut response: Response) -> Result<(StatusCode, HeaderMap, Bytes), Problem> {
    if let Some(problem) = response.extensions_mut().remove::<Problem>() {
        assert_eq!(response.status().as_u16(), problem.code.status());
        return Err(problem);
    }
    let (head, body) = response.into_parts();
    Ok((head.status, head.headers, body.collect().await.unwrap().to_bytes()))
}

#[tokio::test]
async fn the_first_assignment_creates_volumes_and_reserves_the_requested_keys() {
    let rig = Rig::new().await;
    rig.join(20).await;
    let assigned = rig.assign("?count=3&writableVolumeCount=7").await.unwrap();
    assert_eq!(assigned.count, 3);
    assert_eq!(assigned.url, rig.address);
    assert_eq!(assigned.public_url, "files.example:80");
    let first = assigned.fid;
    let next = rig.assign("").await.unwrap();
    assert_eq!(next.count, 1);
    let next = next.fid;
    assert_eq!(next.key.as_u64(), first.key.as_u64() + 3, "three keys were taken");
    rig.grown(7).await;
}

fn implicit_default(placement: &str) -> DesiredChange {
    let default = DefaultReplication { placement: placement.parse().unwrap(), is_implicit: true };
    DesiredChange::RecordReplication { default }
}

#[tokio::test]
async fn no_volume_is_created_under_a_default_that_has_just_been_replaced() {
    for request in ["/dir/assign", "/vol/grow?count=1"] {
        let rig = Rig::new().await;
        rig.join(20).await;
        rig.cluster.change_default(implicit_default("000")).await.unwrap();
        // The raise is committed after the request has read the default, and before its growth.
        let planning = rig.cluster.planning.lock().await;
        let raise = rig.cluster.change_default(implicit_default("001"));
        let (raised, response, ()) = tokio::join!(raise, rig.fetch(request), async {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            drop(planning);
        });
        raised.unwrap();
        assert_eq!(rig.at_rest().await, 0, "{request}");
        let problem = response.unwrap_err();
        assert!(problem.message.contains("001"), "{request}: {problem}");
    }
}

#[tokio::test]
async fn an_assignment_grows_the_new_default_if_that_rose_during_its_growth() {
    // Which of two simultaneous events wakes the assignment is random.
    for _ in 0..10 {
        let rig = Rig::new().await;
        rig.join(20).await;
        rig.cluster.change_default(implicit_default("000")).await.unwrap();
        rig.fake.joining.store(u32::MAX, Ordering::SeqCst);
        let (assigned, ()) = tokio::join!(rig.assign(""), async {
            while rig.fake.joining.load(Ordering::SeqCst) == u32::MAX {
                tokio::task::yield_now().await;
            }
            // So that the assignment has seen the new volume, and the raise does not wake it.
            rig.cluster.refresh();
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            rig.cluster.change_default(implicit_default("001")).await.unwrap();
            rig.fake.joining.store(0, Ordering::SeqCst);
        });
        let problem = assigned.unwrap_err();
        assert!(problem.message.contains("001"), "{problem}");
    }
}

#[tokio::test]
async fn a_caller_that_missed_the_end_of_a_growth_begins_no_other() {
    let rig = Rig::new().await;
    rig.join(20).await;
    let seen = rig.cluster.layouts();
    rig.assign("").await.unwrap();
    assert_eq!(rig.at_rest().await, 1);
    let (anywhere, demand) = Default::default();
    assert!(rig.provisioner.grow(&seen, &plain_layout(), &anywhere, demand).is_none());
    assert_eq!(rig.at_rest().await, 1);
}

#[tokio::test]
async fn a_volume_with_an_assigned_fid_no_longer_counts_as_empty() {
    let rig = Rig::new().await;
    rig.join(20).await;
    let id = rig.assign("").await.unwrap().fid.volume;
    assert!(rig.cluster.log.read(|state| !state.unmade.contains(&id)));
}

#[tokio::test]
async fn a_server_that_is_still_joining_is_waited_for() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.fake.joining.store(5, Ordering::SeqCst);
    let first = rig.assign("").await.unwrap().fid;
    assert_eq!(first.volume.as_u32(), 1, "the first volume, not the next one");
}

#[tokio::test]
async fn concurrent_first_assignments_share_one_growth_and_get_distinct_fids() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.fake.failing_creations.store(2, Ordering::SeqCst);
    let asked =
        futures_util::future::join_all((0..50).map(|_| rig.assign("?writableVolumeCount=7")));
    let fids: std::collections::HashSet<dulse_shared::id::Fid> =
        asked.await.into_iter().map(|assigned| assigned.unwrap().fid).collect();
    assert_eq!(fids.len(), 50);
    rig.grown(5).await;
    let ids = rig.cluster.log.read(|state| state.volumes.len());
    assert_eq!(ids, 7, "one growth for all");
    // A failed creation is retried after its delay, without any request.
    rig.clock.advance(std::time::Duration::from_secs(6));
    rig.beat(&rig.heartbeat(2, 20)).await.unwrap();
    for _ in 0..500 {
        rig.provisioner.complete_creations().await;
        if rig.fake.created.lock().len() == 7 {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    panic!("interrupted creations were not completed");
}

#[tokio::test]
async fn an_assignment_without_capacity_names_the_remedy_and_works_once_a_server_joins() {
    let rig = Rig::new().await;
    let problem = rig.assign("").await.unwrap_err();
    assert_eq!(problem.code, Code::NoWritableVolume);
    assert!(problem.message.starts_with("no volume server is connected"), "{problem}");
    rig.join(0).await;
    let problem = rig.assign("").await.unwrap_err();
    assert_eq!(problem.code, Code::NoWritableVolume);
    assert!(
        problem.message.ends_with("raise --max-volumes there, or add a volume server"),
        "{problem}"
    );
    let problem = rig.assign("?disk=ssd").await.unwrap_err();
    assert!(problem.message.contains("no volume server has a disk of type \"ssd\""), "{problem}");
    let another = Heartbeat { server: server(2), ..rig.heartbeat(1, 1) };
    rig.beat(&another).await.unwrap();
    rig.assign("").await.unwrap();
    rig.grown(1).await;
}

#[tokio::test]
async fn unsatisfiable_or_malformed_assignments_are_refused_and_create_no_volume() {
    let rig = Rig::new().await;
    rig.join(20).await;
    for (query, code) in [
        ("?replication=001", Code::NoWritableVolume),
        ("?replication=abc", Code::BadRequest),
        ("?ttl=3x", Code::BadRequest),
        ("?collection=a/b", Code::BadRequest),
        ("?count=99999999999", Code::BadRequest),
    ] {
        assert_eq!(rig.assign(query).await.unwrap_err().code, code, "{query}");
    }
    assert!(rig.fake.created.lock().is_empty(), "nothing grew");
    let body = "collection=pics&count=2";
    let request = Request::post("/dir/assign?replication=000&dataCenter=&x=y")
        .header("content-type", "application/x-www-form-urlencoded");
    let (_, _, body) = rig.ask(request.body(Body::from(body)).unwrap()).await.unwrap();
    let assigned: AssignResponse = serde_json::from_slice(&body).unwrap();
    assert_eq!(assigned.count, 2);
    let collection = rig.fake.created.lock()[0].collection.clone();
    assert_eq!(collection.as_str(), "pics");
}

/// The creation of a volume on server 1.
fn creation(collection: &str) -> Command {
    let layout = plain_layout();
    Command::CreateVolumes {
        collection: collection.parse().unwrap(),
        placement: layout.placement,
        ttl: layout.ttl,
        disk: layout.disk,
        members: vec![vec![(server(1), Incarnation(1))]],
    }
}

/// A volume server in another location, which creates volumes too.
fn elsewhere(rig: &Rig, n: u128, (data_center, rack): (&str, &str), slots: u32) -> Heartbeat {
    Heartbeat {
        cluster_url: rig.address.clone(),
        data_center: data_center.to_owned(),
        rack: rack.to_owned(),
        dirs: vec![dir(slots, 0)],
        ..heartbeat(n, vec![])
    }
}

#[tokio::test]
async fn an_assignment_honours_the_requested_data_center_rack_and_server() {
    let rig = Rig::new().await;
    assert_eq!(rig.assign("?rack=r1").await.unwrap_err().code, Code::NoWritableVolume);
    rig.beat(&elsewhere(&rig, 2, ("dc1", "r1"), 20)).await.unwrap();
    rig.beat(&elsewhere(&rig, 3, ("dc1", "r2"), 20)).await.unwrap();
    rig.beat(&elsewhere(&rig, 4, ("dc2", "r1"), 0)).await.unwrap();
    for (query, url) in [
        ("?rack=r2", "127.0.0.1:8083"),
        ("?dataCenter=dc1&rack=r1", "127.0.0.1:8082"),
        ("?dataNode=127.0.0.1:8083", "127.0.0.1:8083"),
    ] {
        for _ in 0..20 {
            assert_eq!(rig.assign(query).await.unwrap().url, url, "{query}");
        }
    }
    let full = rig.assign("?dataCenter=dc2").await.unwrap_err();
    assert_eq!(full.code, Code::NoWritableVolume);
    assert!(full.message.contains("the volume limit is reached on 127.0.0.1:8084"), "{full}");
    for unknown in ["?dataCenter=dc3", "?rack=r3", "?rack=r2&dataNode=127.0.0.1:8082"] {
        let problem = rig.assign(unknown).await.unwrap_err();
        assert_eq!(problem.code, Code::BadRequest, "{unknown}");
        assert!(problem.message.starts_with("no volume server matches "), "{problem}");
        let request = Request::post(format!("/submit{unknown}")).body(Body::from("x")).unwrap();
        assert_eq!(rig.ask(request).await.unwrap_err().code, Code::BadRequest, "{unknown}");
    }
    assert!(rig.fake.arrived.lock().is_empty(), "nothing was stored");
}

#[tokio::test]
async fn a_layout_grows_by_the_requested_number_of_volumes() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.assign("?writableVolumeCount=3").await.unwrap();
    rig.grown(3).await;
    let volumes = || rig.cluster.log.read(|state| state.volumes.len());
    assert_eq!(volumes(), 3);
    let grown = rig.fetch("/vol/grow?count=5&collection=pics").await.unwrap();
    assert_eq!(grown, json!({"count": 5}));
    assert_eq!((volumes(), rig.fake.created.lock().len()), (8, 8));
    let problem = rig.fetch("/vol/grow?count=100").await.unwrap_err();
    assert_eq!(problem.code, Code::NoWritableVolume);
    assert!(problem.message.contains("capacity for only 12 of the 100"), "{problem}");
    for (query, code) in [
        ("", Code::BadRequest),
        ("?count=0", Code::BadRequest),
        ("?count=x", Code::BadRequest),
        ("?count=1&rack=nowhere", Code::BadRequest),
        ("?count=1&replication=001", Code::NoWritableVolume),
    ] {
        let problem = rig.fetch(&format!("/vol/grow{query}")).await.unwrap_err();
        assert_eq!(problem.code, code, "{query}");
    }
    assert_eq!(volumes(), 8, "nothing was made of what was refused");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn assigns_that_nobody_uses_neither_run_out_nor_use_up_the_slots() {
    let rig = Rig::new().await;
    rig.join(1000).await;
    for n in 0..30_000 {
        if n % 500 == 0 {
            // Another volume's turn.
            rig.clock.advance(std::time::Duration::from_millis(20));
        }
        rig.assign("").await.unwrap_or_else(|problem| panic!("assign {n}: {problem}"));
        // Otherwise the machine's speed would decide how many assigns a growth sees.
        rig.at_rest().await;
    }
    let volumes = || rig.cluster.log.read(|state| state.volumes.len());
    let grown = rig.at_rest().await;
    assert!((2..=15).contains(&grown), "{grown} volumes");
    for _ in 0..10 {
        rig.clock.advance(std::time::Duration::from_secs(1));
        rig.beat(&Heartbeat { since: 0, ..rig.heartbeat(2, 1000) }).await.unwrap();
        for _ in 0..1000 {
            rig.assign("").await.unwrap();
        }
    }
    assert_eq!(volumes(), grown, "they were forgotten");
}

#[tokio::test]
async fn nobody_waits_when_all_volumes_become_nearly_full_at_once() {
    let rig = Rig::new().await;
    rig.join(40).await;
    rig.assign("?writableVolumeCount=7").await.unwrap();
    rig.grown(7).await;
    for report in rig.fake.created.lock().iter_mut() {
        report.size_bytes = LIMIT / 100 * 95;
    }
    rig.beat(&rig.heartbeat(2, 40)).await.unwrap();
    rig.cluster.tick();
    // No creation succeeds at first, so an assignment that waited for one would take long.
    rig.fake.failing_creations.store(7, Ordering::SeqCst);
    let assigned = rig.assign("").await.unwrap();
    let fid = assigned.fid;
    assert!(fid.volume.as_u32() <= 7, "one of those that are there");
    let asked = || rig.cluster.log.read(|state| state.volumes.len());
    for _ in 0..500 {
        if asked() > 7 {
            return;
        }
        // The first growth may still have been running, and the first assignment have joined it.
        assert!(rig.assign("").await.unwrap().fid.volume.as_u32() <= 7);
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    panic!("the layout did not grow ahead of need");
}

#[tokio::test]
async fn early_growth_that_lacked_capacity_is_retried_when_a_server_joins() {
    let rig = Rig::new().await;
    rig.join(1).await;
    rig.assign("").await.unwrap();
    rig.grown(1).await;
    rig.fake.created.lock()[0].size_bytes = LIMIT / 100 * 95;
    rig.beat(&rig.heartbeat(2, 1)).await.unwrap();
    rig.cluster.tick();
    let volumes = || rig.cluster.log.read(|state| state.volumes.len());
    for _ in 0..5 {
        rig.assign("").await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    assert_eq!(volumes(), 1, "there is no room to grow ahead");
    // Time stands still: the pause after a failure is not over.
    rig.beat(&elsewhere(&rig, 2, ("dc1", "r1"), 8)).await.unwrap();
    rig.assign("").await.unwrap();
    rig.grown(2).await;
}

#[tokio::test]
async fn a_server_that_could_not_make_a_volume_gets_others_once_it_is_restarted() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.fake.failing_creations.store(1, Ordering::SeqCst);
    rig.assign("").await.unwrap_err();
    let refused = rig.assign("").await.unwrap_err();
    assert!(refused.message.contains("creation is failing on 1 of 1 volume servers"), "{refused}");
    let restarted = Heartbeat { incarnation: Incarnation(2), ..rig.heartbeat(1, 20) };
    rig.beat(&restarted).await.unwrap();
    rig.assign("").await.unwrap();
}

#[tokio::test]
async fn a_new_volume_whose_server_has_just_filled_up_is_given_up() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.fake.full.store(1, Ordering::SeqCst);
    rig.assign("").await.unwrap_err();
    assert_eq!(rig.cluster.log.read(|state| state.volumes.len()), 0);
    // The server is not taken for faulty.
    rig.assign("").await.unwrap();
}

#[tokio::test]
async fn a_follower_that_lags_does_not_call_a_reported_volume_absent() {
    let rig = Rig::with_leadership(false).await;
    rig.beat(&dulse_master_core::testing::heartbeat(
        1,
        vec![dulse_master_core::testing::report(5)],
    ))
    .await
    .unwrap();
    assert_eq!(rig.fetch("/5,01637037d6").await.unwrap_err().code, Code::NotReady);
    // It knows no leader, which may have created this one.
    assert_eq!(rig.fetch("/6,01637037d6").await.unwrap_err().code, Code::NotReady);
}

#[tokio::test]
async fn an_assignment_with_a_data_size_avoids_volumes_that_lack_the_space() {
    let rig = Rig::new().await;
    rig.join(2).await;
    rig.assign("?writableVolumeCount=2").await.unwrap();
    rig.grown(2).await;
    for (report, capacity) in rig.fake.created.lock().iter_mut().zip([100_000, 300_000]) {
        report.size_bytes = LIMIT - capacity;
    }
    rig.beat(&rig.heartbeat(2, 2)).await.unwrap();
    rig.cluster.tick();
    let full = rig.fake.created.lock()[0].id;
    for _ in 0..50 {
        // What was assigned and never written is forgotten.
        rig.clock.advance(std::time::Duration::from_millis(3_010));
        let assigned = rig.assign("?dataSize=120000").await.unwrap();
        assert_ne!(assigned.fid.volume, full);
    }
}

#[tokio::test]
#[ignore = "exhaustive"]
async fn exhaustive_mistyped_collections_make_only_so_many_empty_volumes() {
    let rig = Rig::new().await;
    rig.join(2_000).await;
    rig.fetch("/vol/grow?count=999").await.unwrap();
    rig.assign("?collection=one").await.unwrap();
    rig.at_rest().await;
    let refused = rig.assign("?collection=two").await.unwrap_err();
    assert!(refused.message.contains("empty volumes is reached (1000 in other"), "{refused}");
    rig.assign("?collection=one").await.unwrap();
    rig.fake.created.lock()[0].live_needles = 1;
    rig.beat(&rig.heartbeat(2, 2_000)).await.unwrap();
    rig.cluster.tick();
    rig.assign("?collection=two").await.unwrap();
}

#[tokio::test]
async fn volume_creation_finishes_after_its_client_disconnects() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.fake.joining.store(1_000, Ordering::SeqCst);
    let is_asked = async {
        while rig.fake.joining.load(Ordering::SeqCst) == 1_000 {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        grown = rig.fetch("/vol/grow?count=1") => panic!("{grown:?}"),
        () = is_asked => rig.fake.joining.store(0, Ordering::SeqCst),
    }
    rig.provisioner.complete_creations().await;
    rig.grown(1).await;
}

#[tokio::test]
async fn a_growth_is_not_reported_while_the_background_still_creates_one_of_its_volumes() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.fake.joining.store(1_000, Ordering::SeqCst);
    let background = async {
        while rig.fake.joining.load(Ordering::SeqCst) == 1_000 {
            tokio::task::yield_now().await;
        }
        let mut completion = Box::pin(rig.provisioner.complete_creations());
        assert!(futures_util::poll!(&mut completion).is_pending());
        rig.fake.joining.store(0, Ordering::SeqCst);
        // The creation of volume 2 stands still, and is then given up.
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
    };
    let growth = async {
        rig.fetch("/vol/grow?count=2").await.unwrap();
        assert!(rig.fake.created.lock().iter().any(|report| report.id.as_u32() == 2));
    };
    tokio::join!(background, growth);
}

#[tokio::test]
#[ignore = "scenario"]
async fn scenario_an_assignment_outlasts_a_slow_growth() {
    let rig = Rig::new().await;
    rig.join(20).await;
    let planning = rig.cluster.planning.lock().await;
    let delay = async {
        tokio::time::sleep(std::time::Duration::from_secs(11)).await;
        drop(planning);
    };
    tokio::join!(rig.assign(""), delay).0.unwrap();
}

#[tokio::test]
async fn parameters_in_a_multipart_form_are_refused_and_not_overlooked() {
    let rig = Rig::new().await;
    rig.join(20).await;
    let form = "--b\r\nContent-Disposition: form-data; name=\"count\"\r\n\r\n5\r\n--b--\r\n";
    let request =
        Request::post("/dir/assign").header("content-type", "multipart/form-data; boundary=b");
    let problem = rig.ask(request.body(Body::from(form)).unwrap()).await.unwrap_err();
    assert_eq!(problem.code, Code::BadRequest);
    assert!(problem.message.contains("multipart"), "{problem}");
}

#[tokio::test]
async fn only_the_leader_assigns() {
    let rig = Rig::with_leadership(false).await;
    rig.join(20).await;
    assert_eq!(rig.assign("").await.unwrap_err().code, Code::NoLeader);
    assert_eq!(rig.submit("x").await.unwrap_err().code, Code::NoLeader);
    assert!(!rig.beat(&rig.heartbeat(2, 20)).await.unwrap().is_leader);
}

#[tokio::test]
async fn a_follower_waits_for_a_volume_that_it_has_only_just_heard_of() {
    let rig = Rig::with_leadership(false).await;
    rig.join(20).await;
    rig.log.apply(&creation(""));
    let reported = Heartbeat { volumes: vec![report(1)], ..rig.heartbeat(2, 20) };
    let (found, last_seen) = tokio::join!(rig.fetch("/dir/lookup?volumeId=1"), rig.beat(&reported));
    last_seen.unwrap();
    assert_eq!(found.unwrap()["volumeId"], "1");
}

#[tokio::test]
async fn a_lookup_waits_for_a_member_that_is_readmitting_its_replica() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.log.apply(&creation(""));
    let own = dulse_shared::wire::ForeignVolume { is_own: true, ..foreign(1, "000") };
    rig.beat(&Heartbeat { foreign: vec![own], ..rig.heartbeat(2, 20) }).await.unwrap();
    let reported = Heartbeat { volumes: vec![report(1)], ..rig.heartbeat(3, 20) };
    let (found, last_seen) = tokio::join!(rig.fetch("/dir/lookup?volumeId=1"), rig.beat(&reported));
    last_seen.unwrap();
    assert_eq!(found.unwrap()["volumeId"], "1");
}

#[tokio::test]
async fn a_lookup_waits_for_the_layouts_to_list_a_reported_replica() {
    for is_leader in [true, false] {
        let rig = Rig::with_leadership(is_leader).await;
        rig.log.apply(&creation(""));
        rig.cluster.refresh();
        let reported = Heartbeat { volumes: vec![report(1)], ..rig.heartbeat(1, 20) };
        // As when the rebuild is deferred, or ends after the lookup has read the layouts.
        rig.cluster.update_topology(|topology, now| {
            topology.receive(reported, now).unwrap();
            ((), dulse_master_core::topology::TopologyChange::Sizes)
        });
        let rebuild = async { rig.cluster.tick() };
        let (found, ()) = tokio::join!(biased; rig.fetch("/dir/lookup?volumeId=1"), rebuild);
        assert_eq!(found.unwrap()["volumeId"], "1");
    }
}

#[tokio::test]
async fn lookup_says_exactly_what_strict_clients_accept() {
    let rig = Rig::new().await;
    rig.join(20).await;
    let fid = rig.assign("").await.unwrap().fid;
    let id = fid.volume.to_string();
    let location = json!({"url": rig.address, "publicUrl": "files.example:80"});
    let expected = json!({"volumeId": id, "locations": [location]});
    for query in [format!("volumeId={id}"), format!("volumeId={fid}"), format!("fileId={fid}")] {
        let response = rig.fetch(&format!("/dir/lookup?{query}")).await.unwrap();
        assert_eq!(response, expected, "{query}");
    }
    let verbose = rig.fetch(&format!("/dir/lookup?volumeId={id}&verbose=true")).await.unwrap();
    assert_eq!(verbose["locations"][0]["dataCenter"], "DefaultDataCenter");
    assert_eq!(verbose["epoch"], 1);
    for (query, code) in [
        ("volumeId=999", Code::VolumeNotFound),
        ("volumeId=abc", Code::VolumeNotFound),
        ("", Code::BadRequest),
    ] {
        let problem = rig.fetch(&format!("/dir/lookup?{query}")).await.unwrap_err();
        assert_eq!(problem.code, code, "{query}");
    }
    for _ in 0..6 {
        rig.clock.advance(std::time::Duration::from_millis(500));
        rig.cluster.tick();
    }
    let problem = rig.fetch(&format!("/dir/lookup?volumeId={id}")).await.unwrap_err();
    assert_eq!(problem.code, Code::VolumeUnavailable, "its server is silent");
    assert!(problem.message.contains("no server with a current replica"), "{}", problem.message);
}

#[tokio::test]
async fn a_fid_is_redirected_whatever_the_method_and_the_query_is_kept() {
    let rig = Rig::new().await;
    rig.join(20).await;
    let fid = rig.assign("").await.unwrap().fid;
    for method in [Method::GET, Method::HEAD, Method::PUT, Method::DELETE] {
        let request = Request::builder().method(method).uri(format!("/{fid}.jpg?dl=1&width=3"));
        let (status, headers, _) = rig.ask(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(status, StatusCode::TEMPORARY_REDIRECT);
        let expected = format!("http://files.example:80/{fid}.jpg?dl=1&width=3");
        assert_eq!(headers["location"], expected);
    }
    for (path, code) in [
        ("/3,zz", Code::BadFid),
        ("/999,01637037d6", Code::VolumeNotFound),
        ("/no/such/route", Code::NoRoute),
    ] {
        assert_eq!(rig.fetch(path).await.unwrap_err().code, code, "{path}");
    }
}

#[tokio::test]
async fn submit_forwards_the_body_unchanged_and_returns_its_fid_and_url() {
    let rig = Rig::new().await;
    rig.join(20).await;
    let body = "--b\r\nContent-Disposition: form-data; name=\"x\"; filename=\"a\"\r\n\r\nhello\r\n--b--\r\n";
    let headers = [
        ("content-type", "multipart/form-data; boundary=b"),
        ("content-length", &body.len().to_string()),
        ("seaweed-owner", "me"),
        ("authorization", "secret"),
    ];
    let submitted = rig.submit_with("/submit?ts=77&collection=c", &headers, body).await.unwrap();
    assert_eq!(submitted.file_url, format!("files.example:80/{}", submitted.fid));
    assert_eq!((submitted.etag.as_str(), submitted.size), ("deadbeef", body.len() as u64));
    let arrived = rig.fake.arrived.lock();
    let [arrived] = arrived.as_slice() else { panic!("one upload") };
    assert_eq!(arrived.body, body);
    assert_eq!(arrived.method, Method::POST);
    assert_eq!(arrived.uri.to_string(), format!("/{}?ts=77", submitted.fid));
    assert_eq!(arrived.headers["content-type"], "multipart/form-data; boundary=b");
    assert_eq!(arrived.headers["seaweed-owner"], "me");
    assert!(!arrived.headers.contains_key("authorization"));
}

#[tokio::test]
async fn a_small_body_is_offered_to_another_volume_when_the_first_refuses() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.assign("?writableVolumeCount=7").await.unwrap();
    rig.grown(7).await;
    rig.fake.refusals.store(2, Ordering::SeqCst);
    let small = [("content-length", "5")];
    let submitted = rig.submit_with("/submit", &small, "hello").await.unwrap();
    let arrived = rig.fake.arrived.lock();
    let volumes: std::collections::HashSet<_> =
        arrived.iter().map(|a| a.uri.path().split(',').next().unwrap().to_owned()).collect();
    assert_eq!((arrived.len(), volumes.len()), (3, 3), "each another volume");
    assert!(arrived.iter().all(|arrived| arrived.body == "hello"));
    assert_eq!(arrived[2].uri.path(), format!("/{}", submitted.fid));
}

#[tokio::test]
async fn a_refused_stream_is_sent_again() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.fake.refusals.store(1, Ordering::SeqCst);
    let chunks = futures_util::stream::iter((0..5).map(|n| Ok::<_, std::io::Error>(vec![n; 9])));
    assert_eq!(rig.submit(Body::from_stream(chunks)).await.unwrap().size, 45);
    let arrived = rig.fake.arrived.lock();
    let [refused, stored] = arrived.as_slice() else { panic!("two uploads") };
    assert_eq!(refused.body, stored.body);
}

#[tokio::test]
async fn a_body_beyond_the_limit_is_refused_at_once_or_in_the_middle() {
    let rig = Rig::new().await;
    rig.join(20).await;
    let told = [("content-length", "99999999999")];
    let problem = rig.submit_with("/submit", &told, "x").await.unwrap_err();
    assert_eq!(problem.code, Code::TooLarge);
    let chunk = || Ok::<_, std::io::Error>(vec![7; 1 << 20]);
    let read = Arc::new(AtomicUsize::new(0));
    let counted = read.clone();
    let long = futures_util::stream::iter((0..40).map(move |_| {
        counted.fetch_add(1, Ordering::SeqCst);
        chunk()
    }));
    // A gzip body cannot be split.
    let gzip = [("content-type", "text/plain"), ("content-encoding", "gzip")];
    let problem = rig.submit_with("/submit", &gzip, Body::from_stream(long)).await.unwrap_err();
    assert_eq!(problem.code, Code::TooLarge);
    assert_eq!(read.swap(0, Ordering::SeqCst), 40, "read on, so that the client sees the answer");
    assert!(rig.fake.arrived.lock().is_empty(), "nothing arrived whole");
    for path in ["/submit?ttl=x", "/submit?dataCenter=mistyped"] {
        let counted = read.clone();
        let refused = futures_util::stream::iter((0..40).map(move |_| {
            counted.fetch_add(1, Ordering::SeqCst);
            chunk()
        }));
        let problem = rig.submit_with(path, &[], Body::from_stream(refused)).await;
        assert_eq!(problem.unwrap_err().code, Code::BadRequest, "{path}");
        assert_eq!(read.swap(0, Ordering::SeqCst), 40, "{path}");
    }
    let fits = futures_util::stream::iter((0..4).map(move |_| chunk()));
    let submitted = rig.submit(Body::from_stream(fits)).await.unwrap();
    assert_eq!(submitted.size, MAX_NEEDLE_BYTES);
}

#[tokio::test]
async fn a_volume_server_of_another_cluster_is_refused_with_both_names() {
    let rig = Rig::new().await;
    let stranger = Heartbeat {
        cluster: Some(dulse_shared::id::ClusterId::from(0xabc)),
        ..rig.heartbeat(1, 8)
    };
    let Ok(Err(Refusal::OtherCluster(message))) = rig.reply(&stranger).await else { panic!() };
    for part in [cluster().to_string(), "0abc".to_owned(), "--master".to_owned()] {
        assert!(message.contains(&part), "{part} in {message}");
    }
    let ours = Heartbeat { cluster: Some(cluster()), ..rig.heartbeat(1, 8) };
    let response = rig.beat(&ours).await.unwrap();
    assert_eq!((response.cluster, response.acknowledged), (cluster(), 1));
    assert_eq!(response.volume_size_limit_bytes, LIMIT);
    let with_data = Heartbeat { volumes: vec![report(1)], ..stranger };
    assert!(matches!(rig.reply(&with_data).await, Ok(Err(Refusal::EmptyMaster(_)))));
}

#[tokio::test]
async fn foreign_volumes_are_admitted_if_their_id_is_free_and_a_second_replica_waits() {
    let rig = Rig::new().await;
    let with_foreign = |n, foreign| Heartbeat { foreign, ..heartbeat(n, vec![]) };
    let both = || vec![foreign(3, "001"), foreign(5, "000")];
    let response = rig.beat(&with_foreign(1, both())).await.unwrap();
    let ids: Vec<u32> = response.configs.iter().map(|config| config.id.as_u32()).collect();
    assert_eq!(ids, [3, 5]);
    assert!(response.configs.iter().all(|config| config.closed) && response.refused.is_empty());
    let again = Heartbeat { seq: 2, since: 1, ..with_foreign(1, both()) };
    let again = rig.beat(&again).await.unwrap();
    assert_eq!(again.configs, response.configs, "told again until it reports them");
    let mut other_kind = foreign(5, "000");
    other_kind.collection = "pics".parse().unwrap();
    let second = vec![foreign(3, "001"), other_kind];
    let response = rig.beat(&with_foreign(2, second)).await.unwrap();
    assert!(response.configs.is_empty());
    let [copy, clash] = response.refused.as_slice() else { panic!("{response:?}") };
    assert!(copy.reason.contains("compared with it and set aside"), "{}", copy.reason);
    for part in ["volume ID 5 is in use", "127.0.0.1:8081", "127.0.0.1:8082", "pics"] {
        assert!(clash.reason.contains(part), "{part} in {}", clash.reason);
    }
    let page = rig.fetch("/ui/status.json").await.unwrap();
    assert_eq!(page["refused"].as_array().unwrap().len(), 2);
    // The server that was told to admit it has yet another one.
    let served = Heartbeat { foreign: vec![foreign(5, "000")], ..heartbeat(1, vec![report(5)]) };
    let response = rig.beat(&Heartbeat { seq: 3, ..served }).await.unwrap();
    let [twin] = response.refused.as_slice() else { panic!("{response:?}") };
    assert!(twin.reason.contains("volume ID 5 is in use"), "{}", twin.reason);
    let ids = rig.cluster.log.read(|state| state.next_volume_id);
    assert_eq!(ids, 6, "new volumes go on above the admitted ones");
}

#[tokio::test]
async fn a_newer_configuration_is_sent_until_the_server_reports_its_epoch() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.assign("?writableVolumeCount=7").await.unwrap();
    rig.grown(7).await;
    let mut behind = rig.heartbeat(2, 20);
    behind.volumes[0].epoch = dulse_shared::wire::Epoch(0);
    let id = behind.volumes[0].id;
    let response = rig.beat(&behind).await.unwrap();
    let told: Vec<_> = response.configs.iter().map(|config| config.id).collect();
    assert_eq!(told, [id]);
    let response = rig.beat(&rig.heartbeat(3, 20)).await.unwrap();
    assert!(response.configs.is_empty());
}

#[tokio::test]
async fn a_reported_volume_that_the_cluster_state_lacks_is_shown_as_a_contradiction() {
    let rig = Rig::new().await;
    let unknown = heartbeat(1, vec![dulse_master_core::testing::report(44)]);
    rig.beat(&unknown).await.unwrap();
    let status = rig.fetch("/dir/status").await.unwrap();
    let sentence = status["contradictions"][0].as_str().unwrap();
    assert!(sentence.contains("volume 44"), "{sentence}");
    let page = rig.fetch("/ui/status.json").await.unwrap();
    assert_eq!(page["health"]["verdict"], "at_risk");
    assert!(rig.fetch("/dir/lookup?volumeId=44").await.is_err(), "it is not believed");
}

#[tokio::test]
async fn status_documents_have_integers_and_lists_and_never_null() {
    let rig = Rig::new().await;
    let empty = rig.fetch("/dir/status").await.unwrap();
    assert_eq!(empty["Topology"]["DataCenters"], json!([]));
    assert_eq!((&empty["Topology"]["Layouts"], &empty["Topology"]["Max"]), (&json!([]), &json!(0)));
    rig.join(14).await;
    rig.assign("?writableVolumeCount=7").await.unwrap();
    rig.grown(7).await;
    rig.beat(&rig.heartbeat(2, 14)).await.unwrap();
    let status = rig.fetch("/dir/status").await.unwrap();
    let topology = &status["Topology"];
    let center = &topology["DataCenters"][0];
    let rack = &center["Racks"][0];
    let node = &rack["DataNodes"][0];
    for level in [topology, center, rack, node] {
        assert_eq!((&level["Max"], &level["Free"]), (&json!(14), &json!(7)), "{level}");
    }
    assert_eq!(node["VolumeIds"], " 1-7");
    assert_eq!(node["Url"], rig.address);
    assert_eq!(topology["Layouts"], topology["layouts"]);
    assert_eq!(topology["Layouts"][0]["writables"], json!([1, 2, 3, 4, 5, 6, 7]));
    rig.cluster.tick();
    let view = rig.fetch("/ui/status.json").await.unwrap();
    assert_eq!(view["capacity"]["writable_bytes"], json!(7 * (LIMIT - 8)));
    assert_eq!(view["capacity"]["free_slots"], json!(7));
    assert_eq!(view["capacity"]["free_disk_bytes"], json!(49_u64 << 30));
    let cluster = rig.fetch("/cluster/status").await.unwrap();
    let expected =
        json!({"IsLeader": true, "Leader": "127.0.0.1:9333", "Peers": [], "MaxVolumeId": 7});
    assert_eq!(cluster, expected);
}

#[tokio::test]
async fn a_vacuum_request_goes_to_every_server_and_waits_for_the_result() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.fake.looks.store(3, Ordering::SeqCst);
    let status = rig.fetch("/vol/vacuum?garbageThreshold=0.25").await.unwrap();
    assert!(status["Topology"].is_object());
    assert_eq!(rig.fake.looks.load(Ordering::SeqCst), 0);
    let asked = StartVacuum { volume: None, garbage_threshold: Some(0.25) };
    assert_eq!(*rig.fake.vacuums.lock(), [asked]);
    for bad in ["x", "1.5", "-1", "NaN"] {
        let path = format!("/vol/vacuum?garbageThreshold={bad}");
        assert_eq!(rig.fetch(&path).await.unwrap_err().code, Code::BadRequest, "{bad}");
    }
}

#[tokio::test]
async fn of_a_server_that_stops_responding_no_vacuum_is_claimed_to_be_done() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.fake.looks.store(1, Ordering::SeqCst);
    rig.fake.failing_looks.store(1, Ordering::SeqCst);
    let problem = rig.fetch("/vol/vacuum").await.unwrap_err();
    assert_eq!(problem.code, Code::VolumeUnavailable);
    assert!(problem.message.contains(&rig.address.to_string()), "{}", problem.message);
    assert!(rig.fetch("/vol/vacuum").await.unwrap()["Topology"].is_object());
}

#[tokio::test]
async fn pretty_indents_and_methods_that_do_not_exist_are_405() {
    let rig = Rig::new().await;
    let request = |method: &str, path: &str| {
        Request::builder().method(method).uri(path).body(Body::empty()).unwrap()
    };
    let (_, _, body) = rig.ask(request("GET", "/cluster/status?pretty=y")).await.unwrap();
    assert!(body.starts_with(b"{\n  \"IsLeader\": true"));
    for (method, path) in [("GET", "/submit"), ("POST", "/cluster/status"), ("PUT", "/healthz")] {
        let problem = rig.ask(request(method, path)).await.unwrap_err();
        assert_eq!(problem.code, Code::MethodNotAllowed, "{method} {path}");
        assert_eq!(path == "/submit", problem.message.contains("curl -F file=@FILE"));
    }
    for path in ["/healthz", "/readyz", "/cluster/healthz", "/metrics"] {
        let (status, ..) = rig.ask(request("GET", path)).await.unwrap();
        assert_eq!(status, StatusCode::OK, "{path}");
    }
}

#[tokio::test]
async fn collections_are_listed_and_deleted_but_a_cross_site_delete_is_refused() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.assign("?collection=my.pics").await.unwrap();
    let made = rig.at_rest().await;
    rig.beat(&rig.heartbeat(2, 20)).await.unwrap();
    let status = rig.fetch("/vol/status").await.unwrap();
    let volumes =
        &status["Volumes"]["DataCenters"]["DefaultDataCenter"]["DefaultRack"][&rig.address];
    assert_eq!(
        (volumes.as_array().unwrap().len(), &volumes[0]["Collection"]),
        (made, &json!("my.pics"))
    );
    let info = "/collection/info?collection=my.pics";
    assert_eq!(rig.fetch(info).await.unwrap()["VolumeCount"], json!(made));
    let delete = "/col/delete?collection=my.pics";
    let page = Request::get(delete).header("host", "a").header("referer", "http://b/");
    let refused = rig.ask(page.body(Body::empty()).unwrap()).await.unwrap_err();
    assert_eq!(refused.code, Code::Forbidden);
    assert_eq!(rig.fetch(info).await.unwrap()["VolumeCount"], json!(made));
    rig.fetch(delete).await.unwrap();
    assert_eq!(rig.fetch(info).await.unwrap()["VolumeCount"], json!(0));
    for (path, code) in [(delete, Code::VolumeNotFound), ("/col/delete", Code::BadRequest)] {
        assert_eq!(rig.fetch(path).await.unwrap_err().code, code, "{path}");
    }
}

#[tokio::test]
async fn a_path_with_redundant_slashes_or_dots_is_redirected_to_its_normal_form() {
    let rig = Rig::new().await;
    for (path, clean) in [("//dir/assign?count=2", "/dir/assign?count=2"), ("/./a//b", "/a/b")] {
        let request = Request::get(path).body(Body::empty()).unwrap();
        let (status, headers, _) = rig.ask(request).await.unwrap();
        assert_eq!(status, StatusCode::TEMPORARY_REDIRECT, "{path}");
        assert_eq!(headers["location"], clean);
    }
}

#[tokio::test]
async fn the_page_escapes_what_servers_say_and_loads_nothing_from_elsewhere() {
    let rig = Rig::new().await;
    rig.join(20).await;
    rig.assign("").await.unwrap();
    let nasty = Heartbeat {
        data_center: "<script>alert(1)</script>".to_owned(),
        server: server(9),
        ..rig.heartbeat(1, 8)
    };
    rig.beat(&nasty).await.unwrap();
    for path in ["/", "/ui", "/ui/index.html", "/ui/events"] {
        let request = Request::get(path).body(Body::empty()).unwrap();
        let (_, headers, body) = rig.ask(request).await.unwrap();
        let policy = headers["content-security-policy"].to_str().unwrap();
        assert!(policy.starts_with("default-src 'self'"), "{policy}");
        let html = String::from_utf8(body.to_vec()).unwrap();
        assert!(!html.contains("<script>") && html.contains("&#60;script&#62;"), "{html}");
        assert!(!html.contains("style="), "{html}");
    }
    let request = Request::get("/ui/style.css").body(Body::empty()).unwrap();
    let (_, headers, _) = rig.ask(request).await.unwrap();
    assert_eq!(headers["content-type"], "text/css; charset=utf-8");
}

#[tokio::test]
async fn health_and_events_report_the_leader_the_servers_and_the_findings() {
    let rig = Rig::new().await;
    let health = rig.fetch("/cluster/health").await.unwrap();
    assert_eq!(health["verdict"], "unavailable");
    assert_eq!(health["findings"][0]["code"], "STARTING");
    rig.cluster.clock.advance(std::time::Duration::from_secs(5));
    let health = rig.fetch("/cluster/health").await.unwrap();
    assert_eq!(health["findings"][0]["code"], "NO_VOLUME_SERVER");
    rig.join(20).await;
    rig.assign("?writableVolumeCount=7").await.unwrap();
    rig.grown(7).await;
    let health = rig.fetch("/cluster/health").await.unwrap();
    assert_eq!((&health["verdict"], &health["is_leader"]), (&json!("healthy"), &json!(true)));
    assert_eq!(health["servers"][0]["state"], "alive");
    let volumes: u64 =
        health["volumes"].as_object().unwrap().values().map(|n| n.as_u64().unwrap()).sum();
    assert_eq!(volumes, 7);
    let events = rig.fetch("/cluster/events").await.unwrap();
    let events = events["events"].as_array().unwrap();
    let kinds: Vec<&str> = events.iter().map(|e| e["kind"].as_str().unwrap()).collect();
    assert_eq!(kinds, ["leader_changed", "joined"]);
    let last = &events[events.len() - 1]["at_ms"];
    let newer = rig.fetch(&format!("/cluster/events?since={last}")).await.unwrap();
    assert_eq!(newer["events"], json!([]));
    for query in ["since=x", "since=1f.5", "wait=30"] {
        let refused = rig.fetch(&format!("/cluster/events?{query}")).await.unwrap_err();
        assert_eq!(refused.code, Code::BadRequest, "{query}");
    }
    let page = rig.fetch("/ui/status.json").await.unwrap();
    assert_eq!(page["events"][0]["kind"], "joined");
}

#[tokio::test]
async fn a_heartbeat_names_one_file_system_per_directory_or_none() {
    let rig = Rig::new().await;
    let cases =
        [(vec![7, 9], vec![7, 9]), (vec![], vec![]), (vec![7, 7], vec![7, 7]), (vec![7], vec![])];
    for (seq, (file_systems, expected)) in (1..).zip(cases) {
        let report = Heartbeat { dirs: vec![dir(1, 0); 2], ..rig.heartbeat(seq, 1) };
        let facts = ServerFacts { file_systems, ..ServerFacts::default() };
        let request = Request::post(routes::HEARTBEAT.target())
            .header("content-type", "application/json")
            .header("dulse-feature-level", FeatureLevel::HIGHEST.0)
            .body(Body::from(serde_json::to_vec(&HeartbeatRequest { report, facts }).unwrap()));
        read(rig.cluster_port.clone().oneshot(request.unwrap()).await.unwrap()).await.unwrap();
        let stored = rig
            .cluster
            .read(|_, topology| topology.server(server(1)).unwrap().file_systems.clone());
        assert_eq!(stored, expected);
    }
}
