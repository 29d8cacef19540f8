//! Pages and commands show versions, disk usage, collections, volumes, gateways and events.

use dulse_shared::{net::pages::Frame, size::ByteSize, wire::EventList};
use reqwest::Method;

use super::operator::{LIMIT, address, command, fetch, upload};
use crate::{
    copies::cluster,
    harness::{Server, eventually},
    http::send,
    masters::Addresses,
    s3_client::Caller,
};

fn await_event(master: &Server, words: &str) {
    eventually(words, LIMIT, || fetch(master, "/ui/events").text().contains(words).then_some(()));
    assert!(command(master, "cluster events").contains(words));
    // Released clients know only the original kinds.
    serde_json::from_slice::<EventList>(&fetch(master, "/cluster/events").body).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_every_master_lists_all_versions_and_records_a_dead_master() {
    let addresses = Addresses::choose();
    let version = env!("BUILD_VERSION");
    let mut servers = [0, 1, 2].map(|n| addresses.both(n, &[]));
    for server in &mut servers {
        server.await_ready();
    }
    let build = if cfg!(unoptimized) { " unoptimized" } else { "" };
    assert_eq!(command(&servers[0], "--version"), format!("dulse {version}{build}\n"));
    for server in &servers {
        eventually("the versions of nine roles", LIMIT, || {
            let on_page =
                fetch(server, "/ui/servers").text().matches(&format!(">{version}<")).count();
            (on_page == 9 && command(server, "status --verbose").matches(version).count() == 9)
                .then_some(())
        });
    }
    let dead = servers[2].master_address();
    servers[2].kill9();
    for server in &servers[..2] {
        await_event(server, &format!("master {dead} is unreachable"));
    }
}

#[test]
fn garbage_and_the_trash_of_a_deleted_collection_are_shown() {
    let server = Server::builder().start();
    upload(&server, "collection=old", 300_000);
    upload(&server, "collection=%3Cb%3Ekept", 200_000);
    send(Method::DELETE, &upload(&server, "", 100_000).0.url, &[], Vec::new());
    assert!(command(&server, "collection list").starts_with("3 collections, 0 B in the trash"));
    command(&server, "collection delete old --yes");
    eventually("pages, commands and metrics to agree", LIMIT, || {
        let total = &fetch(&server, "/cluster/health").json()["disk_usage"]["total"];
        let bytes =
            ["live_bytes", "garbage_bytes", "trash_bytes"].map(|it| total[it].as_u64().unwrap());
        let [live, garbage, trash] = bytes.map(ByteSize);
        let metrics = fetch(&server, "/metrics").text();
        let metric = metrics.lines().find(|line| line.starts_with("dulse_trash_bytes"))?;
        (bytes.map(|bytes| bytes / 100_000) == [2, 1, 3]
            && metric.ends_with(&format!(" {}", trash.0))
            && command(&server, "status --verbose")
                .contains(&format!("{live} live, {garbage} garbage, {trash} trash"))
            && command(&server, "collection list").starts_with(&format!("2 collections, {trash}"))
            && fetch(&server, "/ui")
                .text()
                .contains(&format!("Trash <b>{}</b>", Frame::default().bytes(&trash.0))))
        .then_some(())
    });
    let page = fetch(&server, "/ui/collections").text();
    assert!(page.contains("kept</a>") && !page.contains("<b>kept"), "{page}");
}

#[test]
fn a_full_volume_has_an_event_and_a_page() {
    let server = Server::builder().flag("--volume-size-limit=1MB").start();
    let (_, volume) = upload(&server, "", 1_100_000);
    await_event(&server, &format!("reached the size limit: volume {volume}"));
    for text in [
        fetch(&server, "/ui/volumes").text(),
        fetch(&server, &format!("/ui/volumes/{volume}")).text(),
        command(&server, &format!("volume show {volume}")),
    ] {
        assert!(
            text.contains("takes no new needles") && text.contains(&address(&server)),
            "{text}"
        );
        assert!(!text.contains("request a new fid"), "{text}");
    }
    let mistyped = fetch(&server, "/ui/volumes/x");
    assert!(mistyped.status == 400 && mistyped.text().starts_with("<!doctype html>"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_repair_has_events() {
    let (master, mut servers) = cluster(2);
    upload(&master, "", 1_000);
    servers[0].kill9();
    await_event(&master, "replica missing");
    let _replacement = master.volume_server().start();
    await_event(&master, "repair finished");
}

#[test]
#[ignore = "scenario"]
fn scenario_s3_requests_and_errors_are_counted_and_graphed() {
    let server = Server::builder().start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    assert_eq!(crate::http::get(&format!("{}/bucket/private", server.s3_url())).status, 403);
    eventually("the gateway's counts", LIMIT, || {
        let gateway = &fetch(&server, "/cluster/health").json()["gateways"][0];
        (gateway["requests"] == 2 && gateway["client_errors"] == 1).then_some(())
    });
    eventually("writes in the graph", LIMIT, || {
        caller.put("/bucket/key", vec![1]);
        let history = fetch(&server, "/ui/s3-history.json").json();
        history["writes"].as_array()?.iter().any(|rate| rate.as_f64() > Some(0.0)).then_some(())
    });
}

#[test]
fn the_bar_of_a_disk_without_space_is_red() {
    let server = Server::builder().flag("--min-free-space=1000TB").start();
    assert!(fetch(&server, "/ui").text().contains(r#"<progress class="bad""#));
}
