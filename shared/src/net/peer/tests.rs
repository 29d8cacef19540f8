//! Tests calls between peers with matching, different and missing cluster secrets.

use std::time::Duration;

use axum::{
    Router,
    routing::{get, post},
};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::{
    clock::Clock,
    net::{
        cluster_secret::ClusterSecret,
        listening::Listening,
        metrics::{Metrics, RequestMetrics},
        port::Port,
        route::Post,
        tasks::Tasks,
    },
    wire::Code,
};

const LIMIT: Duration = Duration::from_secs(20);

fn member(secret: &ClusterSecret) -> ClusterIdentity {
    ClusterIdentity::new(secret).unwrap()
}

fn secret() -> ClusterSecret {
    ClusterSecret::generate().unwrap()
}

/// Starts a cluster port with a greeting and an echo route.
async fn listen(identity: Option<&ClusterIdentity>, tasks: &Tasks) -> String {
    let at = Listening { identity: identity.cloned(), ..Listening::default() };
    let port = Port::open_for_cluster(&at, 0, "--cluster-port").await.unwrap();
    let address = port.address;
    let routes = Router::new()
        .route("/hello", get(async || axum::Json("hello")))
        .route("/echo", post(async |axum::Json(body): axum::Json<Value>| axum::Json(body)));
    let metrics = RequestMetrics::register(&Metrics::default(), "test");
    port.serve_cluster(routes, metrics, Clock::System, tasks);
    address.to_string()
}

async fn hello(identity: Option<&ClusterIdentity>, address: &str) -> Result<String, PeerError> {
    PeerClient::new(identity).fetch_api(address, "/hello", LIMIT).await
}

fn distrust(answer: Result<String, PeerError>) -> Option<Distrust> {
    match answer {
        Err(PeerError::Distrust { distrust, .. }) => Some(distrust),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn members_of_one_cluster_can_call_each_other() {
    let secret = secret();
    let tasks = Tasks::new();
    for (ours, theirs) in [(Some(member(&secret)), Some(member(&secret))), (None, None)] {
        let address = listen(theirs.as_ref(), &tasks).await;
        let client = PeerClient::new(ours.as_ref());
        let body = json!({"n": "x".repeat(1 << 20)});
        for _ in 0..3 {
            let answer: Value =
                client.post(&address, Post::new("/echo"), &body, LIMIT).await.unwrap();
            assert_eq!(answer, body);
        }
        let error = client.fetch_api::<String>(&address, "/nowhere", LIMIT).await.unwrap_err();
        let PeerError::Refused { status: 404, code: Some(Code::NoRoute), .. } = error else {
            panic!("{error}");
        };
    }
}

#[tokio::test]
async fn a_different_or_missing_secret_is_reported() {
    let ours = member(&secret());
    let theirs = member(&secret());
    let tasks = Tasks::new();
    let address = listen(Some(&theirs), &tasks).await;
    assert_eq!(distrust(hello(Some(&ours), &address).await), Some(Distrust::OtherSecret));
    assert_eq!(distrust(hello(None, &address).await), Some(Distrust::NoSecretHere));
    let address = listen(None, &tasks).await;
    assert_eq!(distrust(hello(Some(&ours), &address).await), Some(Distrust::PeerHasNoSecret));
}

#[tokio::test]
async fn a_caller_whose_certificate_is_refused_late_learns_why() {
    let theirs = secret();
    let tasks = Tasks::new();
    let address = listen(Some(&member(&theirs)), &tasks).await;
    // These clients trust the server but fail client authentication. TLS 1.3 lets them send a
    // request before they see the rejection.
    let foreign = ClusterIdentity::of_another_cluster(&theirs, &secret());
    let nobody = ClusterIdentity::without_certificate(&theirs);
    for caller in [foreign, nobody] {
        let client = PeerClient::new(Some(&caller));
        for length in (0..20).map(|n| n * 10_000) {
            let answer =
                client.post(&address, Post::new("/echo"), &"x".repeat(length), LIMIT).await;
            assert_eq!(distrust(answer), Some(Distrust::OtherSecret), "{length}");
        }
    }
}

#[tokio::test]
async fn a_refused_connection_is_distinguished_from_a_timeout() {
    let identity = member(&secret());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    for identity in [Some(&identity), None] {
        let client = PeerClient::new(identity);
        let limit = Duration::from_millis(50);
        let silent = client.fetch_api::<String>(&address, "/hello", limit).await.unwrap_err();
        let PeerError::Unreachable { source, .. } = silent else { panic!("{silent}") };
        assert!(source.is_timeout() && !source.is_connect(), "{source}");
    }
    drop(listener);
    for identity in [Some(&identity), None] {
        let gone = hello(identity, &address).await.unwrap_err();
        assert!(gone.to_string().contains("refused"), "{gone}");
        let PeerError::Unreachable { source, .. } = gone else { panic!("{gone}") };
        assert!(source.is_connect() && !source.is_timeout(), "{source}");
    }
    let nowhere = hello(None, "no address").await.unwrap_err();
    assert!(matches!(nowhere, PeerError::Unreachable { .. }), "{nowhere}");
}

#[tokio::test]
async fn idle_unauthenticated_connections_do_not_block_members() {
    let secret = secret();
    let tasks = Tasks::new();
    let identity = member(&secret);
    let address = listen(Some(&identity), &tasks).await;
    let mut silent = Vec::new();
    for _ in 0..600 {
        silent.push(TcpStream::connect(&address).await.unwrap());
    }
    assert_eq!(hello(Some(&identity), &address).await.unwrap(), "hello");
    // Shutdown must not wait for the handshakes of idle connections to time out.
    tasks.stop();
    assert!(tasks.drain(Duration::from_secs(2)).await);
    drop(silent);
}
