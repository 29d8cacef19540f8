//! Which requests queue which events, and who may subscribe or listen.

use std::{collections::BTreeMap, fs, sync::Arc, time::Duration};

use axum::body::BodyDataStream;
use dulse_catalog::{Catalog, Commit};
use dulse_s3_gateway::workers::{
    events::message::{Event, Recipient},
    lifecycle,
};
use dulse_s3_store::metadata::{
    access::permissions::Permission,
    bucket::buckets,
    codec,
    encryption::secret_keys::{Owner, SealedSecret, StoredSecret},
    events::{
        listeners::{self, ListenerReaper},
        queue::{self, Counts, PAGE_ENTRIES},
        subscriptions,
        targets::{self, Pause, TargetEndpoint, TargetSettings},
    },
    keys::{self, Table},
    rows::Bucket,
};
use futures_util::{FutureExt, StreamExt};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    interposed::{Call, Interposed},
    matrix::{RETENTION, SETTINGS},
    memory_gateway::{Caller, FIRST_PART, MemoryGateway, tagging},
};

const AWS: &str = "arn:aws:sqs:us-east-1:000000000000:aws";
const MINIO: &str = "arn:minio:sqs::minio:webhook";
const CREATED: &str = "<Event>s3:ObjectCreated:*</Event>";
const ALL: &str = "<Event>s3:ObjectCreated:*</Event><Event>s3:ObjectRemoved:*</Event>\
    <Event>s3:ObjectTagging:*</Event><Event>s3:ObjectAcl:Put</Event><Event>s3:LifecycleExpiration:*</Event>";
const EXPIRY: &str = "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>\
    <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";
const CONFIGURE: &str = "PUT /bucket?notification";
const LISTEN: &str = "GET /bucket?events=s3%3AObjectCreated%3A%2A&ping=3600";
const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures/s3-events-1.json");

fn rules(rules: &[(&str, &str)]) -> String {
    let rule = |(arn, rest): &(&str, &str)| {
        format!("<QueueConfiguration><Queue>{arn}</Queue>{rest}</QueueConfiguration>")
    };
    format!(
        "<NotificationConfiguration>{}</NotificationConfiguration>",
        rules.iter().map(rule).collect::<String>()
    )
}

fn filtered(name: &str, value: &str) -> String {
    let rule = format!("<FilterRule><Name>{name}</Name><Value>{value}</Value></FilterRule>");
    format!("{CREATED}<Filter><S3Key>{rule}</S3Key></Filter>")
}

impl MemoryGateway {
    /// With the targets `aws` and `minio`, which get every event of the bucket.
    async fn subscribed() -> Self {
        let cluster = Self::new().await;
        cluster.set_target("aws", |_| {}).await;
        cluster.set_target("minio", |_| {}).await;
        cluster.as_root(CONFIGURE, &rules(&[(AWS, ALL), (MINIO, ALL)])).await;
        cluster
    }

    /// No worker runs here, so nothing is sent to it.
    pub(super) async fn set_target(&self, name: &str, change: impl FnOnce(&mut TargetSettings)) {
        let mut settings =
            TargetSettings::new(TargetEndpoint::Webhook { url: "http://hook.invalid/".to_owned() });
        change(&mut settings);
        targets::put(self.gateway.store(), name, &settings, Some("token"), true).await.unwrap();
    }

    async fn take_messages(&self, name: &str) -> Vec<Value> {
        let store = self.gateway.store();
        let entries = queue::page(store, name, None, PAGE_ENTRIES).await.unwrap().entries;
        queue::acknowledge(store, name, &entries).await.unwrap();
        let json = |entry| Event::decode(entry).unwrap().to_json(Recipient::Target, "id").unwrap();
        entries.iter().map(|entry| serde_json::from_slice(&json(entry)).unwrap()).collect()
    }

    /// The names of the events since the last call, without `s3:`.
    async fn assert_events(&self, of_aws: &str, of_minio: &str) {
        for (target, expected) in [("aws", of_aws), ("minio", of_minio)] {
            let messages = self.take_messages(target).await;
            let names = messages.iter().map(|it| it["Records"][0]["eventName"].as_str().unwrap());
            assert_eq!(names.collect::<Vec<_>>().join(" ").replace("s3:", ""), expected);
        }
    }

    async fn assert_event(&self, name: &str) {
        self.assert_events(name, name).await;
    }

    async fn listen(&self, caller: &Caller, request: &str) -> BodyDataStream {
        let response = self.respond(self.request(caller, request, &[], "")).await;
        assert_eq!(response.status(), 200);
        response.into_body().into_data_stream()
    }

    fn has_listener_rows(&self) -> bool {
        self.catalog
            .snapshot()
            .iter()
            .any(|(key, row)| key.contains('~') || row.value.contains('~'))
    }
}

async fn next_object(lines: &mut BodyDataStream) -> Value {
    let message: Value = serde_json::from_slice(&lines.next().await.unwrap().unwrap()).unwrap();
    message["Records"][0]["s3"]["object"].clone()
}

#[tokio::test]
async fn every_way_to_create_an_object_has_its_event() {
    let cluster = MemoryGateway::subscribed().await;
    cluster.as_root("PUT /bucket/large", &"x".repeat(300_000)).await;
    cluster.assert_event("ObjectCreated:Put").await;
    let copy = [("x-amz-copy-source", "bucket/large"), ("x-amz-metadata-directive", "REPLACE")];
    for request in ["PUT /bucket/copy", "PUT /bucket/large"] {
        cluster.send(&cluster.root, request, &copy, "").await.ok();
        cluster.assert_event("ObjectCreated:Copy").await;
    }
    assert!(cluster.catalog.snapshot()["obucket\0large"].value.contains("amendment"));

    let upload = cluster.begin_upload(&cluster.root, "/bucket/parts", &[]).await;
    cluster.as_root(&format!("PUT {upload}&partNumber=1"), "part").await;
    for _repeated in 0..2 {
        cluster.as_root(&format!("POST {upload}"), FIRST_PART).await;
    }
    cluster.assert_event("ObjectCreated:CompleteMultipartUpload").await;

    cluster.set_policy(&["Allow to * s3:PutObject bucket/*"]).await;
    let field = "--edge\r\nContent-Disposition: form-data; name=";
    let form = format!("{field}\"key\"\r\n\r\nnew\r\n{field}\"file\"\r\n\r\ntext\r\n--edge--");
    let headers = [("content-type", "multipart/form-data; boundary=edge")];
    cluster.send(&None, "POST /bucket", &headers, &form).await.ok();
    cluster.assert_event("ObjectCreated:Post").await;

    let refused = cluster.send(&cluster.root, "PUT /bucket/new", &[("if-none-match", "*")], "");
    refused.await.refused(412, "PreconditionFailed");
    cluster.assert_event("").await;
}

#[tokio::test]
async fn every_way_to_edit_an_object_has_its_event() {
    let cluster = MemoryGateway::subscribed().await;
    for (subresource, xml) in &SETTINGS[..2] {
        cluster.as_root(&format!("PUT /bucket?{subresource}"), xml).await;
    }
    cluster.as_root("PUT /bucket/key", "").await;
    cluster.assert_event("ObjectCreated:Put").await;
    let hold = "<LegalHold><Status>ON</Status></LegalHold>";
    for (request, body, of_aws, of_minio) in [
        (
            "PUT /bucket/key?tagging",
            &*tagging("a", "b"),
            "ObjectTagging:Put",
            "ObjectCreated:PutTagging",
        ),
        ("DELETE /bucket/key?tagging", "", "ObjectTagging:Delete", "ObjectCreated:DeleteTagging"),
        ("DELETE /bucket/key?tagging", "", "", ""),
        ("PUT /bucket/key?acl&x-amz-acl=public-read", "", "ObjectAcl:Put", "ObjectAcl:Put"),
        ("PUT /bucket/key?retention", RETENTION, "", "ObjectCreated:PutRetention"),
        ("PUT /bucket/key?legal-hold", hold, "", "ObjectCreated:PutLegalHold"),
    ] {
        cluster.as_root(request, body).await;
        cluster.assert_events(of_aws, of_minio).await;
    }
}

#[tokio::test]
async fn every_way_to_delete_an_object_has_its_event() {
    let cluster = MemoryGateway::subscribed().await;
    let put = async || {
        cluster.as_root("PUT /bucket/key", "").await;
        cluster.assert_event("ObjectCreated:Put").await;
    };
    cluster.as_root("PUT /bucket?lifecycle", EXPIRY).await;
    cluster.as_root("DELETE /bucket/absent", "").await;
    for ending in ["Delete", "DeleteMarkerCreated"] {
        let removed = format!("ObjectRemoved:{ending}");
        let list = "<Delete><Object><Key>key</Key></Object></Delete>";
        for (request, body) in [("DELETE /bucket/key", ""), ("POST /bucket?delete", list)] {
            put().await;
            cluster.as_root(request, body).await;
            cluster.assert_event(&removed).await;
        }
        put().await;
        lifecycle::expire(cluster.gateway.store()).await.unwrap();
        cluster.assert_events(&format!("LifecycleExpiration:{ending}"), &removed).await;
        cluster.enable_versioning().await;
    }
    let versions = cluster.as_root("GET /bucket?versions", "").await;
    let id = versions.element("VersionId");
    cluster.as_root(&format!("DELETE /bucket/key?versionId={id}"), "").await;
    let record = &cluster.take_messages("aws").await[0]["Records"][0];
    assert_eq!(
        [&record["eventName"], &record["s3"]["object"]["versionId"]],
        ["ObjectRemoved:Delete", id]
    );
}

#[tokio::test]
async fn a_change_that_matches_no_rule_touches_no_row_of_the_outbox() {
    let cluster = MemoryGateway::subscribed().await;
    cluster.as_root(CONFIGURE, &rules(&[(AWS, &filtered("Suffix", ".jpg"))])).await;
    let route = Interposed::new(&cluster.catalog, |call| {
        assert!(
            !matches!(call, Call::Get(keys) if keys.iter().any(|key| key.starts_with(['j', 'w'])))
        );
        async {}.boxed()
    });
    cluster.gateway_through(route).as_root("PUT /bucket/a.txt", "").await;
    cluster.assert_event("").await;
    cluster.as_root("PUT /bucket/a.jpg", "").await;
    cluster.assert_events("ObjectCreated:Put", "").await;
}

#[tokio::test]
async fn uploads_read_their_slots_with_their_other_rows_while_they_have_events() {
    let cluster = MemoryGateway::subscribed().await;
    cluster.as_root(CONFIGURE, &rules(&[(AWS, &filtered("Suffix", ".jpg"))])).await;
    let (sender, lookup_sizes) = std::sync::mpsc::channel();
    let gateway = cluster.gateway_through(Interposed::new(&cluster.catalog, move |call| {
        if let Call::Get(keys) = call
            && keys.iter().any(|key| Table::Slots.contains(key))
        {
            sender.send(keys.len()).unwrap();
        }
        async {}.boxed()
    }));
    for (key, expected) in [("a.jpg", &[1][..]), ("b.jpg", &[3]), ("c.txt", &[3]), ("d.txt", &[])] {
        gateway.as_root(&format!("PUT /bucket/{key}"), "").await;
        assert_eq!(lookup_sizes.try_iter().collect::<Vec<_>>(), expected, "{key}");
    }
    cluster.assert_events("ObjectCreated:Put ObjectCreated:Put", "").await;
}

#[tokio::test]
async fn invalid_rules_are_refused_and_change_nothing() {
    let cluster = MemoryGateway::subscribed().await;
    let stored = cluster.as_root("GET /bucket?notification", "").await.text;
    let five = ["a", "b", "c", "d", "e"].map(|name| format!("{AWS}{name}"));
    for (xml, message) in [
        (rules(&[(AWS, "")]), "must name"),
        (rules(&[(AWS, "<Event>s3:ObjectRestore:*</Event>")]), "not supported"),
        (rules(&[(AWS, "<Event>s3:ObjectCreated:PutTagging</Event>")]), "not supported"),
        (rules(&[(AWS, &filtered("prefix", "a")), (AWS, &filtered("suffix", "b"))]), "overlap"),
        (rules(&[(AWS, &filtered("infix", "a"))]), "one prefix"),
        (rules(&[(AWS, &filtered("prefix", &"a".repeat(1_025)))]), "1024 bytes"),
        (rules(&[(MINIO, &filtered("prefix", "a*"))]), "wildcard"),
        (rules(&[(AWS, &filtered("suffix", "*.jpg"))]), "wildcard"),
        (rules(&[("arn:minio:sqs::minio:nats", CREATED)]), MINIO),
        (rules(&five.each_ref().map(|arn| (&**arn, CREATED))), "4 targets"),
        (rules(&[(AWS, CREATED); 51]), "at most 50"),
    ] {
        let answer = cluster.send(&cluster.root, CONFIGURE, &[], &xml).await;
        assert!(answer.refused(400, "InvalidArgument").text.contains(message), "{message}");
    }
    let misplaced = rules(&[(AWS, &format!("{CREATED}<Filter><Prefix>a</Prefix></Filter>"))]);
    cluster.send(&cluster.root, CONFIGURE, &[], &misplaced).await.refused(400, "MalformedXML");
    assert_eq!(cluster.as_root("GET /bucket?notification", "").await.text, stored);
    cluster.as_root(CONFIGURE, &stored).await;
    assert_eq!(cluster.as_root("GET /bucket?notification", "").await.text, stored);
}

#[tokio::test]
async fn a_tenant_can_name_neither_a_url_nor_the_target_of_another() {
    let cluster = MemoryGateway::subscribed().await;
    let tenant = cluster.own_key(&[]).await;
    cluster.plain(&tenant, "PUT /own").await.ok();
    let configure = async |arn: &str| {
        cluster.send(&tenant, "PUT /own?notification", &[], &rules(&[(arn, CREATED)])).await
    };
    let refusal = async |arn: &str| {
        configure(arn).await.refused(400, "InvalidArgument").element("Message").to_owned()
    };
    let of_absent = refusal("arn:minio:sqs::hook:nats").await;
    cluster.set_target("hook", |settings| settings.users = vec!["other".to_owned()]).await;
    assert_eq!(refusal("arn:minio:sqs::hook:nats").await, of_absent);
    let _lines = cluster.listen(&cluster.root, LISTEN).await;
    let listener = &buckets::find(cluster.gateway.store(), "bucket").await.unwrap().listeners[0];
    for arn in [AWS, "http://hook.invalid/", &format!("arn:aws:sqs:::{}", listener.queue)] {
        refusal(arn).await;
    }
    for request in ["GET /bucket?notification", LISTEN] {
        cluster.plain(&tenant, request).await.denied();
    }

    let name = tenant.as_ref().unwrap().access_key_id().to_owned();
    cluster.set_target("hook", |settings| settings.users = vec![name]).await;
    configure("arn:aws:sqs:::hook").await.ok();
    cluster.as_root("PUT /bucket/foreign", "").await;
    cluster.plain(&tenant, "PUT /own/key").await.ok();
    assert_eq!(cluster.take_messages("hook").await.len(), 1);

    // A later target of the same name may belong to another tenant.
    cluster.plain(&tenant, "PUT /own/queued").await.ok();
    subscriptions::remove_target(cluster.gateway.store(), "hook", true).await.unwrap();
    cluster.set_target("hook", |_| {}).await;
    cluster.plain(&tenant, "PUT /own/later").await.ok();
    assert_eq!(cluster.take_messages("hook").await.len(), 0);
}

#[tokio::test]
async fn listing_a_bucket_shows_only_that_it_has_no_rules() {
    let cluster = MemoryGateway::subscribed().await;
    let lister = cluster.user("lister", &["Allow s3:ListBucket bucket"]).await;
    cluster.plain(&lister, "GET /bucket?notification").await.denied();
    cluster.as_root(CONFIGURE, &rules(&[])).await;
    cluster.plain(&lister, "GET /bucket?notification").await.ok();
}

#[tokio::test]
async fn a_full_queue_refuses_only_if_asked_to_and_never_while_paused() {
    let cluster = MemoryGateway::subscribed().await;
    let store = cluster.gateway.store();
    cluster.set_target("aws", |settings| settings.max_backlog = 1).await;
    for _ in 0..3 {
        cluster.as_root("PUT /bucket/key", "kept").await;
    }
    cluster.set_target("aws", |it| (it.max_backlog, it.refuses_when_full) = (1, true)).await;
    for request in ["PUT /bucket/key", "DELETE /bucket/key"] {
        cluster.plain(&cluster.root, request).await.refused(503, "SlowDown");
    }
    assert_eq!(cluster.as_root("GET /bucket/key", "").await.text, "kept");
    targets::pause(store, "aws", Pause::Operator).await.unwrap();
    cluster.as_root("PUT /bucket/key", "").await;
    let expected = Counts { queued: 1, dropped: 3, ..Counts::default() };
    assert_eq!(Counts::read(store, "aws").await, Ok(expected));
    assert_eq!(cluster.take_messages("minio").await.len(), 4);
}

#[tokio::test]
async fn a_listener_sees_only_what_it_may_and_ends_with_its_permission() {
    let cluster = MemoryGateway::new().await;
    let statements = [
        "Allow s3:ListenBucketNotification bucket",
        r#"Allow s3:ListBucket bucket {"StringEquals":{"s3:prefix":"app"}}"#,
        "Allow s3:GetObject bucket/app/open*",
    ];
    let app = cluster.user("app", &statements).await;
    cluster.plain(&app, LISTEN).await.denied();
    let mut lines = cluster.listen(&app, &format!("{LISTEN}&prefix=app")).await;
    cluster.as_root("PUT /bucket/other", "").await;
    for (key, shown) in [("app/open", json!("red")), ("app/closed", Value::Null)] {
        let request = format!("PUT /bucket/{key}");
        cluster.send(&cluster.root, &request, &[("x-amz-meta-colour", "red")], "").await.ok();
        let object = next_object(&mut lines).await;
        assert_eq!(
            [&object["key"], &object["userMetadata"]["X-Amz-Meta-Colour"]],
            [&json!(key), &shown]
        );
    }
    cluster.admin.delete_user("app").await.unwrap();
    cluster.clock.advance(Duration::from_secs(5));
    cluster.as_root("PUT /bucket/app/later", "").await;
    assert!(lines.next().await.unwrap().is_err());
    assert!(!cluster.has_listener_rows());
}

#[tokio::test]
async fn listeners_are_limited_and_one_that_has_missed_events_is_broken_off() {
    let cluster = MemoryGateway::new().await;
    let store = cluster.gateway.store();
    let reader = cluster.own_key(&[("bucket", Permission::Read)]).await;
    let mut open = Vec::new();
    for _ in 0..4 {
        open.push(cluster.listen(&reader, LISTEN).await);
    }
    cluster.plain(&reader, LISTEN).await.refused(503, "SlowDown");

    let mut txn = store.begin();
    let bucket = buckets::find(store, "bucket").await.unwrap();
    let full = Counts { queued: listeners::MAX_BACKLOG as i64, ..Counts::default() };
    full.record(&mut txn.writes, &bucket.listeners[0].queue);
    txn.commit().await.unwrap();
    cluster.as_root("PUT /bucket/key", "").await;
    cluster.clock.advance(Duration::from_secs(5));
    assert!(open[0].next().await.unwrap().is_err());
    assert_eq!(next_object(&mut open[1]).await["key"], "key");
    drop(cluster.listen(&reader, LISTEN).await);
}

#[tokio::test]
async fn a_listener_that_leaves_does_not_void_a_pass_of_lifecycle_rules() {
    let cluster = MemoryGateway::new().await;
    for key in ["a", "b", "c"] {
        cluster.as_root(&format!("PUT /bucket/{key}"), "").await;
    }
    cluster.as_root("PUT /bucket?lifecycle", EXPIRY).await;
    let _lines = cluster.listen(&cluster.root, LISTEN).await;
    let gateway = cluster.gateway.clone();
    let (sender, departures) = std::sync::mpsc::channel();
    let route = Interposed::new(&cluster.catalog, move |call| {
        let is_due = matches!(call, Call::Get(keys) if keys.iter().any(|key| key == "obucket\0a"));
        sender.send(is_due).unwrap();
        let gateway = gateway.clone();
        let leave = move |bucket: &mut Bucket| {
            bucket.listeners.retain(|_| !is_due);
            Ok(())
        };
        async move { buckets::edit(gateway.store(), "bucket", leave).await.unwrap() }.boxed()
    });
    lifecycle::expire(cluster.gateway_through(route).gateway.store()).await.unwrap();
    assert!(departures.try_iter().any(|has_left| has_left), "the listener never left");
    cluster.plain(&cluster.root, "GET /bucket/c").await.refused(404, "NoSuchKey");
}

#[derive(Serialize, Deserialize)]
struct Fixture {
    rows: BTreeMap<String, Arc<str>>,
    /// What each target has queued.
    messages: BTreeMap<String, Vec<Value>>,
}

const FIXTURE_OBJECT: &str = "/bucket/photos/red%20fox%2B%C3%A9.jpg";

#[tokio::test]
async fn the_stored_fixture_gives_the_same_messages_and_goes_on() {
    let fixture: Fixture = serde_json::from_slice(&fs::read(FIXTURE).unwrap()).unwrap();
    let cluster = MemoryGateway::empty();
    let store = cluster.gateway.store();
    cluster.clock.jump_back(Duration::from_nanos(cluster.clock.wall_ns() / 2));
    let rows = fixture.rows.into_iter().map(|(key, value)| (key, Some(value))).collect();
    let _ = cluster.catalog.commit(&Commit { rows, ..Commit::default() }).await.unwrap();
    for (name, messages) in &fixture.messages {
        // Changes without a request have since got the identity of a lifecycle rule.
        let mut messages = messages.clone();
        for record in messages.iter_mut().map(|message| &mut message["Records"][0]) {
            if record["eventSource"] == "aws:s3"
                && record["requestParameters"]["sourceIPAddress"] == ""
            {
                record["requestParameters"]["sourceIPAddress"] = "s3.amazonaws.com".into();
                record["userIdentity"]["principalId"] = "s3.amazonaws.com".into();
            }
        }
        assert_eq!(cluster.take_messages(name).await, messages);
        assert_eq!(Counts::read(store, name).await.unwrap().queued, 0);
    }
    cluster.as_root(&format!("DELETE {FIXTURE_OBJECT}"), "").await;
    let sequencer =
        |it: &[Value]| it[it.len() - 1]["Records"][0]["s3"]["object"]["sequencer"].to_string();
    assert!(sequencer(&cluster.take_messages("aws").await) > sequencer(&fixture.messages["aws"]));

    store.keyring.use_keys(&[("default", 1)]);
    for name in ["aws", "stream"] {
        let token = targets::find(&mut store.begin(), name).await.unwrap().value.token.unwrap();
        assert_eq!(token.open(&store.keyring, Owner::Target(name)).unwrap(), "token");
    }
    // Its listener has no gateway.
    let mut expiry = ListenerReaper::default();
    for is_left in [true, false] {
        expiry.remove_abandoned(store).await.unwrap();
        assert_eq!(cluster.has_listener_rows(), is_left);
        cluster.clock.advance(listeners::LIFETIME);
    }
}

#[tokio::test]
#[ignore = "writes the fixture of a new format, and never replaces one"]
async fn write_the_fixture() {
    let cluster = MemoryGateway::subscribed().await;
    let store = cluster.gateway.store();
    cluster.enable_versioning().await;
    let headers =
        [("content-type", "image/jpeg"), ("x-amz-meta-taken-by", "me"), ("user-agent", "test")];
    cluster.send(&cluster.root, &format!("PUT {FIXTURE_OBJECT}"), &headers, "hello").await.ok();
    cluster.as_root(&format!("PUT {FIXTURE_OBJECT}?tagging"), &tagging("a", "b")).await;
    cluster.as_root(&format!("DELETE {FIXTURE_OBJECT}"), "").await;
    let _lines = cluster.listen(&cluster.root, &format!("{LISTEN}&prefix=a&suffix=b")).await;

    let [url, subject, user] = ["nats://broker.invalid", "s3.events", "dulse"].map(str::to_owned);
    cluster
        .set_target("stream", |it| {
            it.endpoint = TargetEndpoint::Nats { url, subject, user: Some(user) }
        })
        .await;
    targets::pause(store, "stream", Pause::Restore).await.unwrap();
    store.keyring.use_keys(&[("default", 1)]);
    let (version, _) = store.keyring.active("default").unwrap();
    let mut stream = targets::find(&mut store.begin(), "stream").await.unwrap();
    let sealed = SealedSecret::new(&store.keyring, version, "target\0stream", "token").unwrap();
    stream.value.token = Some(StoredSecret::Sealed(sealed));

    let mut fixture = Fixture { rows: BTreeMap::new(), messages: BTreeMap::new() };
    fixture.rows.extend(
        cluster.catalog.snapshot().into_iter().map(|(key, row)| (key.to_string(), row.value)),
    );
    fixture.rows.retain(|key, _| !Table::OpenBatches.contains(key));
    fixture.rows.insert(stream.key, codec::encode(&stream.value).unwrap());
    assert!(fixture.rows[&keys::bucket("bucket")].starts_with('3'));
    for name in ["aws", "minio"] {
        fixture.messages.insert(name.to_owned(), cluster.take_messages(name).await);
    }
    serde_json::to_writer_pretty(fs::File::create_new(FIXTURE).unwrap(), &fixture).unwrap();
}
