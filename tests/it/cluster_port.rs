//! In a cluster with a secret, only members reach the handlers of the cluster ports, and the public
//! ports do not serve those routes.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    path::Path,
    sync::Arc,
    time::Duration,
};

use dulse_master::{Master, MasterConfig, MasterOptions};
use dulse_shared::{
    clock::Clock,
    id::ReplicaPlacement,
    net::{
        cluster_identity::ClusterIdentity,
        cluster_secret::ClusterSecret,
        listening::Listening,
        metrics::Metrics,
        peer::{Distrust, PeerClient, PeerError},
        route::Post,
        server_verifier::crypto_provider,
        tasks::Tasks,
    },
};
use dulse_volume::{config::VolumeServerConfig, disk::MountGuard, server::VolumeServer};
use reqwest::Method;
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme, StreamOwned,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use serde_json::{Value, json};

use crate::{
    golden_expiring::volume_config,
    http::{runtime, send},
};

const LIMIT: Duration = Duration::from_secs(20);

/// The routes of the master's cluster port.
const MASTER_ROUTES: &[Route] = &[
    (Method::POST, "/v2/heartbeat"),
    (Method::GET, "/watch"),
    (Method::GET, "/lookup"),
    (Method::GET, "/volume-servers"),
    (Method::GET, "/admin/masters"),
    (Method::POST, "/admin/masters"),
    (Method::POST, "/admin/copies"),
    (Method::POST, "/admin/recover"),
    (Method::POST, "/leader/grow"),
    (Method::POST, "/raft/hello"),
    (Method::POST, "/admin/finalize-upgrade"),
    (Method::GET, "/gateway/dir/assign"),
];
/// The routes of the volume server's cluster port.
const VOLUME_ROUTES: &[Route] = &[
    (Method::GET, "/admin/identity"),
    (Method::GET, "/admin/volumes"),
    (Method::POST, "/admin/volume/create"),
    (Method::POST, "/admin/scrub"),
    (Method::GET, "/admin/vacuum"),
    (Method::POST, "/replica/log"),
    (Method::POST, "/replica/buffer"),
    (Method::POST, "/replica/configure"),
    (Method::GET, "/replica/file"),
    (Method::GET, "/replica/needle"),
    (Method::POST, "/replica/discard"),
    (Method::POST, "/replica/choose"),
    (Method::POST, "/replica/trash"),
    (Method::GET, "/gateway/status"),
];

type Route = (Method, &'static str);

/// The ports of one server.
struct Ports {
    public: SocketAddr,
    cluster: SocketAddr,
    routes: &'static [Route],
}

/// A master and a volume server of one cluster, in this process.
struct Store {
    master: Master,
    volume: VolumeServer,
    tasks: Tasks,
}

impl Store {
    async fn start(dir: &Path, identity: &ClusterIdentity) -> Self {
        let clock = Clock::System;
        let metrics = Metrics::default();
        let tasks = Tasks::new();
        let listening = Listening { identity: Some(identity.clone()), ..Listening::default() };
        let config = MasterConfig {
            peers: Vec::new(),
            beside: None,
            dir: dir.join("master"),
            listening: listening.clone(),
            port: 0,
            cluster_port: 0,
            volume_size_limit_bytes: None,
            default_replication: ReplicaPlacement::default(),
            repair_delay: Duration::from_secs(10),
            trusted_clients: Default::default(),
            options: MasterOptions::default(),
            max_needle_bytes: 1 << 20,
        };
        let master = Master::start(config, clock.clone(), metrics.clone(), &tasks).await.unwrap();
        let config = volume_config(&dir.join("volumes"), &master);
        let config = VolumeServerConfig { listening, ..config };
        let volume =
            VolumeServer::start(Arc::new(MountGuard::default()), config, clock, metrics, &tasks)
                .await
                .unwrap();
        volume.ready().await;
        Self { master, volume, tasks }
    }

    fn ports(&self) -> [Ports; 2] {
        let master = Ports {
            public: self.master.public_address(),
            cluster: self.master.cluster_address(),
            routes: MASTER_ROUTES,
        };
        let volume = Ports {
            public: self.volume.public_address(),
            cluster: self.volume.cluster_address(),
            routes: VOLUME_ROUTES,
        };
        [master, volume]
    }

    async fn stop(self) {
        self.tasks.stop();
        assert!(self.tasks.drain(LIMIT).await);
        self.volume.stop().await;
        self.master.stop().await;
    }
}

/// A certificate verifier that accepts every certificate, like `curl -k`.
#[derive(Debug)]
struct TakesAnything;

impl ServerCertVerifier for TakesAnything {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        crypto_provider().signature_verification_algorithms.supported_schemes()
    }
}

fn request(route: &Route) -> Vec<u8> {
    let (method, path) = route;
    let head = "Host: a\r\nContent-Type: application/json\r\nConnection: close";
    format!("{method} {path} HTTP/1.1\r\n{head}\r\nContent-Length: 2\r\n\r\n{{}}").into_bytes()
}

/// Sends a request, and returns everything received until the connection closes or fails.
fn exchange(mut stream: impl Read + Write, route: &Route) -> String {
    let mut answer = Vec::new();
    // The server may refuse the request before it is fully sent.
    let _ = stream.write_all(&request(route)).and_then(|()| stream.flush());
    let _ = stream.read_to_end(&mut answer);
    String::from_utf8_lossy(&answer).into_owned()
}

fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    stream
}

fn without_certificate(address: SocketAddr, route: &Route) -> String {
    let builder = ClientConfig::builder_with_provider(Arc::new(crypto_provider()));
    let builder = builder.with_safe_default_protocol_versions().unwrap().dangerous();
    let config = builder.with_custom_certificate_verifier(Arc::new(TakesAnything));
    let config = Arc::new(config.with_no_client_auth());
    let name = ServerName::try_from("member.dulse.internal").unwrap();
    let tls = ClientConnection::new(config, name).unwrap();
    exchange(StreamOwned::new(tls, connect(address)), route)
}

fn ask(identity: &ClusterIdentity, port: SocketAddr, route: &Route) -> Result<Value, PeerError> {
    let client = PeerClient::new(Some(identity));
    let address = port.to_string();
    runtime().block_on(async {
        match route.0 {
            Method::GET => client.fetch_api(&address, route.1, LIMIT).await,
            Method::POST => client.post(&address, Post::new(route.1), &json!({}), LIMIT).await,
            ref other => panic!("no test knows how to ask for {other}"),
        }
    })
}

#[test]
fn every_route_of_a_cluster_port_is_for_members_only() {
    let dir = tempfile::tempdir().unwrap();
    let identity = || ClusterIdentity::new(&ClusterSecret::generate().unwrap()).unwrap();
    let ours = identity();
    let other = identity();
    let store = runtime().block_on(Store::start(dir.path(), &ours));
    for Ports { public, cluster, routes } in store.ports() {
        for route in routes {
            let (method, path) = route;
            let what = format!("{method} {path}");
            let plain = exchange(connect(cluster), route);
            assert!(!plain.contains("HTTP/"), "{what}: {plain}");
            let nobody = without_certificate(cluster, route);
            assert_eq!(nobody, "", "{what}");
            match ask(&other, cluster, route) {
                Err(PeerError::Distrust { distrust: Distrust::OtherSecret, .. }) => {}
                answer => panic!("{what}: {answer:?}"),
            }
            // It is a route, for members.
            match ask(&ours, cluster, route) {
                Ok(_) => {}
                Err(PeerError::Refused { status, .. }) if ![404, 405].contains(&status) => {}
                answer => panic!("{what}: {answer:?}"),
            }
            let url = format!("http://{public}{path}");
            let answer = send(method.clone(), &url, &[], b"{}".to_vec());
            let code = answer.json()["code"].as_str().unwrap_or_default().to_owned();
            let is_none = matches!((answer.status, &*code), (404, "no_route") | (400, "bad_fid"));
            assert!(is_none, "{what}: {} {}", answer.status, answer.text());
        }
    }
    runtime().block_on(store.stop());
}
