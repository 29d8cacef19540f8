//! `--prefix`, `--to` and `--overwrite`: getting objects back without harming a bucket that is in use.

use std::{path::Path, process::Command, time::Duration};

use tempfile::NamedTempFile;

use super::{LOCK, RETAINED, Stores, TAGS, contents_of, expect, put_parts};
use crate::{
    backup::commands::back_up,
    harness::{Process, Server, dulse, eventually, process},
    s3_client::{Caller, PART_BYTES, element, elements, s3},
    s3_encryption::{KeyFile, SSE_C, SSE_KMS, SSE_S3},
    s3_protocol::store::Store,
};

const LIMIT: Duration = Duration::from_secs(30);
const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><ID>a</ID><Filter><Prefix>tmp</Prefix></Filter>\
    <Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
const DEFAULT_ENCRYPTION: &str = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
    <SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>\
    </ServerSideEncryptionConfiguration>";
const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";

/// `dulse backup serve`, and what it has printed.
struct ServedBackup {
    _process: Process,
    url: String,
    access_key: String,
    secret: NamedTempFile,
}

impl ServedBackup {
    fn start(dir: &Path, keys: &KeyFile) -> Self {
        let args = ["backup", "serve", dir.to_str().unwrap(), &keys.flag()];
        let args = args.map(str::to_owned).to_vec();
        let mut process = process(tempfile::tempdir().unwrap(), args, Vec::new());
        process.spawn();
        let variable = |name: &str| {
            let start = format!("export {name}=");
            eventually(name, LIMIT, || {
                process.stdout().lines().find_map(|it| it.strip_prefix(&start)).map(str::to_owned)
            })
        };
        let secret = NamedTempFile::new().unwrap();
        std::fs::write(&secret, variable("AWS_SECRET_ACCESS_KEY")).unwrap();
        let url = variable("AWS_ENDPOINT_URL");
        let access_key = variable("AWS_ACCESS_KEY_ID");
        Self { _process: process, url, access_key, secret }
    }

    fn import(&self, into: &Server) -> Command {
        let mut command = dulse();
        command.args(["s3", "import", &self.url, "bucket", "--master", &into.master_address()]);
        command.args(["--source-access-key", &self.access_key]);
        command.arg("--source-secret-key-file").arg(self.secret.path());
        command
    }
}

/// A server with a key file and a stored administrator, who can own a new bucket.
fn start_encrypting(keys: &KeyFile) -> Store {
    let server = Server::builder().flag(keys.flag()).start();
    let key = eventually("the first key", LIMIT, || {
        let (_, listing) = s3(&server, &["key", "list", "--json", &keys.flag()]);
        serde_json::from_str::<serde_json::Value>(listing.lines().next()?).ok()
    });
    let store = Store { caller: Caller::new(&server, &key), server };
    store.ok("PUT /bucket", &[], "");
    store
}

#[test]
fn a_restore_stays_in_its_prefix_and_replaces_only_with_overwrite() {
    let mut stores = Stores::start();
    let Stores { source, local, .. } = &stores;
    for key in ["a", "docs/changed", "docs/lost", "docs/newer", "docs/same", "z"] {
        stores.put(key, "first");
    }
    stores.import(&[]);
    // The source now lacks one imported object, as a backup does that is older than that import.
    stores.delete("/bucket/docs/newer");
    source.ok("PUT /bucket?tagging", &[], TAGS);
    source.ok("PUT /bucket?lifecycle", &[], LIFECYCLE);
    local.ok("DELETE /bucket/a", &[], "");
    local.ok("DELETE /bucket/docs/lost", &[], "");
    for key in ["docs/changed", "docs/own", "z"] {
        local.ok(&format!("PUT /bucket/{key}"), &[], "later");
    }

    let refusal = "failed: bucket/docs/changed: it was also written here";
    let phrases = [refusal, "--overwrite", "--to BUCKET", " 1 copied", " 1 failures, 0 warnings"];
    stores.expect(&["bucket", "--prefix=docs/"], 1, &phrases);
    assert_eq!(local.text("/bucket/docs/changed"), "later");
    assert_eq!(local.text("/bucket/docs/lost"), "first");

    let overwrite = ["bucket", "--prefix=docs/", "--overwrite"];
    assert_eq!(stores.import(&overwrite)["copied"], 1);
    assert_eq!(local.text("/bucket/docs/changed"), "first");
    local.ok("PUT /bucket/docs/same?tagging", &[], TAGS);
    assert_eq!(stores.import(&overwrite)["copied"], 1);
    assert!(!local.text("/bucket/docs/same?tagging").contains("<Tag>"));
    assert_eq!(stores.import(&overwrite)["copied"], 0);

    stores.expect(&["bucket", "--prefix=typo"], 1, &["no object with the prefix \"typo\""]);
    for (flags, phrase) in [
        (&["--overwrite"][..], "need the name of the source's bucket"),
        (&["bucket", "--prefix="], "--prefix is the start of a key"),
        (&["bucket", "other", "--to=copy"], "--to takes one bucket"),
        (&["bucket", "--prefix=docs/", "--delete"], "cannot be used with"),
        (&["bucket", "--to=copy", "--same-source"], "cannot be used with"),
        (&["bucket", "--overwrite", "--users"], "cannot be used with"),
    ] {
        stores.expect(flags, 2, &[phrase]);
    }
    source.enable_versioning();
    stores.expect(&["bucket", "--to=bucket"], 1, &["has versioning, and this one does not"]);
    for setting in ["tagging", "lifecycle"] {
        assert_eq!(local.signed(&format!("GET /bucket?{setting}"), &[], "").status, 404);
    }
    assert!(!local.text("/bucket?versioning").contains("Enabled"));

    stores.rewrite(|_, response| response.replace("<Key>docs", "<Key>else"));
    stores.expect(&overwrite, 1, &["a listed key lacks the prefix"]);
    let kept = ["docs/changed", "docs/lost", "docs/newer", "docs/own", "docs/same", "z"];
    assert_eq!(stores.local_keys(), kept);
    assert_eq!(stores.local.text("/bucket/z"), "later");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_served_backup_returns_objects_and_histories_to_its_own_cluster() {
    let keys = KeyFile::with(["default", "payroll"]).0;
    let live = start_encrypting(&keys);
    let put = |key: &str, body: &str| {
        let id = live.ok(&format!("PUT /bucket/{key}"), &[], body).header("x-amz-version-id");
        format!("/bucket/{key}?versionId={}", id.as_deref().unwrap_or("null"))
    };
    live.ok("PUT /bucket/docs/null", SSE_S3, "secret");
    live.enable_versioning();
    let history = ["1", "2", "3"].map(|body| put("docs/history", body));
    live.ok("PUT /bucket/docs/kms", SSE_KMS, "secret");
    live.ok("PUT /bucket/docs/ransomed", SSE_S3, "secret");
    put_parts(&live, "parts", &[("content-type", "text/x")], [(1, PART_BYTES), (2, 1)]);
    put("docs/undeleted", "text");
    let marker = live.ok("DELETE /bucket/docs/undeleted", &[], "").header("x-amz-version-id");
    live.ok("PUT /bucket?lifecycle", &[], LIFECYCLE);
    let yesterday = contents_of(&live, "bucket");
    let backup = back_up(&live.server);
    let served = ServedBackup::start(backup.path(), &keys);
    let restore = |flags: &[&str], exit_code, phrases: &[&str]| {
        expect(served.import(&live.server).arg(keys.flag()).args(flags), exit_code, phrases);
    };

    live.ok(&format!("DELETE {}", history[1]), &[], "");
    restore(&["--prefix=docs/", "--verify"], 0, &[" 1 copied", "enabled lifecycle rules"]);
    assert_eq!(contents_of(&live, "bucket"), yesterday);

    live.ok(&format!("DELETE /bucket/docs/undeleted?versionId={}", marker.unwrap()), &[], "");
    live.ok("DELETE /bucket/docs/kms", &[], "");
    live.ok("DELETE /bucket/parts", &[], "");
    live.ok("PUT /bucket/docs/null", SSE_S3, "SECRET");
    live.ok("PUT /bucket/docs/ransomed", SSE_C, "secret");
    live.ok("PUT /bucket?encryption", &[], DEFAULT_ENCRYPTION);
    restore(&["--prefix=docs/"], 1, &[" 0 copied", " 4 failures"]);
    restore(&["--overwrite", "--verify"], 0, &[" 4 copied, 5 verified"]);
    restore(&["--overwrite"], 0, &[" 0 copied"]);
    for key in ["kms", "null", "ransomed"] {
        assert_eq!(live.text(&format!("/bucket/docs/{key}")), "secret");
    }
    assert_eq!(live.ok("HEAD /bucket/docs/kms", &[], "").header(KEY_ID).unwrap(), "payroll");
    assert_eq!(live.ok("HEAD /bucket/parts", &[], "").header("content-type").unwrap(), "text/x");
    assert_eq!(live.text("/bucket/docs/undeleted"), "text");
    assert_eq!(elements(&live.text("/bucket?prefix=docs%2Fnull&versions"), "Key").len(), 3);

    restore(&["--to=copy"], 0, &[" 9 copied", "lifecycle rules are disabled"]);
    restore(&["--to=copy", "--verify"], 0, &[" 0 copied, 9 verified"]);
    assert_eq!(contents_of(&live, "copy"), yesterday);
    assert_eq!(element(&live.text("/copy?lifecycle"), "Status"), "Disabled");
    assert_eq!(element(&live.text("/bucket?lifecycle"), "Status"), "Enabled");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_restore_keeps_locks_and_quotas_and_repeats_no_copy_whose_etag_has_changed() {
    let stores = Stores::start();
    let Stores { source, local, .. } = &stores;
    source.enable_versioning();
    source.ok("PUT /bucket?object-lock", &[], LOCK);
    source.ok("PUT /bucket/retained", &RETAINED, "first");
    put_parts(source, "gaps", &[], [(2, PART_BYTES), (7, 1)]);
    local.ok("PUT /plain", &[], "");
    let phrases = ["has object lock, and this one does not"];
    stores.expect(&["bucket", "--to=plain", "--overwrite"], 1, &phrases);

    let overwrite = ["bucket", "--overwrite"];
    assert_eq!(stores.import(&overwrite)["copied"], 2);
    assert_eq!(element(&local.text("/bucket/retained?retention"), "Mode"), "GOVERNANCE");
    assert_eq!(stores.import(&overwrite)["copied"], 0);

    local.ok("PUT /bucket/retained", &[], "later");
    assert!(s3(&local.server, &["set-quota", "bucket", "--versions=3"]).0);
    stores.expect(&overwrite, 1, &["quota", " 0 copied"]);
    assert_eq!(local.text("/bucket/retained"), "later");

    let hold = |status| format!("<LegalHold><Status>{status}</Status></LegalHold>");
    let verify = ["bucket", "--prefix=retained", "--to=copy", "--verify"];
    source.ok("PUT /bucket/retained?legal-hold", &[], &hold("ON"));
    assert_eq!(stores.import(&verify)["verified"], 1);
    source.ok("PUT /bucket/retained?legal-hold", &[], &hold("OFF"));
    stores.expect(&verify, 1, &["in its legal hold, and is left as it is"]);
    assert_eq!(element(&local.text("/copy/retained?legal-hold"), "Status"), "ON");
}

#[test]
fn an_overwritten_key_verifies_until_it_differs_again() {
    let stores = Stores::start();
    stores.put("a", "source");
    stores.import(&[]);
    stores.local.ok("PUT /bucket/a", &[], "local");
    stores.import(&["bucket", "--overwrite"]);
    assert_eq!(stores.import(&["--delete", "--verify"])["verified"], 1);
    stores.put("a", "change");
    stores.expect(&["--delete", "--verify"], 1, &["also written here"]);
}

#[test]
fn the_older_versions_of_an_overwritten_key_still_follow_the_source() {
    let stores = Stores::start();
    stores.source.enable_versioning();
    let [first, second, _] = ["0", "1", "2"].map(|body| stores.put("a", body));
    stores.import(&[]);
    stores.local.ok("PUT /bucket/a", &[], "local");
    stores.import(&["bucket", "--overwrite"]);
    stores.delete(&first);
    stores.source.ok(&format!("PUT {second}&tagging"), &[], TAGS);

    let counts = stores.import(&["--delete", "--verify"]);
    assert_eq!([&counts["deleted"], &counts["verified"]], [1, 2]);
    let versions = elements(&stores.local.text("/bucket?versions"), "VersionId");
    let tags = stores.local.text(&format!("/bucket/a?tagging&versionId={}", versions[3]));
    assert_eq!(element(&tags, "Key"), element(TAGS, "Key"));
    assert_eq!(stores.local.text("/bucket/a"), "2");
}
