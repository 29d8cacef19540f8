//! A cluster that the release dfcfa25 wrote at feature level 1 opens without loss, and no upgrade
//! step moves a volume.
//!
//! Its fixture has the responses of the release.

use std::thread::sleep;

use crate::{
    compat::release_stores::{Expected, LIMIT, Unpacked, WATCH, ask, crash},
    harness::{Server, eventually},
    masters::try_submit,
    s3_client::Caller,
};

#[test]
#[ignore = "scenario"]
fn scenario_a_cluster_opens_whole_and_stays_in_place() {
    let unpacked = Unpacked::new("dfcfa25", "cluster");
    let mut expected: Expected = unpacked.expected();
    let servers = unpacked.start(&expected.commands);
    expected.verify(&servers[0]);
    upload(&servers[0], &mut expected, "before");

    unpacked.finalize(&servers[0]);
    upload(&servers[0], &mut expected, "after");
    let caller = Caller::new(&servers[0], &expected.keys["root"]);
    caller.put("/new-bucket", Vec::new());
    caller.put("/new-bucket/object", b"new object".to_vec());
    sleep(WATCH);
    expected.verify(&servers[0]);

    let servers = crash(servers);
    expected.verify(&servers[0]);
    for server in &servers[..3] {
        expected.verify_objects(server);
        let object = Caller::new(server, &expected.keys["root"]).get("/new-bucket/object");
        assert_eq!(object.text(), "new object");
    }
    let coding = ask(&servers[0], "/cluster/erasure-coding");
    assert_eq!(coding["policy"], "off", "an upgrade does not turn erasure coding on");
    unpacked.succeed(&servers[0].master_address(), &["s3", "check"]);
}

fn upload(master: &Server, expected: &mut Expected, text: &str) {
    let fid = eventually("an upload", LIMIT, || try_submit(&master.master_url(), text).ok());
    assert_eq!(expected.files.insert(fid, Some(text.to_owned())), None, "a fid is reused");
}
