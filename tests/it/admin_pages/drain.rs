//! What the pages show during and after a drain.

use serde_json::json;

use super::operator::{LIMIT, TOKEN, address, await_preview, fetch, step, token_file, upload};
use crate::harness::{Role, Server, eventually};

#[test]
#[ignore = "scenario"]
fn scenario_a_drain_is_shown_as_a_move_and_offers_only_its_cancellation() {
    let (_file, flag) = token_file(TOKEN);
    let master =
        Server::builder().role(Role::Master).flag(flag).flag("--default-replication=000").start();
    // At this rate, its volume takes longer to move than the test runs.
    let slow = master.volume_server().flag("--repair-rate=1KB").start();
    upload(&master, "", 8 << 20);
    let quick = master.volume_server().start();
    upload(&master, &format!("dataNode={}", address(&quick)), 100);
    let _target = master.volume_server().start();

    for (server, stage) in [(address(&quick), "drained"), (address(&slow), "draining")] {
        let drain = json!({"do": "drain", "server": server});
        await_preview(&master, &drain, &server);
        assert_eq!(step(&master, "start", &drain).status, 200);
        let page = eventually(stage, LIMIT, || {
            let page = fetch(&master, &format!("/ui/servers?q={server}")).text();
            page.contains(&format!(">{stage}<")).then_some(page)
        });
        assert!(page.contains(&format!("title=\"Cancel the drain of {server}\"")), "{page}");
        assert!(!page.contains(&format!("title=\"Drain {server}\"")), "{page}");
    }

    eventually("the move's event", LIMIT, || {
        fetch(&master, "/ui/events").text().contains("move started").then_some(())
    });
    for path in ["/ui", "/ui/servers", "/ui/volumes", "/ui/events"] {
        let page = fetch(&master, path).text();
        for alarm in ["at risk", "missing copies", "out of date", "repair ", "repaired"] {
            assert!(!page.contains(alarm), "{path} says {alarm:?}: {page}");
        }
    }
}
