//! Disks that fail every request, or that an error has made read-only, while their volumes are idle.

use std::time::Duration;

use dulse_volume::disk::simulated::Health;

use super::{cluster::Cluster, commands::backup_words, server::Ending, volume::Volume};
use crate::harness::eventually;

/// The time within which the status must name a failed disk.
const NOTICE_LIMIT: Duration = Duration::from_secs(60);

/// Waits until the status names the directory of `server`.
fn await_failure(cluster: &Cluster, server: usize) {
    let dir = cluster.servers[server].dir().to_str().unwrap();
    let names_it = |finding: &String| finding.contains("DIRECTORY_FAILED") && finding.contains(dir);
    eventually("the status names the disk", NOTICE_LIMIT, || {
        cluster.findings().iter().any(names_it).then_some(())
    });
}

/// Reads every file from the server to which the master sends a client.
fn assert_readable(cluster: &Cluster, volume: &Volume) {
    let url = volume.expect(cluster, "the volume has a location", || {
        let found = cluster.ask_master(&format!("/dir/lookup?volumeId={}", volume.id));
        let address = found["locations"][0]["url"].as_str().ok_or_else(|| found.to_string())?;
        Ok(format!("http://{address}"))
    });
    assert_eq!(volume.read_all(cluster, &url), [].into(), "{}", volume.label);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_idle_dead_disk_is_named_and_its_partner_may_not_stop_before_it_is_replaced() {
    let mut cluster = Cluster::start(2, 0);
    let volume = Volume::create(&cluster, 1, 2, "two replicas".to_owned());
    cluster.servers[0].disk.set_health(Health::Dead);
    await_failure(&cluster, 0);
    let words = format!("cluster prepare-stop {} --timeout 1s", cluster.address(1));
    let mut stop = cluster.spawn(&words);
    let is_allowed = eventually("`prepare-stop` ends", NOTICE_LIMIT, || stop.progress().is_success);
    let text = stop.progress().text();
    assert!(!is_allowed && text.contains("volume 1"), "{text}");

    let spare = cluster.add_server();
    volume.expect(&cluster, "the replica is replaced", || {
        let members = volume.members(&cluster);
        if members == [1, spare] { Ok(()) } else { Err(format!("{members:?}")) }
    });
    volume.await_members(&cluster).unwrap();
    assert_readable(&cluster, &volume);
    volume.expect(&cluster, "nothing is reported as unavailable", || {
        let health = cluster.ask_master("/cluster/health");
        if health["verdict"] == "at_risk" { Ok(()) } else { Err(health.to_string()) }
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_files_are_served_and_backed_up_when_all_disks_turn_read_only() {
    let mut cluster = Cluster::start(3, 0);
    let volumes = [(1, 1), (2, 2), (3, 2)]
        .map(|(id, replicas)| Volume::create(&cluster, id, replicas, format!("volume {id}")));
    volumes[2].complete(&cluster, &volumes[2].encode_words()).unwrap();
    volumes[2].await_members(&cluster).unwrap();
    for server in &cluster.servers {
        server.disk.set_health(Health::ReadOnly);
    }
    (0..3).for_each(|server| await_failure(&cluster, server));
    for volume in &volumes {
        assert_readable(&cluster, volume);
    }
    let backup = tempfile::tempdir().unwrap();
    volumes[0].complete(&cluster, &backup_words(backup.path())).unwrap();
    volumes[0].verify_backup(&cluster, backup.path());

    for server in 0..3 {
        cluster.servers[server].disk.set_health(Health::Working);
        cluster.restart(server, Ending::Stop);
    }
    for volume in &volumes {
        volume.await_members(&cluster).unwrap();
        assert_readable(&cluster, volume);
    }
}
