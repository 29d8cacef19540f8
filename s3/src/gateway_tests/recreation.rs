//! A request neither changes nor reads a later bucket with the name of the one that it was authorized for.
//!
//! The requests are generated from the lists of operations. Each is interrupted in its body and before each
//! of its catalog calls. It must succeed when left alone, so a new operation fails here until it is valid.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use dulse_catalog::{Catalog, Commit, CommitOutcome, MemoryCatalog, Row};
use dulse_s3_gateway::api::{
    request::operation::Operation,
    routes::{ON_BUCKET, ON_OBJECT},
};
use dulse_s3_store::metadata::{bucket::buckets, keys::Table};
use futures_util::{FutureExt, StreamExt, stream};
use parking_lot::Mutex;

use super::{
    interposed::{Call, Interposed},
    matrix::{RETENTION, SETTINGS, body_of, request_of},
    memory_gateway::{Answer, Caller, MemoryGateway, Pairs, policy, tagging},
};

/// In everything that the second owner stores.
const SECRET: &str = "confidential";

type Rows = BTreeMap<Arc<str>, Row>;

/// The rows of `bucket`, and all parts.
fn bucket_rows(catalog: &MemoryCatalog) -> Rows {
    let mut rows = catalog.snapshot();
    rows.retain(|key, _| key[1..].starts_with("bucket") || Table::Parts.contains(key));
    rows
}

async fn install(catalog: &MemoryCatalog, wanted: &Rows) {
    let mut rows: Vec<_> = bucket_rows(catalog).keys().map(|key| (key.to_string(), None)).collect();
    rows.extend(wanted.iter().map(|(key, row)| (key.to_string(), Some(row.value.clone()))));
    let outcome = catalog.commit(&Commit { rows, ..Commit::default() }).await;
    assert_eq!(outcome, Ok(CommitOutcome::Committed));
}

/// The rows of one owner's bucket at three stages.
struct Stages {
    empty: Rows,
    filled: Rows,
    configured: Rows,
    upload: String,
}

impl Stages {
    async fn record(cluster: &MemoryGateway, owner: &Caller, text: &str, statement: &str) -> Self {
        let send = async |request: &str, headers: Pairs<'_>, body: &str| {
            cluster.send(owner, request, headers, body).await.ok();
        };
        install(&cluster.catalog, &Rows::new()).await;
        cluster.clock.advance(Duration::from_secs(1));
        send("PUT /bucket", &[], "").await;
        let empty = bucket_rows(&cluster.catalog);

        let headers = [("x-amz-meta-a", text), ("x-amz-tagging", text)];
        send("PUT /bucket/app/key", &headers, text).await;
        send(&format!("PUT /bucket/{text}"), &[], text).await;
        cluster.begin_upload(owner, &format!("/bucket/{text}"), &[]).await;
        // An upload with a part in plaintext would refuse a copy of the encrypted object.
        let encrypted = [("x-amz-server-side-encryption", "AES256")];
        let upload = cluster.begin_upload(owner, "/bucket/app/key", &encrypted).await;
        send(&format!("PUT {upload}&partNumber=1"), &[], text).await;
        let filled = bucket_rows(&cluster.catalog);

        for (subresource, xml) in SETTINGS {
            cluster.as_root(&format!("PUT /bucket?{subresource}"), xml).await;
        }
        send("PUT /bucket?tagging", &[], &tagging("a", text)).await;
        send("PUT /bucket?policy", &[], &policy(&[statement])).await;
        send("PUT /bucket/app/key", &headers, text).await;
        Self { empty, filled, configured: bucket_rows(&cluster.catalog), upload }
    }
}

/// Where the bucket is replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Moment {
    BeforeLastByte,
    /// Before this catalog call. The first read of the bucket's row is number 0.
    BeforeCall(usize),
}

struct Replacement {
    catalog: Arc<MemoryCatalog>,
    rows: Rows,
    /// The rows with their new revisions, once it has happened.
    installed: Mutex<Option<Rows>>,
}

impl Replacement {
    async fn apply(self: Arc<Self>) {
        install(&self.catalog, &self.rows).await;
        *self.installed.lock() = Some(bucket_rows(&self.catalog));
    }
}

#[derive(Debug)]
struct Case<'a> {
    caller: &'a Caller,
    request: String,
    headers: Vec<(&'a str, &'a str)>,
    body: String,
}

struct Scene {
    cluster: MemoryGateway,
    owner: Caller,
    first: Stages,
    second: Stages,
}

impl Scene {
    async fn new() -> Self {
        let cluster = MemoryGateway::empty();
        cluster.gateway.store().keyring.use_keys(&[("default", 1)]);
        cluster.user("barred", &[]).await;
        let owner = cluster.own_key(&[]).await;
        let successor = cluster.own_key(&[]).await;
        cluster.plain(&owner, "PUT /other").await.ok();
        let first =
            Stages::record(&cluster, &owner, "text", "Allow to * s3:PutObject bucket/*").await;
        cluster.add_s3_target().await;
        let statement = format!("Deny to barred s3:GetObject bucket/{SECRET}");
        let second = Stages::record(&cluster, &successor, SECRET, &statement).await;
        Self { cluster, owner, first, second }
    }

    fn case_of(&self, operation: &Operation, path: &str) -> Case<'_> {
        let (request, headers) = request_of(operation, path, &self.first.upload);
        let caller =
            if operation.name.ends_with("Quota") { &self.cluster.root } else { &self.owner };
        Case { caller, request, headers, body: body_of(operation) }
    }

    /// Tries every moment, and returns their number.
    async fn check(&self, case: &Case<'_>, before: &Rows, after: &Rows) -> usize {
        let in_body = (!case.body.is_empty()).then_some(Moment::BeforeLastByte);
        let mut count = 0;
        for moment in in_body.into_iter().chain((1..).map(Moment::BeforeCall)) {
            // What an earlier request has spawned must not run during this one.
            tokio::task::yield_now().await;
            install(&self.cluster.catalog, before).await;
            let catalog = self.cluster.catalog.clone();
            let rows = after.clone();
            let replacement = Arc::new(Replacement { catalog, rows, installed: Mutex::default() });
            let answer = self.send(case, moment, replacement.clone()).await;
            let Some(installed) = replacement.installed.lock().take() else {
                assert_ne!(moment, Moment::BeforeLastByte, "{case:?}: {answer:?}");
                assert!(answer.is_served(), "{case:?}: {answer:?}");
                break;
            };
            let label = format!("{} at {moment:?}: {answer:?}", case.request);
            assert_eq!(bucket_rows(&self.cluster.catalog), installed, "changed by {label}");
            assert!(!label.contains(SECRET), "revealed by {label}");
            assert!(answer.status < 500, "{label}");
            let mut others = self.cluster.catalog.snapshot();
            others.retain(|key, row| !installed.contains_key(key) && row.value.contains(SECRET));
            assert!(others.is_empty(), "copied by {label}");
            count += 1;
        }
        count
    }

    async fn send(&self, case: &Case<'_>, moment: Moment, replacement: Arc<Replacement>) -> Answer {
        let calls = AtomicUsize::new(0);
        let at_call = replacement.clone();
        let route = Interposed::new(&self.cluster.catalog, move |call| {
            let is_counted = calls.load(Ordering::Relaxed) > 0
                || matches!(call, Call::Get(keys) if keys.iter().any(|key| key == "bbucket"));
            if is_counted && Moment::BeforeCall(calls.fetch_add(1, Ordering::Relaxed)) == moment {
                at_call.clone().apply().boxed()
            } else {
                async {}.boxed()
            }
        });
        let cluster = self.cluster.gateway_through(route);
        cluster.gateway.store().keyring.use_keys(&[("default", 1)]);
        // A gateway that has to read the policy also sees the later bucket, which would hide a fault.
        if case.caller.is_some() {
            let store = self.cluster.gateway.store();
            let bucket = buckets::find(store, "bucket").await.unwrap();
            cluster.gateway.policies.rules(store, "bucket", bucket).await.unwrap();
        }
        let length = case.body.len().to_string();
        let headers = [&case.headers[..], &[("content-length", &length)]].concat();
        let mut request = cluster.request(case.caller, &case.request, &headers, &case.body);
        if moment == Moment::BeforeLastByte {
            *request.body_mut() = interrupted(&case.body, replacement.apply());
        }
        cluster.deliver(request).await
    }
}

/// A body that awaits `pause` before its last byte.
fn interrupted(text: &str, pause: impl Future<Output = ()> + Send + 'static) -> Body {
    let mut start = Bytes::from(text.to_owned());
    let end = start.split_off(text.len() - 1);
    let frames = stream::iter([start]).chain(pause.map(|()| end).into_stream());
    Body::from_stream(frames.map(Ok::<_, std::io::Error>))
}

#[tokio::test]
async fn no_operation_touches_or_reveals_a_recreated_bucket() {
    let scene = Scene::new().await;
    let Scene { first, second, .. } = &scene;
    let on_bucket = ON_BUCKET.iter().map(|route| (&route.operation, "/bucket"));
    let mut moments = 0;
    for (operation, path) in
        on_bucket.chain(ON_OBJECT.iter().map(|it| (&it.operation, "/bucket/app/key")))
    {
        let mut case = scene.case_of(operation, path);
        if operation.name == "DeleteBucket" {
            moments += scene.check(&case, &first.empty, &second.empty).await;
            continue;
        }
        let before = match operation.name {
            "GetObjectRetention" => &with_retention(&scene).await,
            _ => &first.configured,
        };
        // A setting changes the one, and its deletion the other.
        for after in [&second.filled, &second.configured] {
            moments += scene.check(&case, before, after).await;
        }
        if operation.takes_parameter("versionId") {
            case.request +=
                if case.request.contains('?') { "&versionId=null" } else { "?versionId=null" };
            moments += scene.check(&case, before, &second.configured).await;
        }
    }
    println!("{} operations, interrupted at {moments} moments", ON_BUCKET.len() + ON_OBJECT.len());
}

async fn with_retention(scene: &Scene) -> Rows {
    install(&scene.cluster.catalog, &scene.first.configured).await;
    for version in ["", "&versionId=null"] {
        let request = format!("PUT /bucket/app/key?retention{version}");
        scene.cluster.as_root(&request, RETENTION).await;
    }
    bucket_rows(&scene.cluster.catalog)
}

#[tokio::test]
async fn a_post_upload_does_not_reach_a_recreated_bucket() {
    let scene = Scene::new().await;
    let field = "--edge\r\nContent-Disposition: form-data; name=";
    let file = "x".repeat(100_000);
    let case = Case {
        caller: &None,
        request: "POST /bucket".to_owned(),
        headers: vec![("content-type", "multipart/form-data; boundary=edge")],
        body: format!("{field}\"key\"\r\n\r\nnew\r\n{field}\"file\"\r\n\r\n{file}\r\n--edge--"),
    };
    assert!(scene.check(&case, &scene.first.configured, &scene.second.filled).await > 1);
}

#[tokio::test]
async fn a_copy_does_not_read_a_recreated_source_bucket() {
    let scene = Scene::new().await;
    for source in ["bucket/app/key", "bucket/app/key?versionId=null"] {
        let request = "PUT /other/copy".to_owned();
        let headers = vec![("x-amz-copy-source", source)];
        let case = Case { caller: &scene.owner, request, headers, body: String::new() };
        assert!(scene.check(&case, &scene.first.configured, &scene.second.configured).await > 1);
    }
}

#[tokio::test]
async fn a_new_owners_policy_does_not_open_the_previous_bucket() {
    let scene = Scene::new().await;
    let public = "Allow to * s3:GetObject bucket/*";
    let open = Stages::record(&scene.cluster, &scene.owner, "text", public).await;
    install(&scene.cluster.catalog, &scene.second.configured).await;
    let catalog = scene.cluster.catalog.clone();
    let rows = open.configured;
    let replacement = Arc::new(Replacement { catalog, rows, installed: Mutex::default() });
    let request = "GET /bucket/app/key".to_owned();
    let case = Case { caller: &None, request, headers: Vec::new(), body: String::new() };
    scene.send(&case, Moment::BeforeCall(1), replacement).await.refused(404, "NoSuchBucket");
}

#[tokio::test]
async fn a_slow_request_fails_if_its_bucket_is_recreated_but_not_if_it_is_changed() {
    let cluster = Arc::new(MemoryGateway::empty());
    let first = cluster.own_key(&[]).await;
    let second = cluster.own_key(&[]).await;
    let xml = "<Delete><Object><Key>a</Key></Object></Delete>";
    let delete_during = async |steps: Vec<(Caller, &'static str)>| {
        let mut request = cluster.request(&first, "POST /bucket?delete", &[], xml);
        let other = cluster.clone();
        *request.body_mut() = interrupted(xml, async move {
            for (caller, request) in steps {
                other.send(&caller, request, &[("x-amz-acl", "public-read")], "").await.ok();
            }
        });
        cluster.deliver(request).await
    };
    cluster.plain(&first, "PUT /bucket").await.ok();
    let steps = vec![(first.clone(), "PUT /bucket/a"), (first.clone(), "PUT /bucket?acl")];
    assert_eq!(delete_during(steps).await.ok().element("Key"), "a");

    let steps = vec![
        (first.clone(), "DELETE /bucket"),
        (second.clone(), "PUT /bucket"),
        (second.clone(), "PUT /bucket/a"),
    ];
    delete_during(steps).await.refused(200, "NoSuchBucket");
    cluster.plain(&second, "HEAD /bucket/a").await.ok();
}
