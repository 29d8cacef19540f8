//! `dulse minio`, with the command lines and variables of MinIO's users.

use std::{fs, net::TcpListener, path::Path, process::Command};

use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use reqwest::Method;
use serde_json::json;

use super::{LIMIT, command};
use crate::{
    harness::{Process, Server, eventually, free_port, process, run},
    s3_client::{Caller, elements},
};

/// The variable with which [`minio`] listens as by default, and not on loopback alone.
pub const DEFAULT_BIND: (&str, &str) = ("DULSE_BIND", "");

/// Starts `dulse minio` on free ports. `words` may set the S3 port.
pub(super) fn minio(words: &[&str], variables: &[(&str, &str)]) -> Process {
    let scratch = tempfile::tempdir().unwrap();
    let ports =
        ["MASTER_PORT", "MASTER_CLUSTER_PORT", "VOLUME_PORT", "VOLUME_CLUSTER_PORT", "S3_PORT"];
    let mut envs = ports.map(|name| (format!("DULSE_{name}"), free_port().to_string())).to_vec();
    envs.push(("DULSE_BIND".to_owned(), "127.0.0.1".to_owned()));
    envs.push(("HOME".to_owned(), scratch.path().display().to_string()));
    envs.extend(variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    if variables.contains(&DEFAULT_BIND) {
        envs.retain(|(name, _)| name != DEFAULT_BIND.0);
    }
    let args = ["minio"].iter().chain(words).map(ToString::to_string).collect();
    let mut minio = process(scratch, args, envs);
    minio.spawn();
    minio
}

pub fn started(words: &[&str], variables: &[(&str, &str)]) -> Process {
    let mut minio = minio(words, variables);
    minio.await_ready();
    minio
}

pub fn refusal(words: &[&str], variables: &[(&str, &str)]) -> String {
    let mut minio = minio(words, variables);
    assert_eq!(minio.wait_for_exit().code(), Some(2), "{}", minio.stderr());
    minio.stderr()
}

pub fn url(minio: &Process, name: &str) -> String {
    let stdout = minio.stdout();
    let line = stdout.lines().find(|line| line.starts_with(name)).unwrap();
    line.split_whitespace().find(|word| word.contains("://")).unwrap().to_owned()
}

pub fn caller(minio: &Process, access_key: &str, secret_key: &str) -> Caller {
    Caller::at(&url(minio, "S3"), &json!({"access_key": access_key, "secret_key": secret_key}))
}

pub(super) fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn names_in(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

#[test]
fn minios_command_line_gives_its_ports_its_buckets_and_its_key() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["logs", "Not_A_Bucket", "seeded/folder"] {
        fs::create_dir_all(dir.path().join(name)).unwrap();
    }
    fs::write(dir.path().join("seeded/folder/file"), "").unwrap();
    let s3 = format!(":{}", free_port());
    let console = format!(":{}", free_port());
    let words =
        ["minio", "server", "--address", &s3, text(dir.path()), "--console-address", &console];
    let keys = [
        ("MINIO_ACCESS_KEY", "loki"),
        ("MINIO_SECRET_KEY", "password1"),
        ("DULSE_S3_BUCKETS", "listed"),
    ];
    let mut minio = started(&words, &keys);
    assert!(url(&minio, "S3").ends_with(&s3) && url(&minio, "console").ends_with(&console));
    let loki = caller(&minio, "loki", "password1");
    loki.put("/logs/a", b"kept".to_vec());
    assert_eq!(caller(&minio, "minioadmin", "minioadmin").get("/").status, 403);
    let log = minio.stderr();
    assert!(
        log.contains("Not_A_Bucket does not become a bucket")
            && log.contains("seeded are not served"),
        "{log}"
    );

    assert!(minio.terminate().success());
    minio.restart();
    assert_eq!(loki.get("/logs/a").body, b"kept");
    let listing = String::from_utf8(loki.get("/").body).unwrap();
    assert_eq!(elements(&listing, "Name"), ["listed", "logs", "seeded"]);
}

#[test]
fn it_listens_on_ipv6_too_as_minio_does() {
    if TcpListener::bind("[::1]:0").is_err() {
        return println!("skipped: this machine has no IPv6");
    }
    let dir = tempfile::tempdir().unwrap();
    let minio = started(
        &["server", text(dir.path())],
        &[DEFAULT_BIND, ("MINIO_ROOT_USER", "minioadmin"), ("MINIO_ROOT_PASSWORD", "minioadmin")],
    );
    let root = caller(&minio, "minioadmin", "minioadmin");
    assert_eq!(root.get("/").status, 200);
    let host = root.host.replace("127.0.0.1", "[::1]");
    assert!(host != root.host);
    assert_eq!(Caller { host, ..root }.get("/").status, 200);
}

#[test]
fn a_directory_becomes_a_bucket_also_with_a_placeholder_or_after_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let create = |name: &str| {
        fs::create_dir(dir.path().join(name)).unwrap();
        fs::write(dir.path().join(name).join(".gitkeep"), "").unwrap();
    };
    create("early");
    let minio = started(&["server", text(dir.path())], &[]);
    let root = caller(&minio, "minioadmin", "minioadmin");
    assert_eq!(root.send(Method::DELETE, "/early", &[], Vec::new()).status, 204);
    create("late");
    eventually("the bucket exists", LIMIT, || (root.get("/late").status == 200).then_some(()));
    assert_eq!(elements(&root.get("/").text(), "Name"), ["late"]);
    assert!(!minio.stderr().contains("not served"));
}

#[test]
fn other_programs_may_have_the_ports_that_minio_does_not_use() {
    // If one cannot be bound, another program has it already.
    let _taken = [8080, 9333].map(|port| std::net::TcpListener::bind(("127.0.0.1", port)));
    let scratch = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    let dir = scratch.path().join("data");
    let args = ["minio", "server", text(&dir), "--address", &address].map(str::to_owned).into();
    let home = vec![("HOME".to_owned(), text(scratch.path()).to_owned())];
    let mut minio = process(scratch, args, home);
    minio.spawn();
    minio.await_ready();
    let root = caller(&minio, "minioadmin", "minioadmin");
    root.put("/logs", Vec::new());
    root.put("/logs/a", b"kept".to_vec());
    minio.kill9();
    minio.restart();
    assert_eq!(root.get("/logs/a").body, b"kept");
    root.put("/logs/b", b"new".to_vec());
}

#[test]
fn the_consoles_port_has_the_console_and_nothing_that_needs_no_key() {
    let dir = tempfile::tempdir().unwrap();
    let console = format!(":{}", free_port());
    let minio = started(&["server", text(dir.path())], &[("MINIO_CONSOLE_ADDRESS", &console)]);
    let get = |base: &str, path: &str| crate::http::get(&format!("{}{path}", url(&minio, base)));
    assert!(get("console", "/").text().contains("Secret key"));
    for path in ["/ui/files.js", "/ui/style.css", "/minio/health/live"] {
        assert_eq!(get("console", path).status, 200, "{path}");
    }
    for path in ["/metrics", "/ui/status.json", "/dir/assign", "/cluster/health"] {
        assert_eq!(get("console", path).status, 404, "{path}");
    }
    let misled =
        Caller::at(&url(&minio, "console"), &json!({"access_key": "a", "secret_key": "b"}));
    for path in ["/", "/bucket/key"] {
        assert!(misled.get(path).text().contains("S3 listens on"), "{path}");
    }
    assert_eq!(get("master", "/dir/assign").status, 403);
    assert_eq!(caller(&minio, "minioadmin", "minioadmin").get("/").status, 200);
    assert!(minio.stderr().contains("well-known default"));
}

#[test]
fn without_a_directory_the_server_does_not_get_minios_default_key() {
    let dir = tempfile::tempdir().unwrap();
    let minio = started(&["server", "--s3-buckets", "uploads"], &[("DULSE_DIR", text(dir.path()))]);
    assert_eq!(caller(&minio, "minioadmin", "minioadmin").get("/").status, 403);
}

#[test]
fn a_setting_without_effect_is_named_but_not_its_value() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("config.env");
    fs::write(
        &file,
        "MINIO_ROOT_USER=root\nMINIO_ROOT_PASSWORD=\"password1\"\nMINIO_KMS_SECRET_KEY=k:hidden\n",
    )
    .unwrap();
    let variables = [("MINIO_CONFIG_ENV_FILE", text(&file)), ("MINIO_SCANNER_SPEED", "slow")];
    let minio = started(&["server", text(dir.path()), "--ftp=password=hidden"], &variables);
    let log = minio.stderr();
    for name in ["MINIO_KMS_SECRET_KEY", "MINIO_SCANNER_SPEED", "--ftp"] {
        assert!(log.contains(&format!("ignoring {name}")), "{name}: {log}");
    }
    assert!(!log.contains("hidden") && !log.contains("password1"), "{log}");
    assert_eq!(caller(&minio, "root", "password1").get("/").status, 200);
}

#[test]
fn a_setting_that_protects_data_is_never_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let certs = tempfile::tempdir().unwrap();
    let server = ["server", text(dir.path())];
    for variable in [
        ("MINIO_KMS_AUTO_ENCRYPTION", "on"),
        ("MINIO_API_ROOT_ACCESS", "off"),
        ("MINIO_POLICY_PLUGIN_URL", "http://127.0.0.1:1"),
        ("MINIO_ROOT_PASSWORD", "without-a-user"),
    ] {
        assert!(refusal(&server, &[variable]).contains(variable.0));
    }
    fs::write(certs.path().join("public.crt"), "").unwrap();
    let with_certificate = [&server[..], &["--certs-dir", text(certs.path())]].concat();
    assert!(refusal(&with_certificate, &[]).contains("no PEM certificate"));
    fs::create_dir(certs.path().join("other.test")).unwrap();
    fs::write(certs.path().join("other.test/public.crt"), "").unwrap();
    assert!(refusal(&with_certificate, &[]).contains("second TLS certificate"));
    assert_eq!(names_in(dir.path()), [""; 0]);
}

#[test]
fn minios_certificate_is_served_on_its_ports_whatever_it_names() {
    let [dir, certs] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    // As from `openssl req -x509`, it is its own CA.
    let mut params = CertificateParams::new(["store.test".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    for (name, kind, der) in [
        ("public.crt", "CERTIFICATE", &certificate.der()[..]),
        ("private.key", "PRIVATE KEY", key.serialized_der()),
    ] {
        let pem =
            format!("-----BEGIN {kind}-----\n{}\n-----END {kind}-----\n", STANDARD.encode(der));
        fs::write(certs.path().join(name), pem).unwrap();
    }
    let console = format!("--console-address=:{}", free_port());
    let minio =
        started(&["server", text(dir.path()), &console, "--certs-dir", text(certs.path())], &[]);
    for (name, path) in [("S3", "/minio/health/live"), ("console", "/")] {
        let url = url(&minio, name);
        let address = url.strip_prefix("https://").unwrap();
        let mut curl = Command::new("curl");
        curl.args(["-fsS", "--noproxy", "*", "--connect-to", &format!("::{address}"), "--cacert"]);
        let output =
            run(curl.arg(certs.path().join("public.crt")).arg(format!("https://store.test{path}")));
        assert!(output.status.success(), "{name}: {output:?}");
    }
}

#[test]
fn minios_data_directory_is_never_touched() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join(".minio.sys")).unwrap();
    let dir_flag = format!("--dir={}", dir.path().display());
    for words in [
        ["server", text(dir.path())],
        ["server", &dir_flag],
        ["volume", &dir_flag],
        ["master", &dir_flag],
    ] {
        assert!(refusal(&words, &[]).contains("dulse s3 import"), "{words:?}");
        assert_eq!(names_in(dir.path()), [".minio.sys"]);
    }
}

#[test]
fn data_that_an_earlier_release_stored_beside_minios_opens() {
    let mut server = Server::builder().start();
    Caller::of(&server).put("/photos", Vec::new());
    fs::create_dir(server.dir().join(".minio.sys")).unwrap();
    assert!(server.terminate().success());
    server.restart();
    assert_eq!(Caller::of(&server).get("/photos").status, 200);
    assert!(server.stderr().contains("dulse s3 import"));
}

#[test]
fn dulse_server_names_the_entry_point_for_minios_arguments() {
    for words in
        [&["server", "/data", "--console-address", ":9001"][..], &["server", "--address=:9000"]]
    {
        let (code, text) = command(words);
        assert!(code == 2 && text.contains("dulse minio server DIR"), "{text}");
    }
}

#[test]
fn minio_domain_makes_the_host_name_the_bucket() {
    let server = Server::builder().env("MINIO_DOMAIN", "minio,http://localhost:9000").start();
    let caller = Caller::of(&server);
    caller.put("/warehouse", Vec::new());
    caller.put("/warehouse/table", b"rows".to_vec());
    for host in ["warehouse.minio", "warehouse.localhost"] {
        let response = caller.send(Method::GET, "/table", &[("host", host)], Vec::new());
        assert_eq!(response.body, b"rows", "{host}");
    }
    let endpoint = [("host", "minio.minio")];
    assert_eq!(caller.send(Method::GET, "/warehouse/table", &endpoint, Vec::new()).body, b"rows");
}

#[test]
fn the_data_of_an_earlier_image_is_not_left_behind() {
    let scratch = tempfile::tempdir().unwrap();
    let [data, other, file] = ["data", "other", "dulse.toml"].map(|name| scratch.path().join(name));
    fs::write(&file, format!("dir = '{}'", data.display())).unwrap();
    drop(started(&["--config", text(&file), "server"], &[]));
    assert!(data.join("master").exists());
    let defaults = format!("dir={}", data.display());
    let variables = [("DULSE_DEFAULTS", &*defaults), ("MINIO_VOLUMES", text(&other))];
    assert!(refusal(&["server"], &variables).contains("holds this server's data"));
}

#[test]
fn a_missing_file_of_variables_does_not_enable_the_default_key() {
    let dir = tempfile::tempdir().unwrap();
    let missing = dir.path().join("config.env");
    let log = refusal(&["server", text(dir.path())], &[("MINIO_CONFIG_ENV_FILE", text(&missing))]);
    assert!(log.contains("provide the file"), "{log}");
}
