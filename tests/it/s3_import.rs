//! `dulse s3 import`, with another dulse as the source.

mod faults;
mod guards;
mod other_stores;
mod providers;
mod restores;

use std::process::Command;

use serde_json::Value;
use tempfile::NamedTempFile;

use crate::{
    harness::{Server, ServerBuilder, dulse, run},
    rewriting_proxy,
    s3_client::{Caller, PART_BYTES, element, elements, s3},
    s3_protocol::store::{Store, encode},
};

const SUSPENDED: &str =
    "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
const TAGS: &str =
    "<Tagging><TagSet><Tag><Key>new</Key><Value>a b</Value></Tag></TagSet></Tagging>";
const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
const RETAINED: [(&str, &str); 2] = [
    ("x-amz-object-lock-mode", "GOVERNANCE"),
    ("x-amz-object-lock-retain-until-date", "2100-01-01T00:00:00Z"),
];
const CUT_OVER: &[&str] = &["--delete", "--verify"];

/// A source with the bucket `bucket`, and a destination without.
struct Stores {
    source: Store,
    local: Store,
    url: String,
    secret: NamedTempFile,
}

impl Stores {
    fn start() -> Self {
        Self::with(Server::builder())
    }

    fn with(destination: ServerBuilder) -> Self {
        let server = destination.start();
        Self::of(Store::start(), Store { caller: Caller::of(&server), server })
    }

    fn of(source: Store, local: Store) -> Self {
        let secret = NamedTempFile::new().unwrap();
        std::fs::write(&secret, &source.caller.secret_key).unwrap();
        Self { url: source.server.s3_url(), source, local, secret }
    }

    fn command(&self, flags: &[&str]) -> Command {
        let mut command = dulse();
        command.args(["s3", "import", &self.url, "--master", &self.local.server.master_address()]);
        command.args(["--source-access-key", &self.source.caller.access_key]);
        command.arg("--source-secret-key-file").arg(self.secret.path()).args(flags);
        command
    }

    /// Runs an import that must succeed, and returns its counts.
    #[track_caller]
    fn import(&self, flags: &[&str]) -> Value {
        let output = run(self.command(flags).arg("--json"));
        assert!(output.status.success(), "{output:?}");
        serde_json::from_str(String::from_utf8(output.stdout).unwrap().lines().last().unwrap())
            .unwrap()
    }

    #[track_caller]
    fn expect(&self, flags: &[&str], exit_code: i32, phrases: &[&str]) {
        expect(&mut self.command(flags), exit_code, phrases);
    }

    /// Writes to the source, and returns the target of the new version.
    fn put(&self, key: &str, body: &str) -> String {
        let id =
            self.source.ok(&format!("PUT /bucket/{key}"), &[], body).header("x-amz-version-id");
        format!("/bucket/{key}?versionId={}", id.as_deref().unwrap_or("null"))
    }

    fn delete(&self, target: &str) {
        self.source.ok(&format!("DELETE {target}"), &[], "");
    }

    /// Routes later imports through a new proxy that applies `rewrite`.
    fn rewrite(&mut self, rewrite: impl Fn(&str, String) -> String + Send + Sync + 'static) {
        self.url = rewriting_proxy::start(&self.source.caller.host, rewrite);
    }

    fn stop_rewriting(&mut self) {
        self.url = self.source.server.s3_url();
    }

    fn local_keys(&self) -> Vec<String> {
        elements(&self.local.text("/bucket?versions"), "Key")
    }

    #[track_caller]
    fn assert_equal(&self) {
        assert_eq!(contents_of(&self.local, "bucket"), contents_of(&self.source, "bucket"));
    }
}

#[track_caller]
fn expect(command: &mut Command, exit_code: i32, phrases: &[&str]) {
    let output = run(command);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(exit_code), "{text}");
    for phrase in phrases {
        assert!(text.contains(phrase), "no {phrase:?} in {text}");
    }
}

/// Describes everything that clients see of each version except its id, in listing order.
fn contents_of(store: &Store, bucket: &str) -> Vec<String> {
    let listing = store.text(&format!("/{bucket}?versions&encoding-type=url"));
    let describe = |entry: &str| {
        let key = entry.split_once('<').unwrap().0.replace('+', "%20");
        let id = element(entry, "VersionId");
        let asked = [("x-amz-checksum-mode", "ENABLED"), ("x-amz-tagging-directive", "ACCESS")];
        let answer = store.signed(&format!("GET /{bucket}/{key}?versionId={id}"), &asked, "");
        let place = (id == "null", element(entry, "IsLatest"), element(entry, "LastModified"));
        if answer.status == 405 {
            return format!("{key} {place:?} marker");
        }
        assert_eq!(answer.status, 200, "{}", answer.text());
        let varying =
            ["date", "x-request-id", "x-amz-request-id", "x-amz-id-2", "x-amz-version-id"];
        let headers = answer.headers.iter().filter(|(name, _)| !varying.contains(&name.as_str()));
        let mut headers: Vec<_> = headers.map(|header| format!("{header:?}")).collect();
        headers.sort();
        let digest = ring::digest::digest(&ring::digest::SHA256, &answer.body);
        format!("{key} {place:?} {headers:?} {digest:?}")
    };
    listing.split("<Key>").skip(1).map(describe).collect()
}

fn put_parts(store: &Store, key: &str, headers: &[(&str, &str)], parts: [(u32, usize); 2]) {
    let upload = store.begin_upload(&format!("/bucket/{key}"), headers);
    let mut list = String::new();
    for (number, size) in parts {
        store.ok(
            &format!("PUT {upload}&partNumber={number}"),
            &[],
            &number.to_string().repeat(size),
        );
        list += &format!("<Part><PartNumber>{number}</PartNumber></Part>");
    }
    let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
    assert!(store.ok(&format!("POST {upload}"), &[], &list).text().contains("<ETag>"));
}

#[test]
#[ignore = "scenario"]
fn scenario_histories_arrive_whole_and_follow_their_source() {
    let stores = Stores::start();
    let source = &stores.source;
    for key in
        ["a b+c%2F&<é😀>?#", "line\nbreak\u{1}", "folder/", "/two//slashes", &"k".repeat(1_024)]
    {
        stores.put(&encode(key).replace("%2F", "/"), "");
    }
    let described = [
        ("content-type", "text/x; a=b"),
        ("content-encoding", "gzip"),
        ("x-amz-meta-note", "=?UTF-8?B?w6k=?="),
        ("x-amz-tagging", "a=b%2Bc&d="),
        ("x-amz-checksum-crc32", "y/Q5Jg=="),
    ];
    source.ok("PUT /bucket/described", &described, "123456789");
    stores.put("history", "null");
    stores.put("replaced", "old");
    assert_eq!(stores.import(&[])["copied"], 8);
    stores.assert_equal();

    stores.put("replaced", "new");
    source.enable_versioning();
    let versions: Vec<_> =
        (0..12).map(|number| stores.put("history", &number.to_string())).collect();
    stores.delete("/bucket/history");
    assert_eq!(stores.import(&[])["copied"], 14);
    stores.assert_equal();

    source.ok("PUT /bucket?versioning", &[], SUSPENDED);
    stores.put("history", "another null");
    stores.delete("/bucket/replaced");
    stores.delete(&versions[3]);
    source.ok(&format!("PUT {}&tagging", versions[5]), &[], TAGS);
    stores.expect(&[], 0, &["2 copied", "warning: bucket: the source no longer has 1 of"]);
    stores.expect(&["--verify"], 1, &["1 updated", "--delete removes them"]);
    stores.expect(CUT_OVER, 0, &[" 0 copied, 20 verified, 0 updated, 1 deleted"]);
    stores.assert_equal();
    assert_eq!(element(&stores.local.text("/bucket?versioning"), "Status"), "Enabled");
    let [ours, theirs] = [&stores.local, source].map(|it| s3(&it.server, &["usage", "--json"]).1);
    for field in ["bytes", "objects", "versions"] {
        let value = |text| serde_json::from_str::<Value>(text).unwrap()[field].as_u64().unwrap();
        assert_eq!(value(&ours), value(&theirs));
    }
    let (is_sound, report) = s3(&stores.local.server, &["check"]);
    assert!(is_sound, "{report}");
}

#[test]
#[ignore = "scenario"]
fn scenario_multipart_objects_keep_their_etags_and_checksums_unless_their_boundaries_are_unknown() {
    let stores = Stores::start();
    let summed = |algorithm| [("x-amz-checksum-algorithm", algorithm)];
    put_parts(&stores.source, "composite", &summed("CRC32"), [(1, PART_BYTES + 7), (2, 3)]);
    put_parts(&stores.source, "whole", &summed("CRC64NVME"), [(1, PART_BYTES), (2, 0)]);
    stores.source.caller.put_parts("/bucket/empty", &[Vec::new()]);
    assert_eq!(stores.import(&[])["warnings"], 0);
    stores.assert_equal();
    assert_eq!(stores.local.text("/bucket/composite?partNumber=2"), "222");

    put_parts(&stores.source, "gaps", &summed("CRC32"), [(2, PART_BYTES), (7, 1)]);
    stores.expect(
        CUT_OVER,
        0,
        &["gaps (version null): it was copied with other part boundaries", "4 verified"],
    );
}

#[test]
fn locks_and_settings_are_copied_and_access_rules_are_reported() {
    let stores = Stores::start();
    let Stores { source, local, .. } = &stores;
    source.enable_versioning();
    source.ok("PUT /bucket?object-lock", &[], LOCK);
    source.ok("PUT /bucket/unlocked", &[("x-amz-acl", "public-read")], "1");
    source.ok("PUT /bucket/held", &[("x-amz-object-lock-legal-hold", "ON")], "2");
    let retained =
        source.ok("PUT /bucket/retained", &RETAINED, "3").header("x-amz-version-id").unwrap();
    let default = "<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>9</Days></DefaultRetention></Rule></ObjectLockC";
    let cors = "<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin>\
                <AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>";
    let lifecycle = "<LifecycleConfiguration><Rule><ID>a</ID><Filter><Prefix>tmp</Prefix></Filter>\
                     <Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    let policy = r#"{"Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::bucket/*"}]}"#;
    let lock = LOCK.replace("</ObjectLockC", default);
    let website = "<WebsiteConfiguration><IndexDocument><Suffix>held</Suffix></IndexDocument></WebsiteConfiguration>";
    let copied = [
        ("object-lock", &*lock),
        ("cors", cors),
        ("tagging", TAGS),
        ("lifecycle", lifecycle),
        ("website", website),
    ];
    for (name, text) in copied.into_iter().chain([("policy", policy)]) {
        source.ok(&format!("PUT /bucket?{name}"), &[], text);
    }
    let warnings = [
        "policy setting is not copied",
        "lifecycle rules are disabled",
        "its ACL is not copied",
        "3 warnings",
    ];
    stores.expect(&["--verify"], 0, &warnings);
    stores.assert_equal();
    for target in copied.map(|(name, _)| format!("/bucket?{name}")) {
        assert_eq!(
            local.text(&target),
            source.text(&target).replace("<Status>Enabled", "<Status>Disabled")
        );
    }
    assert_eq!(local.unsigned("GET /bucket/unlocked", &[], "").status, 403);

    local.ok("PUT /bucket?lifecycle", &[], lifecycle);
    source.ok("PUT /bucket/held?legal-hold", &[], "<LegalHold><Status>OFF</Status></LegalHold>");
    let retention = "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2101-01-01T00:00:00Z</RetainUntilDate></Retention>";
    source.ok("PUT /bucket/unlocked?retention", &[], retention);
    assert_eq!(stores.import(CUT_OVER)["updated"], 2);
    stores.assert_equal();
    assert_eq!(element(&local.text("/bucket?lifecycle"), "Status"), "Enabled");

    let bypass = [("x-amz-bypass-governance-retention", "true")];
    source.ok(&format!("DELETE /bucket/retained?versionId={retained}"), &bypass, "");
    stores.expect(CUT_OVER, 1, &["failed: bucket/retained", "protected by object lock"]);
    assert_eq!(local.text("/bucket/retained"), "3");

    local.ok("PUT /bucket/held?legal-hold", &[], "<LegalHold><Status>ON</Status></LegalHold>");
    source.ok("PUT /bucket?object-lock", &[], LOCK);
    stores.expect(CUT_OVER, 1, &["held: it was also written here", "object-lock setting differs"]);
    assert_eq!(element(&local.text("/bucket/held?legal-hold"), "Status"), "ON");
    assert!(local.text("/bucket?object-lock").contains("COMPLIANCE"));
}
