//! `--s3-only` closes the fid API and nothing else.

use std::time::Duration;

use reqwest::Method;

use crate::{
    harness::{Role, Server, dulse, run},
    http::{get, send},
    needles::{Needles, body},
    process::eventually,
    s3_client::Caller,
};

const LIMIT: Duration = Duration::from_secs(60);

#[test]
#[ignore = "scenario"]
fn scenario_the_fid_api_is_closed_while_s3_and_administration_work() {
    let mut open = Server::builder().start();
    let fid = Needles::default().put(&open, b"plain").fid;
    assert!(open.terminate().success());
    let server = Server::builder().dir(open.dir()).flag("--s3-only").start();
    let master = server.master_url();
    let volume = server.volume_url();
    for path in
        ["dir/assign", "submit", "vol/grow?count=1", "vol/vacuum", "col/delete?collection=a", &fid]
    {
        let refused = send(Method::POST, &format!("{master}/{path}"), &[], Vec::new());
        assert!(refused.error(403, "forbidden").contains("--s3-only"), "{path}");
    }
    for method in [Method::GET, Method::PUT, Method::POST, Method::DELETE] {
        let refused = send(method, &format!("{volume}/{fid}"), &[], Vec::new());
        assert!(refused.error(403, "forbidden").contains("--s3-only"));
    }
    assert!(!get(&format!("{master}/ui")).text().contains("/submit"));
    assert_eq!(get(&format!("{volume}/readyz")).status, 200);

    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    caller.put("/bucket/key", body(1, 10_000));
    assert_eq!(caller.get("/bucket/key").body, body(1, 10_000));
    let dir = tempfile::tempdir().unwrap();
    let commands: [&[&str]; 6] = [
        &["status"],
        &["cluster", "wait", "--healthy"],
        &["volume", "scrub"],
        &["volume", "vacuum"],
        &["s3", "check"],
        &["backup", "create", dir.path().to_str().unwrap()],
    ];
    for args in commands {
        let output = run(dulse().args(args).env("DULSE_MASTER", server.master_address()));
        assert!(output.status.success(), "{args:?}: {output:?}");
    }
}

#[test]
fn a_volume_server_that_lacks_the_flag_is_a_finding() {
    let master = Server::builder().role(Role::Master).flag("--s3-only").start();
    let _volume = master.volume_server().start();
    eventually("the finding names the flag", LIMIT, || {
        let health = get(&format!("{}/cluster/health", master.master_url())).json();
        let findings = health["findings"].to_string();
        (findings.contains("OTHER_ACCESS") && findings.contains("--s3-only")).then_some(())
    });
}
