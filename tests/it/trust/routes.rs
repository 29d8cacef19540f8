//! Every route and method of the public ports, for every kind of client.

use std::{cell::Cell, collections::BTreeSet};

use super::{
    Client, Files, LIMIT, LISTED, LISTED_ADDRESS, OTHER_USER, OWNER, PAGE, PROXY, VISITOR,
    has_other_users,
};
use crate::{
    harness::{Server, eventually, free_port},
    http::{Answer, get},
    openapi::{master_routes, volume_paths},
};

const ALL: &[&str] = &["GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS", "PATCH", "TRACE"];
const READS: &[&str] = &["GET", "HEAD"];
const UPLOADS: &[&str] = &["PUT", "POST"];
const ADMINISTRATION: &[&str] = &["GET", "PUT", "POST", "DELETE", "PATCH"];

/// Each client, and whether it is trusted.
const CLIENTS: [(Client, bool); 6] = [
    (OWNER, true),
    (OTHER_USER, false),
    (VISITOR, false),
    (LISTED, true),
    (PAGE, false),
    (PROXY, false),
];

#[derive(Clone, Copy, PartialEq, Debug)]
enum Access {
    Anyone,
    /// Anyone but the page of another site.
    NotPages,
    Trusted,
    /// Those whose address is in `--trusted-clients`.
    Listed,
    /// Only those who send a token or a signature, as no client here does.
    Credentials,
}

use Access::{Anyone, Credentials, Listed, NotPages, Trusted};

/// A route, a target that it serves, its methods, and who may use them.
///
/// In a target, `STORED` is a file's fid, `DELETED` that of a deleted file, and `UNUSED` a new one.
/// Without a target, the route is its own.
type Row = (&'static str, &'static str, &'static [&'static str], Access);

const MASTER: &[Row] = &[
    ("/submit", "", &["POST"], NotPages),
    ("/dir/assign", "", ALL, NotPages),
    ("/dir/assign", "/dir/assign?cm=true", ALL, Trusted),
    ("/dir/lookup", "/dir/lookup?fileId=STORED&verbose=true", ALL, Anyone),
    ("/{fid}", "/STORED", ALL, Anyone),
    ("/col/delete", "/col/delete?collection=absent", ADMINISTRATION, Listed),
    ("/vol/grow", "/vol/grow?count=0", ADMINISTRATION, Trusted),
    ("/vol/vacuum", "/vol/vacuum?garbageThreshold=1", ADMINISTRATION, Trusted),
    ("/ui/actions", "", &["POST"], Credentials),
    ("/collection/info", "/collection/info?collection=absent", ALL, Anyone),
    ("/dir/status", "", ALL, Anyone),
    ("/vol/status", "", ALL, Anyone),
    ("/cluster/volumes/{id}", "/cluster/volumes/1", READS, Anyone),
    ("/ui/volumes/{id}", "/ui/volumes/1", READS, Anyone),
    ("/ui/{asset}", "/ui/icon.svg", READS, Anyone),
    ("/ui/fids", "/ui/fids?fid=STORED", READS, Anyone),
];

/// The master's routes that only show something.
const MASTER_READS: &str = "/ /cluster/collections /cluster/erasure-coding /cluster/events \
    /cluster/health /cluster/healthz /cluster/safe-to-stop /cluster/status /favicon.ico /healthz \
    /metrics /openapi-volume.json /openapi.json /readyz /ui /ui/ /ui/collections /ui/events /ui/files \
    /ui/history.json /ui/index.html /ui/s3 /ui/s3-history.json /ui/servers /ui/status.json /ui/volumes";

const VOLUME: &[Row] = &[
    ("/{fid}", "/STORED", READS, Anyone),
    ("/{fid}", "/UNUSED", UPLOADS, Anyone),
    ("/{fid}", "/STORED", UPLOADS, Trusted),
    ("/{fid}", "/DELETED", UPLOADS, Trusted),
    ("/{fid}", "/UNUSED?cm=true", UPLOADS, Trusted),
    ("/{fid}", "/STORED", &["DELETE"], Trusted),
    ("/{fid}", "/STORED?cm=false", &["DELETE"], Trusted),
    ("/changes", "", &["GET"], Credentials),
    ("/startupz", "", &["TRACE"], Anyone),
];

const VOLUME_READS: &str = "/ /favicon.ico /healthz /metrics /readyz /startupz /status /ui /ui/ \
    /ui/history.json /ui/index.html /ui/status.json";

fn rows(table: &[Row], reads: &'static str) -> Vec<Row> {
    let reads = reads.split_whitespace().map(|route| (route, "", READS, Anyone));
    table.iter().copied().chain(reads).collect()
}

fn routes_of(rows: &[Row]) -> BTreeSet<String> {
    rows.iter().map(|(route, ..)| (*route).to_owned()).collect()
}

#[test]
fn every_route_has_a_row() {
    let of_master = master_routes().into_iter().map(|(path, _)| path).collect();
    assert_eq!(routes_of(&rows(MASTER, MASTER_READS)), of_master);
    let of_volume = volume_paths().into_iter().chain(["/{fid}".to_owned()]).collect();
    assert_eq!(routes_of(&rows(VOLUME, VOLUME_READS)), of_volume);
}

/// Two servers. One master follows the other, and one volume server lacks the volume of `first_fid`.
struct Site {
    servers: [Server; 2],
    first_fid: String,
    used_fids: Cell<u32>,
    _files: Files,
}

impl Site {
    fn start() -> Self {
        let files = Files::new();
        let ports = [(); 2].map(|()| (free_port(), free_port()));
        let peers =
            ports.map(|(public, cluster)| format!("127.0.0.1:{public}.{cluster}")).join(",");
        let mut servers = ports.map(|(public, cluster)| {
            Server::builder()
                .port("master-port", public)
                .port("master-cluster-port", cluster)
                .flag(format!("--peers={peers}"))
                .flag("--default-replication=000")
                .flag(format!("--trusted-clients=owner,{LISTED_ADDRESS}"))
                .flag(files.flag("changes-token-file", "the-token-of-the-feed"))
                .spawn()
        });
        servers.iter_mut().for_each(|server| server.await_ready());
        let assigned = get(&format!("{}/dir/assign?count=5000", servers[0].master_url())).json();
        let first_fid = assigned["fid"].as_str().unwrap().to_owned();
        for server in &servers {
            let lookup = format!("{}/dir/lookup?fileId={first_fid}", server.master_url());
            eventually("a lookup", LIMIT, || (get(&lookup).status == 200).then_some(()));
        }
        Self { servers, first_fid, used_fids: Cell::new(0), _files: files }
    }

    fn as_owner(&self, method: &str, fid: &str, body: &str) -> Answer {
        OWNER.send(method, &format!("{}/{fid}", self.servers[0].volume_url()), body)
    }

    /// A new fid in the state that `placeholder` names.
    fn prepare(&self, placeholder: &str) -> String {
        self.used_fids.set(self.used_fids.get() + 1);
        let fid = format!("{}_{}", self.first_fid, self.used_fids.get());
        if placeholder != "UNUSED" {
            assert_eq!(self.as_owner("PUT", &fid, "stored").status, 201);
        }
        if placeholder == "DELETED" {
            assert_eq!(self.as_owner("DELETE", &fid, "").status, 202);
        }
        fid
    }

    fn check_row(&self, base: &str, (route, target, methods, access): Row) {
        let target = if target.is_empty() { route } else { target };
        let placeholder =
            ["STORED", "DELETED", "UNUSED"].into_iter().find(|it| target.contains(it));
        for method in methods {
            for (client, is_trusted) in CLIENTS {
                let is_permitted = match access {
                    Anyone => true,
                    NotPages => client.headers != PAGE.headers,
                    Trusted => is_trusted,
                    Listed => is_trusted && client.address == LISTED.address,
                    Credentials => false,
                };
                let fid = placeholder.map(|it| self.prepare(it));
                let content = || fid.as_ref().map(|fid| self.as_owner("GET", fid, "").text());
                let before = content();
                let target = placeholder
                    .zip(fid.as_ref())
                    .map_or(target.to_owned(), |(it, fid)| target.replace(it, fid));
                let is_upload = UPLOADS.contains(method) && ["/{fid}", "/submit"].contains(&route);
                let body = if is_upload { r#"{"size": 0, "chunks": []}"# } else { "" };
                let response = client.send(method, &format!("{base}{target}"), body);

                let case = format!("{method} {base}{target} of {client:?}: {}", response.text());
                assert_eq!(![401, 403].contains(&response.status), is_permitted, "{case}");
                assert!(![405, 500].contains(&response.status), "{case}");
                if !is_permitted {
                    assert_eq!(content(), before, "{case}");
                } else if route == "/{fid}" {
                    assert!(response.status < 400, "{case}");
                }
            }
        }
    }

    /// Checks that nobody can use the methods that no row has for a route.
    fn check_other_methods(&self, base: &str, rows: &[Row], is_volume_server: bool) {
        let stored = self.prepare("STORED");
        for (route, target, ..) in rows {
            let has_row = |method: &str| {
                // A volume server answers every CORS preflight.
                (is_volume_server && method == "OPTIONS")
                    || rows.iter().any(|row| row.0 == *route && row.2.contains(&method))
            };
            let target = if target.is_empty() { route } else { target };
            let target = target.replace("STORED", &stored).replace("UNUSED", &stored);
            for method in ALL.iter().filter(|method| !has_row(method)) {
                for (client, _) in CLIENTS {
                    let status = client.send(method, &format!("{base}{target}"), "").status;
                    assert!(
                        (400..500).contains(&status),
                        "{method} {target} of {client:?}: {status}"
                    );
                }
            }
        }
        assert_eq!(self.as_owner("GET", &stored, "").text(), "stored");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_every_route_serves_exactly_its_clients_directly_and_through_another_server() {
    if !has_other_users() {
        return;
    }
    let site = Site::start();
    for server in &site.servers {
        for (base, rows, is_volume_server) in [
            (server.master_url(), rows(MASTER, MASTER_READS), false),
            (server.volume_url(), rows(VOLUME, VOLUME_READS), true),
        ] {
            rows.iter().for_each(|row| site.check_row(&base, *row));
            site.check_other_methods(&base, &rows, is_volume_server);
        }
    }
}
