//! What the status says of the disks is true, and uploads use all of it.

use std::{io::Write, net::TcpStream};

use reqwest::Method;

use super::{LIMIT, MB, SmallDisks, administer, mount_point, on_small_disk};
use crate::{
    harness::{Role, Server, eventually},
    http::{get, send},
    needles::{assign, body},
};

fn health(master: &Server) -> serde_json::Value {
    get(&format!("{}/cluster/health", master.master_url())).json()
}

#[test]
#[ignore = "scenario"]
fn scenario_an_added_large_disk_stores_what_the_status_promised() {
    let Some(mut cluster) = SmallDisks::start(&[50, 50], "4MB", "8MB") else { return };
    let url = format!("{}/submit", cluster.master.master_url());
    let submit = |number| {
        let answer =
            send(Method::POST, &url, &[("content-type", "image/jpeg")], body(number, MB / 4));
        assert_eq!(answer.status, 201, "upload {number}: {}", answer.text());
    };
    (0..20).for_each(submit);
    cluster.add_server(400).await_ready();
    let promised = eventually("the added space", LIMIT, || {
        health(&cluster.master)["space"]["left_bytes"].as_u64().filter(|bytes| *bytes > 60 << 20)
    });
    // Both small disks together limit it. Each of the large one's volumes has its other replica there.
    assert!(promised < 80 << 20, "{promised}");
    (0..promised * 95 / 100 / (MB as u64 / 4)).for_each(submit);
}

#[test]
fn free_volume_slots_are_whole_volumes() {
    let Some(cluster) = SmallDisks::start(&[100], "10MB", "15MB") else { return };
    let status = get(&format!("{}/dir/status", cluster.master.master_url())).json();
    assert_eq!(status["Topology"]["Free"], 8);
}

#[test]
fn a_disk_that_servers_with_their_own_addresses_share_counts_once() {
    let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
    let _servers =
        [2, 3, 4].map(|n| master.volume_server().flag(format!("--ip=127.0.0.{n}")).start());
    assign(&master);
    let status = administer(&master, &["status"]);
    assert!(status.contains("0 of 1 disk or 1 of 3 machines"), "{status}");
    assert!(status.contains("3 volume servers share disk space"), "{status}");
}

#[test]
fn each_disk_of_a_volume_server_is_counted() {
    let Some(mount_point) = mount_point() else { return };
    let master = Server::builder().role(Role::Master).start();
    let other_disk = tempfile::tempdir().unwrap();
    let server = master.volume_server().flag(format!("--dir={}", other_disk.path().display()));
    let _server = on_small_disk(server, &mount_point, 100).start();
    assert_eq!(health(&master)["tolerance"]["of"]["disks"], 2);
}

#[test]
fn a_volume_that_uploads_in_progress_will_fill_gets_no_more() {
    let server = Server::builder().flag("--volume-size-limit=4MB").start();
    let first = assign(&server);
    let mut slow = TcpStream::connect(server.volume_url().replace("http://", "")).unwrap();
    let head = format!(
        "PUT /{} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n",
        first.fid,
        5 * MB
    );
    slow.write_all(&[head.into_bytes(), body(1, MB)].concat()).unwrap();
    let volume = |fid: &str| fid.split(',').next().unwrap().to_owned();
    eventually("another volume", LIMIT, || {
        (0..10).all(|_| volume(&assign(&server).fid) != volume(&first.fid)).then_some(())
    });
}

#[test]
fn an_upload_without_a_length_counts_as_it_arrives_and_keeps_out_assigned_fids() {
    let server = Server::builder().flag("--volume-size-limit=2MB").flag("--min-free-space=4MB");
    let server = server.start();
    let fid = assign(&server).fid;
    let mut slow = TcpStream::connect(server.volume_url().replace("http://", "")).unwrap();
    let head = format!(
        "PUT /{fid} HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n{:x}\r\n",
        6 * MB
    );
    slow.write_all(&[head.into_bytes(), body(1, 5 * MB)].concat()).unwrap();
    let mut others = (1..).map(|number| format!("{}/{fid}_{number}", server.volume_url()));
    let refused = eventually("a refusal", LIMIT, || {
        Some(send(Method::PUT, &others.next()?, &[], body(2, 10))).filter(|it| it.status != 201)
    });
    assert!(refused.text().contains("volume_full"), "{}", refused.text());
}
