//! Keys and prefixes return into a bucket that is in use.

use std::path::Path;

use serde_json::{Value, json};

use super::restore;
use crate::{
    backup::commands::{administer, back_up, command, copy_of, find, flip, succeeds},
    harness::{Server, run},
    http::get,
    needles::body,
    s3_client::{Caller, PART_BYTES, elements},
    s3_encryption::{KeyFile, SSE_C, SSE_KMS, SSE_S3, start_with},
    s3_protocol::store::{FIRST_PART, Store},
    scrubs::damage,
};

const SUSPENDED: &str =
    "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
const EXPIRY: &str = "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status>\
    <Filter><Prefix>docs/tmp</Prefix></Filter><Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>\
    </Rule></LifecycleConfiguration>";

fn put_all(store: &Store, keys: &[&str], content: &str) {
    for key in keys {
        store.ok(&format!("PUT /bucket/{key}"), &[], content);
    }
}

fn delete_all(store: &Store, keys: &[&str]) {
    for key in keys {
        store.ok(&format!("DELETE /bucket/{key}"), &[], "");
    }
}

fn listed_keys(store: &Store) -> Vec<String> {
    elements(&store.text("/bucket?list-type=2"), "Key")
}

#[test]
fn a_key_restores_only_that_key() {
    let store = Store::start();
    let keys = ["users/1", "users/1/photo", "users/10"];
    put_all(&store, &keys, "old");
    let dir = back_up(&store.server);
    put_all(&store, &keys, "new");
    let expect =
        |words, code, phrases: &[&str]| restore(&store.server, dir.path(), words, code, phrases);
    let contents = || keys.map(|key| store.text(&format!("/bucket/{key}")));

    expect("s3://bucket/users/1", 0, &["differs s3://bucket/users/1\n", "pass --overwrite"]);
    expect("s3://bucket/users/1 --overwrite --dry-run", 0, &["dry run", " 1 replaced"]);
    assert_eq!(contents(), ["new", "new", "new"]);
    expect("s3://bucket/users/1 --overwrite", 0, &["using generation 1 from", " 1 replaced"]);
    assert_eq!(contents(), ["old", "new", "new"]);

    expect("s3://bucket/users", 1, &["no other readable generation", "write s3://bucket/users/"]);
    expect("s3://bucket/a s3://bucket/b", 2, &["only one key, prefix or bucket"]);
    expect("s3://bucket/ --overwrite", 2, &["the key is empty"]);
    expect("3,01637037d6 --to=copy", 2, &["apply only to S3"]);
}

#[test]
fn only_the_deleted_keys_of_a_versioned_prefix_return() {
    let store = Store::start();
    store.enable_versioning();
    put_all(&store, &["docs/edited", "docs/same", "other"], "old");
    let described = [("x-amz-acl", "public-read"), ("x-amz-meta-a", "b"), ("x-amz-tagging", "c=d")];
    store.ok("PUT /bucket/docs/gone", &described, "old");
    let dir = tempfile::tempdir().unwrap();
    succeeds(&store.server, "backup create --keep-last=3", dir.path());
    delete_all(&store, &["docs/gone", "other"]);
    put_all(&store, &["docs/edited"], "new");
    succeeds(&store.server, "backup create", dir.path());
    let expect =
        |words, code, phrases: &[&str]| restore(&store.server, dir.path(), words, code, phrases);

    expect("s3://bucket/docs/gone", 1, &["generation 2 lacks", "pass --at 1"]);
    expect("s3://bucket/docs/", 0, &["nothing was missing", "  generation 1 from"]);
    let mut as_json = command(&store.server, "restore s3://bucket/docs/ --at=1 --json --from");
    let output = String::from_utf8(run(as_json.arg(dir.path())).stdout).unwrap();
    let lines: Vec<Value> =
        output.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let restored =
        json!({"outcome": "restored", "bucket": "bucket", "key": "docs/gone", "version_id": null});
    assert!(lines.contains(&restored), "{output}");
    let counts = json!({"restored": 1, "replaced": 0, "unchanged": 1, "differs": 1, "expired": 0, "failed": 0});
    assert_eq!(lines.last().unwrap()["counts"], counts);

    assert_eq!(listed_keys(&store), ["docs/edited", "docs/gone", "docs/same"]);
    assert_eq!(store.text("/bucket/docs/edited"), "new");
    assert_eq!(store.ok("GET /bucket/docs/gone", &[], "").header("x-amz-meta-a").unwrap(), "b");
    assert!(store.text("/bucket/docs/gone?tagging").contains("<Key>c</Key>"));
    assert_eq!(store.unsigned("GET /bucket/docs/gone", &[], "").status, 200);
    expect("s3://bucket/docs/ --at=1", 0, &["0 restored", " 2 unchanged"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_hidden_null_version_and_an_expired_object_are_left_alone() {
    let store = Store::start();
    put_all(&store, &["docs/null", "docs/tmp"], "old");
    let dir = back_up(&store.server);
    delete_all(&store, &["docs/tmp"]);
    put_all(&store, &["docs/null"], "the only copy");
    store.enable_versioning();
    delete_all(&store, &["docs/null"]);
    store.ok("PUT /bucket?versioning", &[], SUSPENDED);
    store.ok("PUT /bucket?lifecycle", &[], EXPIRY);
    let expect = |words, phrases: &[&str]| restore(&store.server, dir.path(), words, 0, phrases);

    expect("s3://bucket/docs/", &["0 restored", " 1 different, 1 skipped as expired"]);
    assert_eq!(store.text("/bucket/docs/null?versionId=null"), "the only copy");
    expect("s3://bucket/docs/ --overwrite", &[" 1 replaced", " 1 skipped as expired"]);
    assert_eq!(store.text("/bucket/docs/null"), "old");
    expect("s3://bucket/docs/tmp", &["1 restored"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_corruption_is_repaired_in_the_cluster_and_costs_one_object_in_the_backup() {
    let store = Store::start();
    let [rotten, lost, intact] = [1, 2, 3].map(|seed| body(seed, 3_000));
    let large = body(4, 3 << 20);
    for (key, data) in
        [("rotten", &rotten), ("lost", &lost), ("intact", &intact), ("large", &large)]
    {
        store.caller.put(&format!("/bucket/{key}"), data.clone());
    }
    let dir = back_up(&store.server);
    store.ok("PUT /bucket/rotten?acl", &[("x-amz-acl", "public-read")], "");
    damage(&store.server, &rotten);
    damage(&store.server, &large[large.len() - 1_000..]);
    delete_all(&store, &["lost", "intact"]);
    flip(&find(dir.path(), &lost));

    // A single key is read to its end. For a bucket, only known damage counts.
    restore(&store.server, dir.path(), "s3://bucket/large", 0, &["1 restored"]);
    assert_eq!(store.caller.get("/bucket/rotten").status, 500);
    let phrases = ["failed s3://bucket/lost: cannot read it from the backup", "2 restored"];
    restore(&store.server, dir.path(), "s3://bucket", 1, &phrases);
    assert_eq!(listed_keys(&store), ["intact", "large", "rotten"]);
    assert!(store.unsigned("GET /bucket/rotten", &[], "").body == rotten);
    assert!(store.caller.get("/bucket/large").body == large);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_corrupt_part_is_repaired_by_its_key_or_once_a_scrub_has_found_it() {
    let store = Store::start();
    let objects = [("named", 1), ("scrubbed", 3)].map(|(key, seed)| {
        (format!("/bucket/{key}"), [body(seed, PART_BYTES), body(seed + 1, 3_000)])
    });
    objects.iter().for_each(|(path, parts)| store.caller.put_parts(path, parts));
    let dir = back_up(&store.server);
    let corrupt = |index: usize| damage(&store.server, &objects[index].1[0][3 << 20..][..1_000]);
    let expect = |words, phrases: &[&str]| restore(&store.server, dir.path(), words, 0, phrases);

    // This case comes first, because a failed read starts a scrub of its volume.
    corrupt(1);
    expect(
        "s3://bucket",
        &["0 restored", "did not read 2 unchanged objects", "dulse volume scrub"],
    );
    assert!(!run(&mut command(&store.server, "volume scrub")).status.success());
    expect("s3://bucket", &["restored s3://bucket/scrubbed", " 1 unchanged"]);
    corrupt(0);
    expect("s3://bucket/named", &["1 restored"]);
    for (path, parts) in &objects {
        assert!(store.caller.get(path).body == parts.concat());
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_encrypted_and_multipart_objects_return_as_they_were_except_for_sse_c() {
    let keys = KeyFile::with(["default", "payroll"]).0;
    let store = start_with(&keys);
    store.ok("PUT /bucket/s3", SSE_S3, "secret");
    store.ok("PUT /bucket/kms", SSE_KMS, "secret");
    store.ok("PUT /bucket/customer", SSE_C, "secret");
    store.ok("PUT /bucket/empty", &[], "");
    store.ok("PUT /bucket/summed", &[("x-amz-checksum-crc32", "y/Q5Jg==")], "123456789");
    store.caller.put_parts("/bucket/parts", &[body(1, PART_BYTES), body(2, 10)]);
    let upload = store.begin_upload("/bucket/sealed-parts", SSE_S3);
    store.ok(&format!("PUT {upload}&partNumber=1"), &[], "secret");
    store.ok(&format!("POST {upload}"), &[], FIRST_PART);
    let readable = ["empty", "kms", "parts", "s3", "sealed-parts", "summed"];
    let describe = |key| {
        let answer =
            store.ok(&format!("GET /bucket/{key}"), &[("x-amz-checksum-mode", "ENABLED")], "");
        let encryption = "x-amz-server-side-encryption";
        let key_id = "x-amz-server-side-encryption-aws-kms-key-id";
        let headers = ["etag", "x-amz-checksum-crc32", encryption, key_id];
        (headers.map(|name| answer.header(name)), answer.body)
    };
    let before = readable.map(describe);
    let dir = back_up(&store.server);
    delete_all(&store, &readable);
    delete_all(&store, &["customer"]);

    restore(&store.server, dir.path(), "s3://bucket", 1, &["3 restored", " 4 failed"]);
    let words = format!("s3://bucket {}", keys.flag());
    let phrases = ["failed s3://bucket/customer", "SSE-C", "3 restored", " 3 unchanged"];
    restore(&store.server, dir.path(), &words, 1, &phrases);
    assert!(readable.map(describe) == before);
    restore(&store.server, dir.path(), &words, 1, &["0 restored", " 6 unchanged"]);
    assert!(!store.text("/bucket?uploads").contains("<Upload>"));
}

fn fixture(format: u32) -> tempfile::TempDir {
    let path = format!("tests/fixtures/backup-format-{format}");
    copy_of(&Path::new(env!("CARGO_MANIFEST_DIR")).join(path))
}

#[test]
fn an_object_returns_from_a_backup_of_every_format_that_has_a_catalog() {
    let server = Server::builder().start();
    let root = Caller::of(&server);
    restore(
        &server,
        fixture(1).path(),
        "s3://photos/cat",
        1,
        &["no S3 catalog", "dulse s3 rebuild"],
    );
    for format in 2..=7 {
        let words = format!("s3://photos/cat --to=format-{format}");
        restore(&server, fixture(format).path(), &words, 0, &["1 restored"]);
        assert_eq!(root.get(&format!("/format-{format}/cat")).text(), "meow");
    }
    // The object was public in that generation, but of another cluster.
    restore(
        &server,
        fixture(6).path(),
        "s3://photos --at=1",
        0,
        &["another cluster", "1 restored"],
    );
    assert_eq!(root.get("/photos/cat").text(), "meow");
    assert_eq!(get(&format!("{}/photos/cat", server.s3_url())).status, 403);
    administer(&server, "s3 check");
}
