//! The capacity that the cluster page shows.

use std::time::Duration;

use crate::{
    harness::{Server, eventually},
    http::get,
};

#[test]
fn usable_capacity_accounts_for_replicas() {
    let server = Server::builder().flag("--default-replication=001").start();
    let page = |path: &str| get(&format!("{}{path}", server.master_url()));
    assert!(page("/ui").text().contains("Too few servers take uploads for replication 001."));
    let _others = [server.volume_server().start(), server.volume_server().start()];
    eventually("half of the free space", Duration::from_secs(20), || {
        let capacity = &page("/ui/status.json").json()["capacity"];
        let usable = capacity["usable_bytes"].as_u64()?;
        (usable > 0 && usable == capacity["free_disk_bytes"].as_u64()? / 2).then_some(())
    });
}
