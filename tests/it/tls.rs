//! TLS on the ports for clients.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::Output,
    sync::Arc,
    time::Duration,
};

use axum::{body::Body, http::Request};
use base64::{Engine, engine::general_purpose::STANDARD};
use dulse_shared::net::{route::Get, server_verifier::crypto_provider};
use dulse_shared::{
    clock::Clock,
    net::{
        peer::{PeerClient, PeerError},
        public_tls::Authorities,
    },
    wire::SubmitResponse,
};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustix::process::Signal;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    pki_types::{CertificateDer, pem::PemObject},
    version::TLS12,
};

use crate::{
    harness::{Role, Server, dulse, eventually, run},
    http::{self, runtime},
};

const LIMIT: Duration = Duration::from_secs(20);

/// A certificate authority, and the TLS files that a server is started with.
struct Files {
    params: CertificateParams,
    authority_key: KeyPair,
    chain: PathBuf,
    key: PathBuf,
    authority: PathBuf,
}

impl Files {
    /// Creates the authority and a certificate for 127.0.0.1.
    fn new(dir: &Path) -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority_key = KeyPair::generate().unwrap();
        let chain = dir.join("cert");
        let key = dir.join("key");
        let authority = dir.join("ca");
        let certificate = params.self_signed(&authority_key).unwrap();
        write_pem(&authority, "CERTIFICATE", certificate.der());
        let files = Self { params, authority_key, chain, key, authority };
        files.sign(&["127.0.0.1"]);
        files
    }

    /// Issues a new server certificate for these names.
    fn sign(&self, names: &[&str]) {
        let names = names.iter().map(ToString::to_string).collect::<Vec<_>>();
        self.issue(&CertificateParams::new(names).unwrap());
    }

    fn issue(&self, params: &CertificateParams) {
        let key = KeyPair::generate().unwrap();
        let issuer = Issuer::from_params(&self.params, &self.authority_key);
        let certificate = params.signed_by(&key, &issuer).unwrap();
        write_pem(&self.key, "PRIVATE KEY", key.serialized_der());
        write_pem(&self.chain, "CERTIFICATE", certificate.der());
    }

    fn flags(&self) -> [String; 3] {
        let Self { chain, key, authority, .. } = self;
        let files = [("cert", chain), ("key", key), ("ca", authority)];
        files.map(|(name, file)| format!("--tls-{name}-file={}", file.display()))
    }
}

fn write_pem(path: &Path, what: &str, der: &[u8]) {
    let text = format!("-----BEGIN {what}-----\n{}\n-----END {what}-----\n", STANDARD.encode(der));
    fs::write(path, text).unwrap();
}

fn start(role: Role, files: &Files, master: Option<&Server>) -> Server {
    let builder = Server::builder().role(role);
    let builder = match master {
        Some(master) => builder.master_of(master),
        None => builder,
    };
    files.flags().into_iter().fold(builder, |builder, flag| builder.flag(flag)).start()
}

fn client(master: &Server, args: &[&str], authority: Option<&Path>) -> Output {
    let mut command = dulse();
    command.args(args).env("DULSE_MASTER", master.master_address());
    command.args(authority.map(|file| format!("--tls-ca-file={}", file.display())));
    run(&mut command)
}

fn words(output: &[u8]) -> String {
    String::from_utf8_lossy(output).trim().to_owned()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_certificate_that_expires_tomorrow_warns_for_every_role_until_it_is_renewed() {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::new(dir.path());
    let tomorrow = Clock::System.wall_secs() + 86_400;
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.not_after = time::OffsetDateTime::UNIX_EPOCH + Duration::from_secs(tomorrow);
    files.issue(&params);
    let server = start(Role::Server, &files, None);
    let known = Some(files.authority.as_path());
    let notice = || {
        let status = words(&client(&server, &["status"], known).stdout);
        status.lines().find(|line| line.starts_with("CERTIFICATE_EXPIRING")).map(str::to_owned)
    };
    eventually("a notice that names all roles", LIMIT, || {
        notice().filter(|line| {
            ["master", "volume server", "gateway"].iter().all(|it| line.contains(it))
        })
    });
    assert!(client(&server, &["cluster", "wait", "--healthy"], known).status.success());
    let metrics = runtime().block_on(async {
        let http =
            PeerClient::for_public_ports(Some(&Authorities::read(&files.authority).unwrap()));
        let body =
            http.download(&server.master_url().replace("https://", ""), Get::new("/metrics")).await;
        words(&axum::body::to_bytes(body.unwrap(), usize::MAX).await.unwrap())
    });
    let series = metrics.lines().filter(|line| line.starts_with("dulse_certificate_expiry"));
    assert_eq!(series.filter(|line| line.ends_with(&format!(" {tomorrow}"))).count(), 3);

    files.sign(&["127.0.0.1"]);
    server.signal(Signal::HUP);
    eventually("the notice to clear", LIMIT, || notice().is_none().then_some(()));
}

#[test]
fn the_openapi_description_of_a_volume_server_has_the_scheme_https() {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::new(dir.path());
    let server = start(Role::Server, &files, None);
    let http = PeerClient::for_public_ports(Some(&Authorities::read(&files.authority).unwrap()));
    let address = server.master_url().replace("https://", "");
    let fetched = runtime().block_on(http.fetch_api(&address, "/openapi-volume.json", LIMIT));
    let description: serde_json::Value = fetched.unwrap();
    assert_eq!(description["servers"][0]["variables"]["scheme"]["default"], "https");
}

#[test]
#[ignore = "scenario"]
fn scenario_clients_and_servers_use_tls_and_an_untrusted_certificate_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::new(dir.path());
    let master = start(Role::Master, &files, None);
    let volume = start(Role::Volume, &files, Some(&master));
    let known = Some(files.authority.as_path());
    fs::write(dir.path().join("file"), "what was put").unwrap();
    let put = client(&master, &["put", dir.path().join("file").to_str().unwrap()], known);
    assert!(put.status.success(), "{put:?}");
    let fid = words(&put.stdout).split_whitespace().next().unwrap().to_owned();
    assert_eq!(words(&client(&master, &["get", &fid], known).stdout), "what was put");
    let url = words(&client(&master, &["lookup", &fid], known).stdout);
    assert_eq!(url, format!("{}/{fid}", volume.volume_url()));
    assert!(url.starts_with("https://"), "{url}");

    let refused = client(&master, &["get", &fid], None);
    assert!(words(&refused.stderr).contains("--tls-ca-file"), "{refused:?}");
    let elsewhere = tempfile::tempdir().unwrap();
    let other = Files::new(elsewhere.path());
    let refused = client(&master, &["get", &fid], Some(&other.authority));
    assert!(words(&refused.stderr).contains("certificate verification failed"), "{refused:?}");

    runtime().block_on(async {
        let http =
            PeerClient::for_public_ports(Some(&Authorities::read(&files.authority).unwrap()));
        let address = master.master_url().replace("https://", "");
        let submit = Request::post("/submit")
            .header("content-type", "text/plain")
            .body(Body::from("passed on"));
        let stored: SubmitResponse = http.call(&address, submit, LIMIT).await.unwrap();
        let read = Request::get(format!("/{}", stored.fid)).body(Body::empty()).unwrap();
        let redirected = http.forward(&address, read).await.unwrap();
        let target = redirected.headers()["location"].to_str().unwrap();
        assert_eq!(target, format!("{}/{}", volume.volume_url(), stored.fid));
    });
}

#[test]
fn tls_mismatches_are_reported_with_their_cause() {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::new(dir.path());
    let server = start(Role::Server, &files, None);
    let plain = http::get(&server.master_url().replace("https", "http"));
    assert!(plain.status == 400 && plain.text().contains("https://"), "{}", plain.text());
    let open = server.volume_server().start();
    eventually("the status to name it", LIMIT, || {
        let status = client(&server, &["status"], Some(&files.authority)).stdout;
        let text = words(&status);
        let address = open.volume_url().replace("http://", "");
        text.lines().any(|line| line.contains(&address) && line.contains("--tls-")).then_some(())
    });
    files.sign(&["10.0.0.1"]);
    let [certificate, key, authority] = files.flags();
    let refused = Server::builder().flag(certificate).flag(key).flag(authority).run_to_exit();
    assert!(words(&refused.stderr).contains("this server is 127.0.0.1"), "{refused:?}");
}

#[test]
fn every_client_port_accepts_tls_1_2() {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::new(dir.path());
    let server = start(Role::Server, &files, None);
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&files.authority).unwrap()).unwrap();
    let config = ClientConfig::builder_with_provider(crypto_provider().into());
    let config = config.with_protocol_versions(&[&TLS12]).unwrap();
    let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
    for url in [server.master_url(), server.volume_url(), server.s3_url()] {
        let socket = TcpStream::connect(url.trim_start_matches("https://")).unwrap();
        socket.set_read_timeout(Some(LIMIT)).unwrap();
        let tls = ClientConnection::new(config.clone(), "127.0.0.1".try_into().unwrap()).unwrap();
        let mut stream = StreamOwned::new(tls, socket);
        stream.write_all(b"GET /healthz HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n").unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        assert_eq!(words(&status), "HTTP/1.1 200", "{url}");
    }
}

#[test]
fn pem_files_may_be_saved_on_windows() {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::new(dir.path());
    for file in [&files.chain, &files.key, &files.authority] {
        let text = fs::read_to_string(file).unwrap().replace('\n', "\r\n");
        fs::write(file, format!("\u{feff}{text}")).unwrap();
    }
    let server = start(Role::Server, &files, None);
    assert!(client(&server, &["cluster", "wait"], Some(&files.authority)).status.success());
}

#[test]
fn a_certificate_is_renewed_while_the_server_runs() {
    let dir = tempfile::tempdir().unwrap();
    let files = Files::new(dir.path());
    let server = start(Role::Server, &files, None);
    let address = server.master_url().replace("https://127.0.0.1", "localhost");
    let has_new = || {
        let http =
            PeerClient::for_public_ports(Some(&Authorities::read(&files.authority).unwrap()));
        let answer: Result<serde_json::Value, PeerError> =
            runtime().block_on(http.fetch_api(&address, "/cluster/status", LIMIT));
        answer.is_ok()
    };
    assert!(!has_new(), "it is not for that name");
    files.sign(&["10.0.0.1", "localhost"]);
    server.signal(Signal::HUP);
    eventually("the log to name it", LIMIT, || {
        server.stderr().contains("cannot reload the TLS certificate").then_some(())
    });
    assert!(!has_new(), "others could not call the server");
    files.sign(&["127.0.0.1", "localhost"]);
    server.signal(Signal::HUP);
    eventually("the new certificate", LIMIT, || has_new().then_some(()));
}
