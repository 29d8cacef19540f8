//! The audit trail: a request's line lists all that it has changed, and nothing else.
//!
//! The requests come from the route tables, and the oracle is the catalog itself. So a new operation or a new kind of row
//! fails here until its changes are logged.

use std::{
    io::{self, Write},
    sync::{
        Arc,
        mpsc::{Receiver, Sender, channel},
    },
    time::Duration,
};

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, MemoryCatalog, Page, Problem, Row, Scan,
    protocol::unknown_outcome,
};
use dulse_s3_gateway::api::{AccessLog, GatewayPort, PortConfig};
use dulse_s3_store::{
    auth::policy::arn::ACCOUNT,
    metadata::{
        keys::{self, ObjectPath, Table},
        object::object_lock,
    },
};
use dulse_shared::wire::Code;
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{
    matrix::{Scene, Subject, Who},
    memory_gateway::{MemoryGateway, Pairs, VERSIONING, tagging, trusting},
    minio_admin::document,
};
use crate::{
    hook::ADMIN_API,
    minio_admin::{cipher, routes::ROUTES},
};

/// The tables that only dulse itself reads. A part is named by its request, and is not visible before its upload ends.
const BOOKKEEPING: [Table; 15] = [
    Table::Usage,
    Table::IdentityChanges,
    Table::Generations,
    Table::RootKeys,
    Table::RevokedSecrets,
    Table::DeclaredPolicies,
    Table::SealedBatches,
    Table::OpenBatches,
    Table::Slots,
    Table::Events,
    Table::Parts,
    Table::Clock,
    Table::Garbage,
    Table::GarbageRetries,
    Table::SessionSalt,
];
/// Every secret that these tests send has this in it.
const SECRET: &str = "hunter2";

struct Output(Sender<String>);

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for line in str::from_utf8(bytes).unwrap().lines() {
            self.0.send(line.to_owned()).map_err(io::Error::other)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Log(Receiver<String>);

impl Log {
    fn of(cluster: &mut MemoryGateway) -> Self {
        let (sender, lines) = channel();
        let config = PortConfig {
            access_log: Some(AccessLog::writing_to(Output(sender)).unwrap()),
            ..PortConfig::default()
        };
        cluster.port = GatewayPort::new(cluster.gateway.clone(), &ADMIN_API, config);
        Self(lines)
    }

    fn next(&self) -> Value {
        serde_json::from_str(&self.0.recv_timeout(Duration::from_secs(60)).unwrap()).unwrap()
    }

    /// Of the next line, each as its words.
    fn changes(&self) -> Vec<String> {
        let describe = |change: &Value| {
            let names = ["outcome", "action", "kind", "key", "version_id"];
            let words = names.iter().map(|name| &change[name]);
            let words = words.chain(change["fields"].as_array().into_iter().flatten());
            words.filter_map(Value::as_str).collect::<Vec<_>>().join(" ")
        };
        self.next()["changes"].as_array().into_iter().flatten().map(describe).collect()
    }
}

/// Checks the line of one request against the rows that it has changed, and returns whether it lists any.
async fn audit(cluster: &MemoryGateway, log: &Log, request: impl Future<Output = ()>) -> bool {
    let before = cluster.catalog.snapshot();
    request.await;
    let after = cluster.catalog.snapshot();
    let line = log.next();
    let changes = line["changes"].as_array().cloned().unwrap_or_default();
    let is_changed = |key: &&Arc<str>| {
        before.get(*key).map(|row| &row.value) != after.get(*key).map(|row| &row.value)
    };
    let mut changed: Vec<&Arc<str>> =
        before.keys().chain(after.keys()).filter(is_changed).collect();
    changed.retain(|key| !BOOKKEEPING.iter().any(|table| table.contains(key)));
    let names = |change: &Value, row: &str| {
        let ObjectPath { bucket, key } = ObjectPath::of_row(row);
        (change["bucket"] == bucket || change["name"] == bucket)
            && change["key"].as_str().unwrap_or_default() == key
    };
    for change in &changes {
        assert!(changed.iter().any(|row| names(change, row)), "{line} lists too much");
        assert_eq!(change["outcome"], "committed", "{line}");
    }
    let operation = line["operation"].as_str().unwrap();
    for row in changed {
        // A listener's rule ends with its request, and a bucket's rules restart the scan of their target.
        let is_side_effect = operation.starts_with("Listen")
            || (keys::is_target(row) && operation.ends_with("BucketReplication"));
        let is_listed = changes.iter().any(|change| names(change, row));
        assert!(is_listed || is_side_effect, "{line} lacks the row {row:?}");
    }
    let text = line.to_string();
    for row in after.values() {
        let secret = row.value.split_once(r#""secret_key":""#).and_then(|it| it.1.split_once('"'));
        assert!(secret.is_none_or(|(secret, _)| secret.is_empty() || !text.contains(secret)));
    }
    assert!(!text.contains(SECRET) && line["principal"].is_string(), "{line}");
    !changes.is_empty()
}

#[tokio::test]
async fn every_change_by_s3_iam_or_sts_is_in_the_line_of_its_request() {
    let mut scene = Scene::new(Who::Administrator).await;
    let mut log = Log::of(&mut scene.cluster);
    let mut changing = Vec::new();
    for subject in Subject::all() {
        let before = scene.cluster.catalog.snapshot();
        let request =
            async { assert!(scene.send(subject).await.is_served(), "{}", subject.name()) };
        if audit(&scene.cluster, &log, request).await {
            changing.push(subject.name());
        }
        if scene.cluster.catalog.snapshot() != before {
            scene = Scene::new(Who::Administrator).await;
            log = Log::of(&mut scene.cluster);
        }
    }
    for name in ["PutObject", "DeleteObjects", "DeleteBucketWebsite", "CreateAccessKey"] {
        assert!(changing.contains(&name), "{name}: {changing:?}");
    }
}

#[tokio::test]
async fn every_change_by_mc_admin_is_in_the_line_of_its_request() {
    let mut cluster = MemoryGateway::new().await;
    let log = Log::of(&mut cluster);
    let attachment = json!({"user": "app", "policies": ["mine"]});
    let secret = format!("{SECRET}{SECRET}");
    let steps = [
        ("PUT add-user?accessKey=app", json!({"secretKey": secret, "status": "enabled"})),
        ("PUT add-canned-policy?name=mine", document(&["Allow s3:* *"])),
        ("POST idp/builtin/policy/attach", attachment.clone()),
        ("POST idp/builtin/policy/detach", attachment),
        ("PUT update-group-members", json!({"group": "staff", "members": ["app"]})),
        (
            "PUT set-user-or-group-policy?isGroup=true&policyName=readonly&userOrGroup=staff",
            Value::Null,
        ),
        ("PUT set-group-status?group=staff&status=disabled", Value::Null),
        (
            "PUT add-service-account",
            json!({"targetUser": "app", "accessKey": "job", "secretKey": secret}),
        ),
        (
            "POST update-service-account?accessKey=job",
            json!({"newSecretKey": format!("{secret}!")}),
        ),
        ("DELETE delete-service-account?accessKey=job", Value::Null),
        ("PUT set-user-status?accessKey=app&status=disabled", Value::Null),
        ("DELETE remove-user?accessKey=app", Value::Null),
        ("DELETE remove-canned-policy?name=mine", Value::Null),
        ("PUT set-bucket-quota?bucket=bucket", json!({"size": 1_000})),
    ];
    for (request, body) in &steps {
        let sent = cluster.mc_ok(request, body.clone()).map(drop);
        assert!(audit(&cluster, &log, sent).await, "{request}");
    }
    let setting =
        format!("notify_webhook:a endpoint=http://127.0.0.1:9/?{SECRET} auth_token={SECRET}");
    assert!(audit(&cluster, &log, set_config(&cluster, &setting)).await);

    for route in ROUTES.iter().filter(|route| route.method != "GET") {
        let name = format!("{} {}", route.method, route.path);
        let is_sent = steps.iter().any(|(request, _)| request.split('?').next() == Some(&*name));
        // A restart changes nothing.
        assert!(
            is_sent || ["set-config-kv", "service"].contains(&route.path),
            "{name} has no step"
        );
    }
}

async fn set_config(cluster: &MemoryGateway, line: &str) {
    let credentials = cluster.root.as_ref().unwrap();
    let body = cipher::seal(credentials.secret_access_key(), line.as_bytes()).unwrap();
    let request = http::Request::put("/minio/admin/v3/set-config-kv").header("host", "gateway");
    let mut request = request.body(body.clone().into()).unwrap();
    cluster.sign(&mut request, credentials, body);
    cluster.deliver(request).await.ok();
}

#[tokio::test]
async fn a_batch_lists_each_key_and_version_that_it_has_deleted() {
    let mut cluster = MemoryGateway::new().await;
    let log = Log::of(&mut cluster);
    let root = async |request: &str, body: &str| {
        let answer = cluster.as_root(request, body).await;
        let version = answer.headers.get("x-amz-version-id").map(|id| id.to_str().unwrap());
        (version.unwrap_or_default().to_owned(), log.changes())
    };
    assert_eq!(root("PUT /bucket/a", "1").await.1, ["committed create object a null"]);
    assert_eq!(root("PUT /bucket/a", "2").await.1, ["committed replace object a null"]);
    let tagged = root("PUT /bucket/a?tagging", &tagging("k", "v")).await.1;
    assert_eq!(tagged, ["committed update object a null tags"]);
    let enabled = root("PUT /bucket?versioning", VERSIONING).await.1;
    assert_eq!(enabled, ["committed update bucket versioning"]);
    assert!(root("PUT /bucket?versioning", VERSIONING).await.1.is_empty());
    // The null version becomes noncurrent here, and current again below.
    let (newer, changes) = root("PUT /bucket/a", "3").await;
    assert_eq!(changes, [format!("committed create object a {newer}")]);
    root("PUT /bucket/b", "4").await;

    let batch = format!(
        "<Delete><Quiet>true</Quiet><Object><Key>a</Key><VersionId>{newer}</VersionId></Object>\
         <Object><Key>b</Key></Object><Object><Key>absent</Key><VersionId>null</VersionId></Object>\
         <Object><Key>refused</Key><VersionId>invalid</VersionId></Object></Delete>"
    );
    let answer = cluster.send(&cluster.root, "POST /bucket?delete", &[], &batch).await;
    assert_eq!(answer.element("Key"), "refused");
    let mut changes = log.changes();
    changes.sort();
    let marker = cluster.plain(&cluster.root, "HEAD /bucket/b").await;
    let marker = marker.headers["x-amz-version-id"].to_str().unwrap();
    let expected = [
        format!("committed create delete_marker b {marker}"),
        format!("committed delete object a {newer}"),
    ];
    assert_eq!(changes, expected);
}

#[tokio::test]
async fn a_line_names_the_user_behind_a_role() {
    let mut cluster = MemoryGateway::new().await;
    let account = trusting(&format!("arn:aws:iam::{ACCOUNT}:root"));
    let role = cluster.role("cleaner", &account, &["Allow s3:* bucket/*"]).await;
    let mut sessions = Vec::new();
    for name in ["alice", "bob"] {
        let user = cluster.user(name, &["Allow sts:AssumeRole *"]).await;
        let parameters = [("RoleArn", &*role), ("RoleSessionName", "alice")];
        sessions.push((name, cluster.session(&user, &parameters).await));
    }
    let log = Log::of(&mut cluster);
    for (name, session) in sessions {
        cluster.plain(&session, "DELETE /bucket/key").await.ok();
        let line = log.next();
        assert_eq!(json!([line["user"], line["assumed_by"]]), json!(["role/cleaner", name]));
    }
}

#[tokio::test]
async fn a_line_names_what_its_request_has_read() {
    let mut cluster = MemoryGateway::new().await;
    cluster.enable_versioning().await;
    let stored = cluster.as_root("PUT /bucket/a%20b", "text").await;
    let version = stored.headers["x-amz-version-id"].to_str().unwrap();
    let log = Log::of(&mut cluster);
    let source = [("x-amz-copy-source", "/bucket/a%20b")];
    cluster.send(&cluster.root, "PUT /bucket/copy", &source, "").await.ok();
    let expected = json!({"bucket": "bucket", "key": "a b", "version_id": version});
    assert_eq!(log.next()["copy_source"], expected);
    cluster.as_root("GET /bucket/a%20b", "").await;
    assert_eq!(log.next()["version_id"], version);
    cluster.as_root("GET /bucket?prefix=a", "").await;
    assert_eq!(log.next()["prefix"], "a");
    cluster.plain(&None, &format!("GET /bucket?prefix={}", "a".repeat(20_000))).await.denied();
    assert_eq!(log.next()["prefix"], "a".repeat(1_024));
}

#[tokio::test]
async fn a_line_shows_how_protection_has_changed() {
    let mut cluster = MemoryGateway::new().await;
    let root = cluster.root.clone();
    let with_lock = [("x-amz-bucket-object-lock-enabled", "true")];
    cluster.send(&root, "PUT /vault", &with_lock, "").await.ok();
    let log = Log::of(&mut cluster);
    let change = async |request: &str, headers: Pairs<'_>, body: &str| {
        cluster.send(&root, request, headers, body).await.ok();
        let change = &log.next()["changes"][0];
        (change["previous"].clone(), change["values"].clone())
    };
    let public = json!({"acl": "public-read"});
    let shared = change("PUT /bucket/a", &[("x-amz-acl", "public-read")], "").await;
    assert_eq!(shared, (Value::Null, public.clone()));
    assert_eq!(change("PUT /bucket/a", &[], "").await, (public, Value::Null));

    change("PUT /vault/a", &[], "").await;
    let retain = async |year: u32| {
        let body = format!(
            "<Retention><Mode>GOVERNANCE</Mode>\
             <RetainUntilDate>{year}-01-01T00:00:00Z</RetainUntilDate></Retention>"
        );
        let bypass = [("x-amz-bypass-governance-retention", "true")];
        change("PUT /vault/a?retention", &bypass, &body).await
    };
    retain(2099).await;
    let (previous, values) = retain(2098).await;
    assert_eq!(values["retention"]["mode"], "GOVERNANCE");
    for (retention, year) in [(previous, "2099"), (values, "2098")] {
        assert!(retention["retention"]["until"].as_str().unwrap().starts_with(year), "{retention}");
    }

    let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
        <DefaultRetention><Days>1</Days><Mode>GOVERNANCE</Mode></DefaultRetention></Rule>\
        </ObjectLockConfiguration>";
    let (_, values) = change("PUT /vault?object-lock", &[], lock).await;
    assert!(values[object_lock::SETTING].as_str().unwrap().contains("<Days>1<"), "{values}");

    for is_on in [true, false] {
        let body = format!(
            "<PublicAccessBlockConfiguration><BlockPublicAcls>{is_on}</BlockPublicAcls>\
             </PublicAccessBlockConfiguration>"
        );
        let (_, values) = change("PUT /bucket?publicAccessBlock", &[], &body).await;
        assert_eq!(values["public_access_block"]["block_public_acls"], is_on);
    }
}

#[derive(Clone, Copy)]
enum Fault {
    Conflict,
    Refusal,
    LostRequest,
    LostResponse,
    Stall,
}

/// A catalog whose next commit has a fault.
struct Faulty {
    catalog: Arc<MemoryCatalog>,
    fault: Mutex<Option<Fault>>,
}

impl Catalog for Faulty {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.catalog.get(keys)
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.catalog.scan(scan)
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        let fault = self.fault.lock().take();
        let unknown = Ok(CommitOutcome::Unknown(unknown_outcome("a fault")));
        Box::pin(async move {
            match fault {
                None => self.catalog.commit(commit).await,
                Some(Fault::Conflict) => Ok(CommitOutcome::Conflict),
                Some(Fault::Refusal) => Err(Problem::new(Code::Overloaded, "a fault")),
                Some(Fault::LostRequest) => unknown,
                Some(Fault::LostResponse) => self.catalog.commit(commit).await.and(unknown),
                Some(Fault::Stall) => std::future::pending().await,
            }
        })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.catalog.export()
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.catalog.feature_level()
    }
}

#[tokio::test]
async fn a_change_is_listed_once_if_it_is_committed_and_as_unknown_if_it_may_be() {
    let first = MemoryGateway::new().await;
    let faulty = Arc::new(Faulty { catalog: first.catalog.clone(), fault: Mutex::default() });
    let mut cluster = first.gateway_through(faulty.clone());
    let log = Log::of(&mut cluster);
    let cases = [
        (Fault::Conflict, Some("committed")),
        (Fault::Refusal, None),
        (Fault::LostRequest, Some("unknown")),
        (Fault::LostResponse, Some("committed")),
        (Fault::Stall, Some("unknown")),
    ];
    for (number, (fault, outcome)) in cases.into_iter().enumerate() {
        let body = tagging("case", &number.to_string());
        *faulty.fault.lock() = Some(fault);
        let mut request = Box::pin(cluster.send(&cluster.root, "PUT /bucket?tagging", &[], &body));
        // The client of a stalled commit disconnects.
        while (&mut request).now_or_never().is_none() && faulty.fault.lock().is_some() {
            tokio::task::yield_now().await;
        }
        drop(request);
        let expected = outcome.map(|outcome| format!("{outcome} update bucket Tagging"));
        assert_eq!(log.changes(), Vec::from_iter(expected), "case {number}");
    }
}
