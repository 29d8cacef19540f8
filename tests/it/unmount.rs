//! Nothing is written into the mount point of a disk that has gone.

use std::fs;

use dulse_shared::{
    net::routes,
    wire::{Lineage, LineageOffer},
};
use reqwest::Method;
use serde_json::{Value, from_value};

use crate::{
    harness::{Role, Server},
    http::{attempt, send},
};

/// The masters would take the disk's return for a rollback, and pause garbage collection.
#[test]
fn a_server_does_not_acknowledge_what_it_would_write_into_an_empty_mount_point() {
    let master = Server::builder().role(Role::Master).start();
    let volume = master.volume_server().start();
    drop(master);
    let identity = fs::read(volume.dir().join("dulse.json")).unwrap();
    let identity: Value = serde_json::from_slice(&identity).unwrap();
    let offer = |lineage: &Lineage| {
        let cluster = from_value(identity["cluster"].clone()).unwrap();
        let server = from_value(identity["server"].clone()).unwrap();
        let offer = LineageOffer::new(cluster, server, lineage.clone(), Lineage::default());
        let url = format!("http://{}{}", volume.volume_cluster_address(), routes::LINEAGE);
        let headers = [("content-type", "application/json"), crate::http::PEER];
        send(Method::POST, &url, &headers, serde_json::to_vec(&offer).unwrap()).json()
    };
    let first = Lineage::default().advanced(1);
    assert_eq!(offer(&first), "stored");

    fs::rename(volume.dir(), volume.dir().with_extension("unmounted")).unwrap();
    fs::create_dir(volume.dir()).unwrap();
    assert_eq!(offer(&first.advanced(2)), "unwritable");
    assert_eq!(fs::read_dir(volume.dir()).unwrap().count(), 0);
}

#[test]
fn a_master_whose_disk_has_gone_acknowledges_nothing_and_stops() {
    for is_idle in [true, false] {
        let mut master = Server::builder().role(Role::Master).start();
        let _volume = master.volume_server().start();
        let dir = master.dir().to_owned();
        let away = master.dir().with_extension("unmounted");
        fs::rename(&dir, &away).unwrap();
        fs::create_dir(&dir).unwrap();
        if !is_idle {
            let url = format!("{}/vol/grow?count=1", master.master_url());
            let grown = attempt(Method::GET, &url, &[], Vec::new());
            assert!(!grown.is_ok_and(|answer| answer.status == 200));
        }
        assert!(!master.wait_for_exit().success());
        assert!(master.stderr().contains("mount the disk"), "{}", master.stderr());
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
    }
}
