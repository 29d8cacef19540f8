//! A generation is served read-only from the backup's files, and objects come back from it into the cluster.

use std::{
    fs,
    io::{self, Write},
    path::Path,
    process::Output,
    time::Duration,
};

use dulse_shared::id::Fid;
use flate2::{Compression, write::GzEncoder};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use serde_json::{Value, json};

use crate::{
    backup::commands::{back_up, command, copy_of, find, flip, published_files, succeeds},
    harness::{Process, Server, eventually, run},
    http::{Answer, get, send},
    needles::{assign, body, try_assign},
    s3_client::{Caller, PART_BYTES, elements, hex, s3},
    s3_encryption::{KeyFile, SSE_S3},
    scrubs::damage,
};

const LIMIT: Duration = Duration::from_secs(30);
/// The characters that SigV4 encodes in a query.
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

/// A running `dulse backup serve`. Dropping it kills it.
pub(super) struct Served {
    process: Process,
    caller: Caller,
    /// The base URL for fids, including the credential.
    fid_url: String,
}

impl Served {
    pub(super) fn start(dir: &Path, at: Option<u64>) -> Self {
        Self::with_flags(dir, at.map(|number| format!("--at={number}")))
    }

    fn with_flags(dir: &Path, flags: impl IntoIterator<Item = String>) -> Self {
        let words = ["backup", "serve", dir.to_str().unwrap()].map(str::to_owned);
        let args = words.into_iter().chain(flags).collect();
        let mut process = Process::new(tempfile::tempdir().unwrap(), args);
        process.spawn();
        let printed = eventually("the served backup's variables", LIMIT, || {
            assert!(!process.stderr().contains("error: "), "{}", process.stderr());
            Some(process.stdout()).filter(|printed| printed.ends_with('\n'))
        });
        let variable = |name: &str| {
            let prefix = format!("export {name}=");
            printed.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().to_owned()
        };
        let caller = Caller {
            host: variable("AWS_ENDPOINT_URL").replace("http://", ""),
            access_key: variable("AWS_ACCESS_KEY_ID"),
            secret_key: variable("AWS_SECRET_ACCESS_KEY"),
        };
        Self { process, caller, fid_url: variable("BACKUP_FID_URL") }
    }

    fn read_fid(&self, path: &str, headers: &[(&str, &str)]) -> Answer {
        send(Method::GET, &format!("{}/{path}", self.fid_url), headers, Vec::new())
    }

    /// Reads a fid. `None` on 404.
    #[track_caller]
    pub(super) fn get_fid(&self, fid: &str) -> Option<Vec<u8>> {
        content(self.read_fid(fid, &[]))
    }

    /// Reads an object. `None` on 404.
    #[track_caller]
    pub(super) fn get_object(&self, bucket: &str, key: &str) -> Option<Vec<u8>> {
        content(self.caller.get(&format!("/{bucket}/{}", utf8_percent_encode(key, IN_PATH))))
    }

    /// Lists a bucket's keys without unescaping the XML. A bucket that does not exist has none.
    #[track_caller]
    pub(super) fn list_keys(&self, bucket: &str) -> Vec<String> {
        let mut keys = Vec::new();
        let mut target = format!("/{bucket}?list-type=2");
        while let Some(page) = content(self.caller.get(&target)) {
            let page = String::from_utf8(page).unwrap();
            keys.extend(elements(&page, "Key"));
            let Some(token) = elements(&page, "NextContinuationToken").pop() else { break };
            let token = utf8_percent_encode(&token, IN_QUERY);
            target = format!("/{bucket}?list-type=2&continuation-token={token}");
        }
        keys
    }

    /// Runs `dulse s3 import` from the backup into a server, which has to succeed.
    fn import_into(&self, server: &Server, words: &str, key_file: &KeyFile) {
        let output = self.import(server, words, key_file);
        assert!(output.status.success(), "{output:?}");
    }

    fn import(&self, server: &Server, words: &str, key_file: &KeyFile) -> Output {
        let mut secret = tempfile::NamedTempFile::new().unwrap();
        secret.write_all(self.caller.secret_key.as_bytes()).unwrap();
        let Caller { host, access_key, .. } = &self.caller;
        let words = format!("s3 import http://{host} {words} --source-access-key {access_key}");
        let mut import = command(server, &words);
        import.arg(key_file.flag()).arg("--source-secret-key-file").arg(secret.path());
        run(&mut import)
    }
}

/// Corrupts each needle with these bytes, deleted ones too.
fn damage_every_copy(server: &Server, data: &[u8]) {
    let has_data = |entry: io::Result<fs::DirEntry>| {
        let path = entry.unwrap().path();
        path.extension().is_some_and(|extension| extension == "dat")
            && fs::read(path).unwrap().windows(data.len()).any(|window| window == data)
    };
    while fs::read_dir(server.dir()).unwrap().any(has_data) {
        damage(server, data);
    }
}

#[track_caller]
fn content(response: Answer) -> Option<Vec<u8>> {
    assert!([200, 404].contains(&response.status), "{} {}", response.status, response.text());
    (response.status == 200).then_some(response.body)
}

#[track_caller]
fn assert_refused(response: &Answer, status: u16, message: &str) {
    let text = response.text();
    assert!(response.status == status && text.contains(message), "{} {text}", response.status);
}

pub(super) fn gzip(data: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(data).unwrap();
    encoder.finish().unwrap()
}

/// Stores a needle, and returns its fid. `query` is for both the assignment and the upload.
pub(super) fn store(server: &Server, query: &str, headers: &[(&str, &str)], data: &[u8]) -> String {
    let assigned = try_assign(server, query).unwrap();
    let response = send(Method::PUT, &format!("{}?{query}", assigned.url), headers, data.to_vec());
    assert_eq!(response.status, 201, "{}", response.text());
    assigned.fid
}

/// The manifest of these chunks, each with its length.
pub(super) fn manifest(chunks: &[(&str, usize)]) -> Vec<u8> {
    let chunks: Vec<_> = chunks.iter().map(|(fid, len)| json!({"fid": fid, "size": len})).collect();
    json!({"name": "whole.bin", "chunks": chunks}).to_string().into()
}

/// The fid of the first object in the bucket `photos`, from a backup's catalog.
pub(super) fn fid_of_object(dir: &Path) -> String {
    let rows = fs::read_to_string(dir.join("catalog.jsonl")).unwrap();
    let row = rows.lines().find(|row| row.starts_with("[\"ophotos")).unwrap();
    let mut words = row.split(['"', '\\']);
    words.find(|word| word.parse::<Fid>().is_ok()).unwrap().to_owned()
}

#[test]
fn a_served_backup_accepts_only_reads_with_its_own_key_whatever_the_policies_say() {
    let server = Server::builder().start();
    let root = Caller::of(&server);
    for (bucket, effect) in [("photos", "Deny"), ("public", "Allow")] {
        root.put(&format!("/{bucket}"), Vec::new());
        root.put(&format!("/{bucket}/cat"), "meow".into());
        let resources = [format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")];
        let statement = json!({"Effect": effect, "Principal": "*", "Resource": resources,
            "Action": ["s3:GetObject", "s3:ListBucket"]});
        let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
        let response = root.send(Method::PUT, &format!("/{bucket}?policy"), &[], policy.into());
        assert!(response.status < 300, "{}", response.text());
    }
    assert_eq!(root.get("/photos/cat").status, 403);
    assert_eq!(get(&format!("{}/public/cat", server.s3_url())).status, 200);
    let fid = store(&server, "", &[], b"a file");
    let dir = back_up(&server);
    let files = published_files(dir.path());
    let served = Served::start(dir.path(), None);
    let url = format!("http://{}", served.caller.host);
    assert!(url.starts_with("http://127.0.0.1:"), "{url}");

    assert_eq!(served.get_object("photos", "cat").unwrap(), b"meow");
    assert_eq!(served.list_keys("photos"), ["cat"]);
    assert_eq!(elements(&served.caller.get("/").text(), "Name"), ["photos", "public"]);
    assert!(served.caller.get("/photos?policy").text().contains("Deny"));

    let old_key = Caller { host: served.caller.host.clone(), ..root };
    assert_refused(&old_key.get("/public/cat"), 403, "InvalidAccessKeyId");
    assert_refused(&get(&format!("{url}/public/cat")), 403, "sign the request");
    let guessed = format!("http://{}:guess@{}/{fid}", served.caller.access_key, served.caller.host);
    for url in [format!("{url}/{fid}"), guessed] {
        get(&url).error(401, "unauthorized");
    }
    served.read_fid(&fid_of_object(dir.path()), &[]).error(403, "forbidden");

    for (method, target) in [
        (Method::PUT, "/public/cat"),
        (Method::PUT, "/new"),
        (Method::DELETE, "/public/cat"),
        (Method::POST, "/public/cat?uploads"),
        (Method::GET, "/public?events=s3%3AObjectCreated%3A%2A"),
        (Method::GET, "/?Action=AssumeRoleWithWebIdentity"),
    ] {
        assert_refused(&served.caller.send(method, target, &[], Vec::new()), 403, "read-only");
    }
    for method in [Method::PUT, Method::DELETE] {
        let response = send(method, &format!("{}/{fid}", served.fid_url), &[], "other".into());
        assert_refused(&response, 403, "read-only");
    }
    assert_eq!(served.get_fid(&fid).unwrap(), b"a file");
    assert!(published_files(dir.path()) == files);
}

#[test]
fn files_are_served_as_they_were_stored_and_never_corrupt() {
    let server = Server::builder().start();
    let headers = [
        ("content-disposition", "inline; filename=notes.txt"),
        ("content-encoding", "gzip"),
        ("seaweed-shape", "round"),
    ];
    let notes = store(&server, "", &headers, &gzip(b"some notes"));
    let large = body(1, 1_200_000);
    let chunks = [store(&server, "", &[], &large), store(&server, "collection=b", &[], b"the end")];
    let list = manifest(&[(&chunks[0], large.len()), (&chunks[1], 7)]);
    let whole = store(&server, "cm=true", &[], &list);
    let brief = store(&server, "ttl=1h", &[], b"brief");
    let deleted = store(&server, "", &[], b"deleted");
    send(Method::DELETE, &format!("{}/{deleted}", server.volume_url()), &[], Vec::new());
    let dir = back_up(&server);
    let served = Served::start(dir.path(), None);

    let response = served.read_fid(&notes, &[]);
    assert_eq!(response.header("cache-control").as_deref(), Some("private"));
    assert_eq!(response.text(), "some notes");
    assert_eq!(response.header("content-disposition").unwrap(), headers[0].1);
    assert_eq!(response.header("seaweed-shape").unwrap(), "round");
    assert!(served.get_fid(&whole).unwrap() == [&large[..], b"the end"].concat());
    let across = served.read_fid(&whole, &[("range", "bytes=1199998-1200002")]);
    assert_eq!(across.body, [&large[1_199_998..], b"the"].concat());
    assert_eq!(served.get_fid(&brief).unwrap(), b"brief");
    let other_cookie = format!("{}00000000", &notes[..notes.len() - 8]);
    for absent in [&*deleted, &other_cookie, &assign(&server).fid, "999,01637037d6"] {
        assert_eq!(served.get_fid(absent), None, "{absent}");
    }

    // The same files, in a generation that began two hours later.
    let later = copy_of(dir.path());
    let path = later.path().join("backup.json");
    let mut file: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let started_ms = file["backup"]["started_ms"].as_u64().unwrap();
    file["backup"]["started_ms"] = json!(started_ms + 2 * 3_600_000);
    file["crc32c"] = json!(crc32c::crc32c(file["backup"].to_string().as_bytes()));
    fs::write(path, file.to_string()).unwrap();
    flip(&find(later.path(), &large[..64]));
    flip(&(find(later.path(), b"the end").0.with_extension("idx"), 7));
    let served = Served::start(later.path(), None);
    assert_eq!(served.get_fid(&brief), None);
    assert_eq!(served.get_fid(&notes).unwrap(), b"some notes");
    for damaged in &chunks {
        assert!(served.read_fid(damaged, &[]).error(500, "corrupt").contains("backup verify"));
    }
}

#[test]
fn the_backups_of_earlier_formats_are_served() {
    let fixture = |format: u32| {
        let name = format!("tests/fixtures/backup-format-{format}");
        copy_of(&Path::new(env!("CARGO_MANIFEST_DIR")).join(name))
    };
    for format in 2..=5 {
        let dir = fixture(format);
        let files = published_files(dir.path());
        let served = Served::start(dir.path(), None);
        assert_eq!(served.get_object("photos", "cat").unwrap(), b"meow", "format {format}");
        assert_eq!(served.list_keys("photos"), ["cat"], "format {format}");
        assert!(!served.caller.get("/photos/cat?acl").text().contains("AllUsers"));
        assert!(published_files(dir.path()) == files, "format {format}");
    }
    let dir = fixture(1);
    let served = Served::start(dir.path(), None);
    assert!(served.process.stderr().contains("no S3 catalog"));
    assert_refused(&served.caller.get("/"), 500, "no S3 catalog");
    // The first record follows the superblock, and begins with its cookie and its key.
    let dat = fs::read(dir.path().join("s3_1.dat")).unwrap();
    let fid = format!("1,{}", hex(&[&dat[12..20], &dat[8..12]].concat()));
    assert_refused(&served.read_fid(&fid, &[]), 403, "belongs to an S3 object");
}

#[test]
#[ignore = "scenario"]
fn scenario_an_object_a_prefix_and_a_bucket_come_back_from_an_earlier_generation() {
    let (keys, _) = KeyFile::with(["default"]);
    let server = Server::builder().flag(keys.flag()).start();
    let root = eventually("the first key", LIMIT, || {
        let (_, listed) = s3(&server, &["key", "list", "--json", &keys.flag()]);
        Some(Caller::new(&server, &serde_json::from_str(listed.lines().next()?).ok()?))
    });
    let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    root.put("/photos", Vec::new());
    root.put("/drafts", Vec::new());
    root.put("/drafts?versioning", versioning.into());
    root.put("/drafts/plan", "first".into());
    root.put("/drafts/plan", "second".into());
    root.put("/photos/cat", "meow".into());
    let parts = [body(1, PART_BYTES), body(2, 100)];
    root.put_parts("/photos/2026/film", &parts);
    eventually("the master key is active", LIMIT, || {
        let response = root.send(Method::PUT, "/photos/2026/secret", SSE_S3, "hidden".into());
        (response.status == 200).then_some(())
    });
    let dir = tempfile::tempdir().unwrap();
    succeeds(&server, "backup create --keep-last 3", dir.path());
    for key in ["2026/film", "2026/secret"] {
        root.send(Method::DELETE, &format!("/photos/{key}"), &[], Vec::new());
    }
    root.put("/photos/cat", "a mistake".into());
    succeeds(&server, "backup create", dir.path());

    assert_eq!(Served::start(dir.path(), None).list_keys("photos"), ["cat"]);
    let keyless = Served::start(dir.path(), Some(1));
    assert!(keyless.process.stderr().contains("--s3-key-file"));
    assert_eq!(keyless.caller.get("/photos/2026/secret").status, 503);
    let served = Served::with_flags(dir.path(), ["--at=1".to_owned(), keys.flag()]);
    // These runs expire the generation that is being served.
    for _ in 0..2 {
        succeeds(&server, "backup create", dir.path());
    }
    assert_eq!(served.list_keys("photos"), ["2026/film", "2026/secret", "cat"]);
    let folders = served.caller.get("/photos?list-type=2&delimiter=%2F").text();
    assert_eq!(elements(&folders, "Key"), ["cat"]);
    assert!(folders.contains("<Prefix>2026/</Prefix>"), "{folders}");

    assert_eq!(served.import(&server, "photos", &keys).status.code(), Some(2));
    served.import_into(&server, "photos --prefix 2026/", &keys);
    assert!(root.get("/photos/2026/film").body == parts.concat());
    let secret = root.get("/photos/2026/secret");
    assert_eq!(secret.text(), "hidden");
    assert_eq!(secret.header(SSE_S3[0].0).unwrap(), "AES256");
    assert_eq!(root.get("/photos/cat").text(), "a mistake");
    served.import_into(&server, "photos --prefix cat --overwrite", &keys);
    assert_eq!(root.get("/photos/cat").text(), "meow");
    for (key, data) in [("cat", &b"meow"[..]), ("2026/film", &parts[0][1_500_000..1_500_100])] {
        let expected = root.get(&format!("/photos/{key}")).body;
        damage_every_copy(&server, data);
        served.import_into(&server, &format!("photos --prefix {key} --overwrite --verify"), &keys);
        assert!(root.get(&format!("/photos/{key}")).body == expected);
    }
    served.import_into(&server, "drafts --to old-drafts", &keys);
    let versions = elements(&root.get("/old-drafts?versions").text(), "VersionId");
    let text_of = |id: &String| root.get(&format!("/old-drafts/plan?versionId={id}")).text();
    assert_eq!(versions.iter().map(text_of).collect::<Vec<_>>(), ["second", "first"]);
}
