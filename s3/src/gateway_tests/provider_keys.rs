//! Fetching a provider's keys: rotation, outages, and responses that must not be trusted.

use std::{sync::Arc, time::Duration};

use axum::{Router, extract::State, response::IntoResponse};
use http::{StatusCode, Uri};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{
    issuer::{Issuer, federated},
    memory_gateway::MemoryGateway,
};
use crate::declaration::{Declaration, DeclaredProvider};

#[derive(Default)]
struct Site {
    status: StatusCode,
    configuration: Value,
    keys: Vec<Value>,
    requests: usize,
}

/// A provider on loopback, and a cluster that trusts its subject `alice`.
async fn start() -> (MemoryGateway, Issuer, Arc<Mutex<Site>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let cluster = MemoryGateway::new().await;
    let issuer = Issuer::new(&url, "ES256", "first");
    let configuration = json!({"issuer": url, "jwks_uri": format!("{url}/keys")});
    let site =
        Arc::new(Mutex::new(Site { configuration, keys: vec![issuer.jwk()], ..Site::default() }));
    let respond = async |State(site): State<Arc<Mutex<Site>>>, uri: Uri| {
        let mut site = site.lock();
        site.requests += 1;
        let body = if uri.path() == "/keys" {
            json!({"keys": site.keys})
        } else {
            site.configuration.clone()
        };
        (site.status, [("location", "/keys")], body.to_string()).into_response()
    };
    let routes = Router::new().fallback(respond).with_state(site.clone());
    dulse_shared::net::tasks::Tasks::new()
        .spawn_contained(async { axum::serve(listener, routes).await.unwrap() });
    cluster.register(&url, None).await;
    let trust = federated(&url, r#"{"StringEquals":{"@sub":"alice"}}"#);
    cluster.role("web", &trust, &["Allow s3:ListBucket bucket"]).await;
    (cluster, issuer, site)
}

#[tokio::test]
async fn a_new_key_is_fetched_at_most_every_ten_seconds_and_a_withdrawn_one_ends_after_ten_minutes()
{
    let (cluster, old, site) = start().await;
    let new = Issuer::new(&old.url, "ES256", "second");
    let exchange =
        async |issuer: &Issuer| cluster.exchange(&issuer.token(&cluster, Value::Null)).await;
    assert_eq!(site.lock().requests, 0);
    exchange(&old).await.ok();
    site.lock().keys.push(new.jwk());
    exchange(&new).await.refused(400, "InvalidIdentityToken");
    assert_eq!(site.lock().requests, 2);
    cluster.clock.advance(Duration::from_secs(10));
    exchange(&new).await.ok();

    site.lock().keys.remove(0);
    cluster.clock.advance(Duration::from_secs(599));
    exchange(&old).await.ok();
    cluster.clock.advance(Duration::from_secs(1));
    exchange(&old).await.refused(400, "InvalidIdentityToken");
    assert_eq!(site.lock().requests, 6);
}

#[tokio::test]
async fn keys_outlast_an_outage_for_a_day_and_sessions_never_need_the_provider() {
    let (cluster, issuer, site) = start().await;
    let exchange = async || cluster.exchange(&issuer.token(&cluster, Value::Null)).await;
    exchange().await.ok();
    site.lock().status = StatusCode::BAD_GATEWAY;
    cluster.clock.advance(Duration::from_secs(86_399));
    let session = exchange().await.session();
    cluster.clock.advance(Duration::from_secs(10));
    assert!(exchange().await.refused(400, "IDPCommunicationError").text.contains("502"));
    let requests = site.lock().requests;
    cluster.plain(&session, "GET /bucket").await.ok();
    assert_eq!(site.lock().requests, requests);
    site.lock().status = StatusCode::OK;
    cluster.clock.advance(Duration::from_secs(10));
    exchange().await.ok();
}

#[tokio::test]
async fn a_redirect_another_issuer_plain_http_and_a_huge_document_are_refused() {
    type Fault = fn(&mut Site);
    let cases: [(Fault, &str); 4] = [
        (|site| site.status = StatusCode::FOUND, "302"),
        (|site| site.configuration["issuer"] = "https://id.example".into(), "another issuer"),
        (|site| site.configuration["jwks_uri"] = "http://id.example/keys".into(), "https://"),
        (|site| site.configuration["padding"] = "x".repeat(256 << 10).into(), "262144 bytes"),
    ];
    for (change, message) in cases {
        let (cluster, issuer, site) = start().await;
        change(&mut site.lock());
        let answer = cluster.exchange(&issuer.token(&cluster, Value::Null)).await;
        assert!(answer.refused(400, "IDPCommunicationError").text.contains(message), "{message}");
    }
    let cluster = MemoryGateway::new().await;
    for url in ["http://id.example", "https://id.example?a", "https://a@id.example", "id.example"] {
        cluster
            .call(&cluster.root, "CreateOpenIDConnectProvider", &[("Url", url)])
            .await
            .refused(400, "ValidationError");
    }
}

#[tokio::test]
async fn a_set_without_a_usable_key_withdraws_the_earlier_ones() {
    for keys in [vec![], vec![json!({"kty": "OKP", "crv": "Ed25519", "x": "AA"})]] {
        let (cluster, issuer, site) = start().await;
        cluster.exchange(&issuer.token(&cluster, Value::Null)).await.ok();
        site.lock().keys = keys;
        cluster.clock.advance(Duration::from_secs(600));
        cluster
            .exchange(&issuer.token(&cluster, Value::Null))
            .await
            .refused(400, "InvalidIdentityToken");
    }
}

#[tokio::test]
async fn a_new_key_may_have_the_id_of_the_old_one() {
    let (cluster, old, site) = start().await;
    cluster.exchange(&old.token(&cluster, Value::Null)).await.ok();
    let new = Issuer::new(&old.url, "ES256", "first");
    site.lock().keys = vec![new.jwk()];
    cluster.clock.advance(Duration::from_secs(10));
    cluster.exchange(&new.token(&cluster, Value::Null)).await.ok();
}

#[tokio::test]
async fn pinned_keys_are_rotated_but_not_replaced_by_those_of_another_cluster() {
    let (cluster, first) = MemoryGateway::with_issuer(&[]).await;
    let second = Issuer::new(&first.url, "ES256", "second");
    let keys = Some(json!({"keys": [second.jwk()]}).to_string());
    let provider = DeclaredProvider { url: first.url.clone(), keys, ..Default::default() };
    let declaration = Declaration { providers: vec![provider], ..Declaration::default() };
    let refusal = cluster.admin.apply(&declaration, false, drop).await.unwrap_err();
    assert!(refusal.message.contains("its own issuer"));
    cluster.register(&first.url, Some(vec![first.jwk(), second.jwk()])).await;
    cluster.admin.apply(&declaration, false, drop).await.unwrap();
    cluster.exchange(&second.token(&cluster, Value::Null)).await.ok();
}
