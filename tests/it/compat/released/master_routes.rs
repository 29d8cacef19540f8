//! The master's deprecated routes and fields return real values.

use std::{thread, time::Duration};

use serde_json::{Value, json};

use crate::{
    harness::{Server, eventually},
    http::get,
    needles::grow,
};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Asserts that a request with the cursor of `previous` is held; returns its response after `change`.
fn long_poll<T>(url: &str, previous: &Value, change: impl FnOnce() -> T) -> (Value, T) {
    let url = format!("{url}?since={}", previous["cursor"].as_str().unwrap());
    let request = thread::spawn(move || get(&url).json());
    thread::sleep(Duration::from_millis(400));
    assert!(!request.is_finished(), "not held: {}", request.join().unwrap());
    let changed = change();
    (request.join().unwrap(), changed)
}

#[test]
fn the_map_follows_volumes_and_servers() {
    let server = Server::builder().start();
    let url = format!("{}/cluster/map", server.master_url());
    let empty = get(&url).json();
    assert_eq!(empty["volumes"], json!([]));

    let (grown, ()) = long_poll(&url, &empty, || grow(&server, 1));
    let members = [&empty["servers"][0]["id"]];
    let volume =
        json!({"id": 1, "collection": "", "epoch": 1, "state": "writable", "members": members});
    assert_eq!((&grown["volumes"], &grown["is_full"]), (&json!([volume]), &json!(true)));
    assert!(grown["version"].as_u64() > empty["version"].as_u64());

    let unchanged =
        get(&format!("{url}?since={}&wait=0.1", grown["cursor"].as_str().unwrap())).json();
    assert_eq!((&unchanged["volumes"], &unchanged["is_full"]), (&json!([]), &json!(false)));
    for unknown in ["0", "99999.0badcafe.1f.3"] {
        assert_eq!(get(&format!("{url}?since={unknown}")).json()["volumes"], grown["volumes"]);
    }

    let mut second = server.volume_server().start();
    let (degraded, ()) = long_poll(&url, &get(&url).json(), || second.kill9());
    let servers = degraded["servers"].as_array().unwrap();
    let dead = servers.iter().find(|server| server["is_alive"] == false).unwrap();
    assert!(second.volume_url().ends_with(dead["url"].as_str().unwrap()));
}

#[test]
fn an_event_cursor_waits_for_the_next_event_and_a_timestamp_does_not() {
    let server = Server::builder().start();
    let url = format!("{}/cluster/events", server.master_url());
    let first = eventually("the leader and the volume server are reported", TIMEOUT, || {
        Some(get(&url).json()).filter(|list| list["events"][1]["number"] == 2)
    });
    let by_time = get(&format!("{url}?since={}", first["events"][1]["at_ms"])).json();
    assert_eq!(by_time, json!({"events": [], "cursor": first["cursor"]}));

    let (next, _second) = long_poll(&url, &first, || server.volume_server().start());
    assert_eq!(
        (&next["events"][0]["number"], &next["events"][0]["kind"]),
        (&json!(3), &json!("joined"))
    );
    let of_another_process = get(&format!("{url}?since=1.{}", u64::MAX)).json();
    assert_eq!(of_another_process["events"][0]["number"], 1);
}

#[test]
fn invalid_cursors_and_waits_are_rejected() {
    let server = Server::builder().start();
    for route in ["map", "events"] {
        for query in ["since=x", "since=1.x", "since=1.1&wait=31", "since=1.1&wait=-1"] {
            get(&format!("{}/cluster/{route}?{query}", server.master_url()))
                .error(400, "bad_request");
        }
    }
}

#[test]
fn status_fields_report_the_address_the_layouts_and_a_stopped_server() {
    let server = Server::builder().start();
    let fetch = |path: &str| get(&format!("{}{path}", server.master_url())).json();
    grow(&server, 2);
    server.volume_server().start().terminate();

    let health = fetch("/cluster/health");
    assert_eq!(health["address"], server.master_url().trim_start_matches("http://"));
    let servers = health["servers"].as_array().unwrap();
    assert_eq!(servers.iter().filter(|server| server["is_stopping"] == true).count(), 1);
    let page = fetch("/ui/status.json");
    assert_eq!(page["layouts"][0]["writable_volumes"], 2);
    assert!(page["layouts"][0]["writable_bytes"].as_u64() > Some(0));
}
