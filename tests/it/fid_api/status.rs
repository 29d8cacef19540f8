//! What a volume server's status says about volumes in trouble.

use std::{fs, process::Command, time::Duration};

use crate::{
    harness::{Server, eventually, run},
    http::get,
    needles::grow,
};

#[test]
fn the_status_lists_unserved_and_contradicted_volumes() {
    let mut server = Server::builder().start();
    let master = server.dir().join("master");
    let stale = server.dir().with_file_name("stale");
    assert!(server.terminate().success());
    assert!(run(Command::new("cp").arg("-r").args([&master, &stale])).status.success());
    server.restart();
    grow(&server, 1);
    assert!(server.terminate().success());
    fs::remove_dir_all(&master).unwrap();
    fs::rename(stale, master).unwrap();
    fs::write(server.dir().join("pics_99.idx"), "").unwrap();
    server.restart();

    let page = |path: &str| get(&format!("{}{path}", server.volume_url())).json();
    let status = eventually("a contradiction", Duration::from_secs(20), || {
        Some(page("/status")).filter(|status| status["Contradictions"][0]["Reason"].is_string())
    });
    assert_eq!(status["Unserved"][0]["Id"], 99);
    assert_eq!(status["Unserved"][0]["Collection"], "pics");
    assert!(status["Jobs"].is_array() && status["Foreign"].is_array(), "{status}");
    let overview = page("/ui/status.json");
    assert_eq!(overview["contradictions"][0]["volume"], status["Contradictions"][0]["Id"]);
}
