//! A key protects files without a firewall.

use super::{ADMIN_TOKEN, Files, LIMIT, OWNER, OWNERS_PROXY, fid_of};
use crate::{
    harness::{Role, Server, eventually, free_port},
    http::{attempt, get},
};

#[test]
fn only_a_trusted_client_gets_a_token() {
    let files = Files::new();
    let server = Server::builder()
        .flag(files.flag("jwt-signing-key-file", "write"))
        .flag(files.flag("jwt-read-signing-key-file", "read"))
        .flag(files.flag("admin-token-file", ADMIN_TOKEN))
        .flag("--trusted-clients=owner")
        .start();
    let master = server.master_url();
    let url = OWNER.submit(&server, "", "photo");
    let lookup = format!("{master}/dir/lookup?fileId={}", fid_of(&url));

    let plain = OWNERS_PROXY.send("GET", &lookup, "");
    assert_eq!((plain.status, plain.header("authorization")), (200, None));
    let bearer = format!("Bearer {ADMIN_TOKEN}");
    for target in [
        format!("{lookup}&verbose=true"),
        format!("{lookup}&read=yes"),
        format!("{master}/dir/assign"),
        format!("{master}/submit"),
    ] {
        let refusal = OWNERS_PROXY.send("POST", &target, "").error(403, "untrusted");
        let offers_the_token = refusal.contains("the token of its --admin-token-file");
        assert!(offers_the_token && !refusal.contains("To delete"), "{target}: {refusal}");
        let headers = [("Authorization", &*bearer), ("Content-Type", "text/plain")];
        let signed_in = OWNERS_PROXY.send_with("POST", &target, &headers, "");
        assert!(signed_in.status < 300, "{target}: {}", signed_in.text());
    }

    let token = OWNER.send("GET", &lookup, "").header("authorization").unwrap();
    assert_eq!(
        OWNERS_PROXY.send_with("DELETE", &url, &[("Authorization", &token)], "").status,
        202
    );
}

#[test]
fn an_added_volume_server_without_the_read_key_gets_no_files() {
    let files = Files::new();
    let server = Server::builder().flag(files.flag("jwt-read-signing-key-file", "read")).start();
    let _keyless = server.volume_server().start();
    eventually("the finding", LIMIT, || {
        let health = get(&format!("{}/cluster/health", server.master_url()));
        health.text().contains("OTHER_ACCESS").then_some(())
    });
    for number in 0..8 {
        let url = OWNER.submit(&server, &format!("collection=c{number}"), "secret");
        assert_eq!(get(&url).status, 401, "{url}");
    }
}

#[test]
fn a_server_with_volumes_refuses_what_needs_a_key_that_only_its_master_has() {
    let files = Files::new();
    let keys =
        [("jwt-read-signing-key-file", "GET", "POST"), ("jwt-signing-key-file", "POST", "GET")];
    for (key, closed, open) in keys {
        let port = free_port();
        let cluster_port = free_port();
        let master = || {
            let ports = Server::builder().port("port", port).port("cluster-port", cluster_port);
            ports.role(Role::Master).dir(files.0.path().join(key).with_extension("master"))
        };
        let mut keyless_master = master().start();
        let mut keyless = keyless_master.volume_server().start();
        let url = OWNER.submit(&keyless_master, "", "secret");
        assert!(keyless_master.terminate().success());
        let mut master = master().flag(files.flag(key, "key")).start();

        eventually("the finding", LIMIT, || {
            let health = get(&format!("{}/cluster/health", master.master_url())).text();
            (health.contains("OTHER_ACCESS") && health.contains(key)).then_some(())
        });
        // The repeat of an upload changes nothing.
        let send =
            |method| OWNERS_PROXY.send(method, &url, if method == "GET" { "" } else { "secret" });
        assert!(send(closed).error(503, "not_ready").contains(key));
        eventually("the other requests", LIMIT, || (send(open).status < 300).then_some(()));

        // The requirement outlasts a restart without a master.
        assert!(master.terminate().success());
        keyless.kill9();
        keyless.spawn();
        let refusal = eventually("the restarted server", LIMIT, || {
            attempt(closed.parse().unwrap(), &url, &[], Vec::new()).ok()
        });
        assert!(refusal.error(503, "not_ready").contains(key));
    }
}

#[test]
fn an_upload_names_the_only_volume_server_if_it_lacks_the_read_key() {
    let files = Files::new();
    let read_key = files.flag("jwt-read-signing-key-file", "read");
    let master = Server::builder().role(Role::Master).flag(read_key).start();
    let keyless = master.volume_server().start();
    let cause = format!("{} gets no volumes", keyless.volume_url().replace("http://", ""));
    eventually("the cause", LIMIT, || {
        let refusal = OWNER.send("POST", &format!("{}/dir/assign", master.master_url()), "");
        refusal.text().contains(&cause).then_some(())
    });
}
