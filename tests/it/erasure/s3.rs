//! S3 objects in coded volumes.

use reqwest::Method;

use super::cluster::LIMIT;
use crate::{
    harness::{Server, dulse, eventually, run},
    http::get,
    needles::text,
    s3_client::{Caller, s3},
    s3_garbage::await_deleted,
};

#[test]
#[ignore = "scenario"]
fn scenario_objects_in_coded_volumes_are_read_checked_and_collected_without_one_server() {
    // Garbage collection pauses while a gateway's ticks take over half of the grace period.
    let flags = ["--default-replication=001", "--repair-delay=1s", "--s3-gc-grace=6s"];
    let server =
        flags.into_iter().fold(Server::builder(), |server, flag| server.flag(flag)).start();
    let mut others: Vec<Server> = (0..3).map(|_| server.volume_server().start()).collect();
    let caller = Caller::of(&server);
    let large = text(1, 2 << 20);
    caller.put("/bucket", Vec::new());
    caller.put("/bucket/large", large.clone());
    caller.put("/bucket/small", b"small".to_vec());
    caller.put("/bucket/deleted", b"deleted".to_vec());
    let status = get(&format!("{}/ui/status.json", server.master_url())).json();
    let volumes =
        status["volumes"].as_array().unwrap().iter().map(|volume| volume["id"].to_string());
    let encoded =
        run(dulse().args(["volume", "encode", "--master", &server.master_address()]).args(volumes));
    assert!(encoded.status.success(), "{encoded:?}");

    others[0].kill9();
    let read = |target: &str, headers: &[(&str, &str)]| {
        let answer = || Some(caller.send(Method::GET, target, headers, Vec::new()));
        eventually("an object is read", LIMIT, || answer().filter(|answer| answer.status < 500))
            .body
    };
    assert!(read("/bucket/large", &[]) == large);
    assert_eq!(
        read("/bucket/large", &[("range", "bytes=1500000-1500009")]),
        large[1_500_000..1_500_010]
    );
    assert_eq!(read("/bucket/small", &[]), b"small");
    assert_eq!(caller.send(Method::DELETE, "/bucket/deleted", &[], Vec::new()).status, 204);
    await_deleted(&server, 1);
    caller.put("/bucket/new", b"goes to a replicated volume".to_vec());

    others[0].restart();
    eventually("the check finds nothing", LIMIT, || s3(&server, &["check"]).0.then_some(()));
}
