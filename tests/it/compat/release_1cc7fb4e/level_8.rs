//! A cluster of 53608ee2, on which the release has run without finalizing, opens without loss. It is
//! raised to level 9, with all that finalizing under the release would have brought.
//!
//! `tests/fixtures/write_unfinalized.py` packs it with the responses of both releases.

use reqwest::Method;

use super::RELEASE;
use crate::{
    compat::release_stores::{
        Expected, LIMIT, LOWEST_LEVEL, Unpacked, crash, feature_level, identities::Identities,
        stored_level,
    },
    harness::eventually,
    http::send,
    site::Site,
};

#[test]
#[ignore = "scenario"]
fn scenario_a_cluster_that_was_never_finalized_is_raised_by_one_level_and_opens_whole() {
    let unpacked = Unpacked::at_addresses_of(RELEASE, "level-8", "53608ee2-cluster");
    let mut expected: Expected = unpacked.expected();
    let identities: Identities = unpacked.expected();
    let dirs = [1, 2, 3, 4, 5].map(|host| unpacked.path().join(format!("127.0.137.{host}")));
    let stored_levels = || dirs.each_ref().map(|dir| stored_level(dir));
    assert_eq!(stored_levels(), [8; 5]);

    let servers = unpacked.start(&expected.commands);
    let master = servers[0].master_address();
    expected.verify(&servers[0]);
    expected.write(&servers[0], "before");

    let site = Site::of(&servers[0], &servers[0]);
    let fid = site.store("raised", "", b"photo");
    let url = format!("{}/{fid}", site.volume_url);
    send(Method::DELETE, &url, &[("x-forwarded-for", "192.0.2.1")], Vec::new())
        .error(403, "untrusted");
    site.delete(&fid);
    let volume = format!("--volume={}", fid.split_once(',').unwrap().0);
    unpacked.succeed(&master, &["volume", "vacuum", &volume, "--garbage-threshold=0"]);
    unpacked.succeed(&master, &["undelete", &fid]);
    expected.files.insert(fid, Some("photo".to_owned()));

    let servers = crash(servers);
    expected.verify(&servers[0]);
    assert_eq!((feature_level(&servers[0]), stored_levels()), (LOWEST_LEVEL, [LOWEST_LEVEL; 5]));

    unpacked.finalize(&servers[0]);
    expected.write(&servers[0], "after");
    eventually("every server has stored the level", LIMIT, || {
        (stored_levels() == [feature_level(&servers[0]); 5]).then_some(())
    });
    let servers = crash(servers);
    expected.verify(&servers[0]);
    expected.verify_writes(&servers[0], &["before", "after"]);
    expected.verify_catalog(&unpacked, &master);
    identities.verify(&unpacked, &servers[0]);
}
