//! What an import refuses to overwrite, delete, expose or exceed.

use std::time::Duration;

use super::{CUT_OVER, Stores};
use crate::{
    harness::{Server, eventually},
    s3_client::{element, s3},
    s3_encryption::{KeyFile, SSE_C, SSE_KMS, SSE_S3, start_with},
};

#[test]
#[ignore = "scenario"]
fn scenario_local_writes_and_an_emptied_or_recreated_source_cost_nothing() {
    let stores = Stores::start();
    let Stores { source, local, .. } = &stores;
    let targets = ["a", "b", "both"].map(|key| stores.put(key, "source"));
    stores.import(&[]);
    local.ok("PUT /bucket/both", &[], "local");
    local.ok("PUT /bucket/own", &[], "local");
    stores.put("both", "newer");
    stores.expect(CUT_OVER, 1, &["failed: bucket/both: it was also written here", "1 failures"]);
    assert_eq!(local.text("/bucket/both"), "local");

    targets.iter().for_each(|target| stores.delete(target));
    stores.expect(CUT_OVER, 1, &["2 of 2 imported versions, so none is deleted"]);
    let created = element(&source.text("/"), "CreationDate");
    eventually("a bucket with another date", Duration::from_secs(30), || {
        stores.delete("/bucket");
        source.ok("PUT /bucket", &[], "");
        (element(&source.text("/"), "CreationDate") != created).then_some(())
    });
    stores.put("a", "another");
    stores.expect(&["--delete", "--max-delete=9"], 1, &["another creation date"]);
    assert_eq!(stores.local_keys(), ["a", "b", "both", "own"]);
    assert_eq!(local.text("/bucket/a"), "source");

    stores.delete("/bucket/a");
    stores.import(&["bucket", "--same-source", "--delete", "--max-delete=2"]);
    assert_eq!(stores.local_keys(), ["both", "own"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_tenants_bucket_must_be_named_and_its_quota_holds() {
    let stores = Stores::start();
    let admin = |words: &[&str]| {
        let (is_done, text) = s3(&stores.local.server, words);
        assert!(is_done, "{text}");
    };
    stores.expect(&["--owner=tenant"], 1, &["tenant", "does not exist"]);
    admin(&["user", "add", "tenant", "--bucket=other", "--right=all"]);
    stores.import(&["--owner=tenant"]);
    for key in ["a", "b", "c", "d"] {
        stores.put(key, "text");
    }
    stores.expect(&[], 1, &["belongs to \"tenant\"", " 0 copied"]);
    admin(&["set-quota", "bucket", "--versions=2"]);
    stores.expect(&["--owner=tenant", "--concurrency=1"], 1, &["quota", "2 copied", "1 failures"]);
    admin(&["set-quota", "bucket", "--versions=4"]);
    stores.import(&["--owner=tenant"]);
    stores.assert_equal();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_full_cluster_and_bad_arguments_stop_the_import() {
    let mut stores = Stores::with(Server::builder().flag("--min-free-space=1000TB"));
    stores.put("a", "text");
    stores.put("b", "text");
    stores.expect(&["--retries=0"], 1, &["the import has stopped", "space", "1 failures"]);
    stores.expect(&["absent"], 1, &["the source lists no bucket absent"]);
    stores.expect(&["--source-region=a/b"], 2, &["a region is"]);
    std::fs::write(&stores.secret, "wrong").unwrap();
    stores.expect(&[], 1, &["403 SignatureDoesNotMatch"]);
    stores.url += "/bucket";
    stores.expect(&[], 2, &["without credentials, bucket or query"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_encrypted_objects_are_never_stored_as_plaintext() {
    let [theirs, ours] = [(); 2].map(|()| KeyFile::with(["default", "payroll"]).0);
    let stores = Stores::of(start_with(&theirs), start_with(&ours));
    for (key, sse) in [("s3", SSE_S3), ("kms", SSE_KMS), ("customer", SSE_C)] {
        stores.source.ok(&format!("PUT /bucket/{key}"), sse, "secret");
    }
    stores.expect(&[], 1, &["--s3-key-file", "SSE-C", " 0 copied", "3 failures"]);
    stores.delete("/bucket/customer");
    assert_eq!(stores.import(&[&ours.flag()])["copied"], 2);

    // Within one second, only the bytes show this.
    stores.source.ok("PUT /bucket/s3", SSE_S3, "SECRET");
    let default = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
                   <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>\
                   </ServerSideEncryptionConfiguration>";
    stores.source.ok("PUT /bucket?encryption", &[], default);
    stores.source.caller.put_parts("/bucket/parts", &[b"secret".to_vec()]);
    stores.expect(&[], 1, &["cannot copy the ServerSideEncryptionConfiguration", " 0 copied"]);
    assert_eq!(stores.import(&[&ours.flag(), "--verify"])["copied"], 2);
    stores.assert_equal();
    assert_eq!(stores.local.text("/bucket?encryption"), stores.source.text("/bucket?encryption"));
}
