//! A cluster of 43702c69, on which the release has run without finalizing, opens without loss.
//!
//! `tests/fixtures/write_unfinalized.py` packs it with the responses of both releases.

use super::RELEASE;
use crate::compat::release_stores::{
    Expected, Unpacked, crash, identities::Identities, stored_level,
};

#[test]
#[ignore = "scenario"]
fn scenario_a_cluster_that_was_never_finalized_opens_whole_and_stays_in_place() {
    let unpacked = Unpacked::at_addresses_of(RELEASE, "level-7", "43702c69-cluster");
    let mut expected: Expected = unpacked.expected();
    let identities: Identities = unpacked.expected();
    assert_eq!(stored_level(&unpacked.path().join("127.0.132.1")), 7);

    let servers = unpacked.start(&expected.commands);
    expected.verify(&servers[0]);
    expected.write(&servers[0], "before");
    unpacked.finalize(&servers[0]);
    expected.write(&servers[0], "after");

    let servers = crash(servers);
    expected.verify(&servers[0]);
    expected.verify_writes(&servers[0], &["before", "after"]);
    expected.verify_catalog(&unpacked, &servers[0].master_address());
    identities.verify(&unpacked, &servers[0]);
}
