//! Refusals begin at level 9. Until then, the status names the clients that they would hit.

use super::{Client, LIMIT, OWNER, OWNERS_PROXY, await_notice, fid_of};
use crate::{
    compat::release_stores::{Expected, Unpacked},
    harness::{Server, eventually},
};

#[test]
#[ignore = "scenario"]
fn scenario_untrusted_deletes_are_counted_until_the_upgrade_is_finalized_and_then_refused() {
    let unpacked = Unpacked::new("53608ee2", "cluster");
    let expected: Expected = unpacked.expected();
    let servers = unpacked.start(&expected.commands);
    expected.verify(&servers[0]);
    // With three servers and two replicas, most of these requests are forwarded.
    let change = |client: Client, method: &str, server: &Server| {
        let stored = OWNER.submit(&servers[0], "", "photo");
        let url = format!("{}/{}", server.volume_url(), fid_of(&stored));
        eventually("a definite response", LIMIT, || {
            Some(client.send(method, &url, "other").status).filter(|status| *status < 500)
        })
    };
    let statuses = |client| {
        let of_server = |server| ["PUT", "DELETE"].map(|method| change(client, method, server));
        Vec::from_iter(servers[..3].iter().map(of_server))
    };

    assert_eq!(statuses(OWNER), [[201, 202]; 3]);
    assert_eq!(statuses(OWNERS_PROXY), [[201, 202]; 3]);
    await_notice(&servers[0], "UPGRADE_NOT_FINALIZED", "can still delete");
    let notice =
        await_notice(&servers[0], "UNTRUSTED_CLIENTS", "from a proxy at 127.0.0.1 (6 requests):");
    assert!(notice.contains("are refused once"), "{notice}");

    let finalized = unpacked.admin(&servers[0].master_address(), &["cluster", "finalize-upgrade"]);
    assert!(finalized.status.success(), "{finalized:?}");
    assert!(String::from_utf8(finalized.stderr).unwrap().contains("a proxy at 127.0.0.1"));
    assert_eq!(statuses(OWNER), [[201, 202]; 3]);
    assert_eq!(statuses(OWNERS_PROXY), [[403; 2]; 3]);
    await_notice(
        &servers[0],
        "UNTRUSTED_CLIENTS",
        "are refused. They came from a proxy at 127.0.0.1 (12 ",
    );
}
