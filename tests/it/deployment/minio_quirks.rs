//! `dulse minio` on a drive with data that only MinIO accepts, written by
//! `tests/fixtures/write_minio_quirks.py`.

use std::{fs, path::Path, process::Command};

use reqwest::Method;
use tempfile::TempDir;

use super::{
    LIMIT,
    minio::{caller, refusal, text},
    minio_data::{ALLOWED, VARIABLE, acceptance, failure, fixture, md5, root, started, unpacked},
};
use crate::{
    harness::{eventually, run},
    http,
    s3_client::elements,
};

pub const KMS: (&str, &str) =
    ("MINIO_KMS_SECRET_KEY", "fixture:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=");
const COPYING: &str = "copying the objects";

/// Unpacks the drive, without the bucket whose policy stops an import.
fn drive() -> TempDir {
    let drive = unpacked("minio-quirks-1.tar.gz");
    fs::remove_dir_all(drive.path().join("office")).unwrap();
    drive
}

/// Replaces MinIO's files by those after its set-up script has run again.
fn rerun_set_up(drive: &Path) {
    let rerun = unpacked("minio-quirks-rerun-1.tar.gz");
    for name in [".minio.sys", "data"] {
        fs::remove_dir_all(drive.join(name)).unwrap();
        fs::rename(rerun.path().join(name), drive.join(name)).unwrap();
    }
}

/// Changes the temporary directory as a start of MinIO does.
fn touch_temporary_directory(drive: &Path) {
    let scratch = drive.join(".minio.sys/tmp");
    fs::remove_dir_all(&scratch).unwrap();
    fs::create_dir_all(scratch.join(".trash")).unwrap();
}

#[test]
fn an_import_omits_only_what_dulse_lacks_and_names_it_before_the_copy() {
    let drive = drive();
    fs::create_dir(drive.path().join("old_backup")).unwrap();
    let server = started(&["server", text(drive.path())], &[ALLOWED, KMS]);
    let log = server.stderr();
    let (before_copy, _) = log.split_once(COPYING).unwrap();
    for expected in [
        "office: MinIO has its settings, but its directory is missing",
        "old_backup: this directory has no objects",
        "the Expiration of the lifecycle rule \"all\" is not copied",
        "the DelMarkerExpiration of the lifecycle rule",
        "it could delete versions that the earlier rule",
        "s3:Scanner:BigPrefix of the notification rule for HOOK",
        "gets no s3:ObjectAccessed:* events",
        // The SHA-256 of data/unfinished.
        "multipart/a942f6fb2d3c15855a769b5de719d6588db6a09f4fafa673e690cc8b27040706",
    ] {
        assert!(before_copy.contains(expected), "{expected}: {log}");
    }
    let admin = root(&server);
    let lifecycle = admin.get("/data?lifecycle").text();
    assert_eq!(elements(&lifecycle, "Prefix"), ["tmp/", "marked/"]);
    assert_eq!(elements(&lifecycle, "Status"), ["Enabled", "Enabled"]);
    assert_eq!(elements(&admin.get("/data?notification").text(), "Value"), [".jpg"]);

    for key in ["random-old", "random-new", "random-parts"] {
        assert_eq!(admin.get(&format!("/data/{key}")).text(), key);
        // The older release computes the ETag even with --no-compat.
        let is_named = log.contains(&format!("data/{key} (version null): its ETag has changed"));
        assert_eq!(is_named, key != "random-old", "{log}");
    }
    let etag = admin.get("/data/random-new").header("etag").unwrap();
    assert_eq!(etag.trim_matches('"'), md5(b"random-new"));

    for (key, path, status) in [
        ("old-chacha", "/data/random-new", 200),
        ("old<&>aes", "/data/random-new", 200),
        ("ci:deploy", "/data/random-new", 200),
        ("analyst", "/data/random-new", 200),
        ("many", "/data/20/seed", 200),
        ("many", "/data/random-new", 403),
        ("service", "/data/20/seed", 200),
        ("service", "/data/random-new", 403),
    ] {
        let found = caller(&server, key, &format!("{key}-secret")).get(path);
        assert_eq!(found.status, status, "{key} {path}: {log}");
    }
    assert_eq!(http::get(&format!("http://{}/data/public/seed", admin.host)).status, 200);

    let encryption = "x-amz-server-side-encryption";
    let by_default = admin.put("/sealed/new", b"secret".to_vec());
    let by_request = admin.send(Method::PUT, "/data/new", &[(encryption, "AES256")], Vec::new());
    for answer in [by_default, by_request] {
        assert_eq!(answer.header(encryption).as_deref(), Some("AES256"), "{}", answer.text());
    }
    drop(server);
    let server = started(&["server", text(drive.path())], &[KMS]);
    assert_eq!(root(&server).get("/sealed/new").text(), "secret");
}

#[test]
fn encrypted_users_need_minios_key() {
    let drive = drive();
    let words = ["server", text(drive.path())];
    assert!(refusal(&words, &[]).contains("MINIO_KMS_SECRET_KEY is not set"));
    let other = "fixture:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=";
    assert!(refusal(&words, &[(KMS.0, other)]).contains("but not by MINIO_KMS_SECRET_KEY"));

    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), KMS.1).unwrap();
    let offer = refusal(&words, &[("MINIO_KMS_SECRET_KEY_FILE", text(file.path()))]);
    assert!(offer.contains("6 access keys"), "{offer}");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_lost_bucket_or_protection_stops_the_import_before_the_copy() {
    let drive = unpacked("minio-quirks-1.tar.gz");
    fs::create_dir(drive.path().join("Old_Data")).unwrap();
    fs::rename(drive.path().join("data/20"), drive.path().join("Old_Data/20")).unwrap();
    let log = failure(&drive, &[ALLOWED, KMS]);
    for expected in ["failed: office: the policy", "failed: Old_Data", "before copying"] {
        assert!(log.contains(expected), "{expected}: {log}");
    }
    assert!(!log.contains(COPYING), "{log}");

    // A further failure needs a value of its own, which also accepts the first.
    fs::rename(drive.path().join("Old_Data"), drive.path().join("old-data")).unwrap();
    fs::write(drive.path().join("data/random-old/xl.meta"), "").unwrap();
    let second = failure(&drive, &[(VARIABLE, acceptance(&log)), KMS]);
    assert!(!second.contains(COPYING), "{second}");
    let third = failure(&drive, &[(VARIABLE, acceptance(&second)), KMS]);
    assert!(third.contains("failed: data/random-old"), "{third}");
    let server = started(&["server", text(drive.path())], &[(VARIABLE, acceptance(&third)), KMS]);
    let admin = root(&server);
    assert_eq!(["/old-data/20/seed", "/office/seed"].map(|it| admin.get(it).status), [200, 200]);
    assert_eq!(http::get(&format!("http://{}/office/seed", admin.host)).status, 403);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_repeated_set_up_or_a_missing_file_is_no_change() {
    let drive = drive();
    let words = ["server", text(drive.path())];
    drop(started(&words, &[ALLOWED, KMS]));
    // The stored format, and the definition of its hashes.
    let inventory = drive.path().join(".dulse/minio-inventory");
    fs::copy(fixture("minio-inventory-1"), &inventory).unwrap();
    rerun_set_up(drive.path());
    let log = started(&words, &[KMS]).stderr();
    assert!(!log.contains("missing from"), "{log}");

    let [bucket, aside] = ["data", ".aside"].map(|name| drive.path().join(name));
    fs::rename(&bucket, &aside).unwrap();
    touch_temporary_directory(drive.path());
    let server = started(&words, &[KMS]);
    assert!(server.stderr().contains("missing from MinIO's files"), "{}", server.stderr());
    assert_eq!(root(&server).get("/data/public/seed").text(), "seed");
    drop(server);
    fs::rename(&aside, &bucket).unwrap();
    touch_temporary_directory(drive.path());
    drop(started(&words, &[KMS]));

    // An import by an earlier release gets its inventory while the server runs.
    let before = fs::read(&inventory).unwrap();
    fs::remove_file(&inventory).unwrap();
    let server = started(&words, &[KMS]);
    assert_eq!(eventually("the inventory", LIMIT, || fs::read(&inventory).ok()), before);
    drop(server);

    // A revocation leaves fewer files too.
    for revoked in ["config/iam/policydb/users/many.json", "buckets/data"] {
        rerun_set_up(drive.path());
        fs::remove_dir_all(drive.path().join(".minio.sys").join(revoked)).unwrap();
        assert!(
            failure(&drive, &[KMS]).contains("users, policies or settings differ"),
            "{revoked}"
        );
    }
}

#[test]
fn a_copy_of_the_visible_files_is_not_taken_for_the_store() {
    let drive = drive();
    drop(started(&["server", text(drive.path())], &[ALLOWED, KMS]));
    let copy = tempfile::tempdir().unwrap();
    let copy_with = |pattern: &str| {
        let script = format!("cp -a {pattern} \"$0\"");
        let mut shell = Command::new("sh");
        shell.args(["-c", &script, text(copy.path())]).current_dir(&drive);
        assert!(run(&mut shell).status.success());
    };
    let words = ["server", text(copy.path())];
    for pattern in ["*", ".minio.sys"] {
        copy_with(pattern);
        for words in [&words[..], &["server", "--dir", text(copy.path())]] {
            let log = refusal(words, &[ALLOWED, KMS]);
            assert!(log.contains("is a copy of only the visible files"), "{log}");
        }
    }
    copy_with(".dulse*");
    assert_eq!(root(&started(&words, &[KMS])).get("/data/public/seed").text(), "seed");
}
