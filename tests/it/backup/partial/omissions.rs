//! The last lines of a restore name what it has left out, with a command that gets it.

use std::thread;

use super::restore;
use crate::{
    backup::commands::{administer, back_up, succeeds},
    needles::body,
    s3_client::elements,
    s3_protocol::store::Store,
};

/// Runs the `dulse restore … --to NEW-BUCKET` that `advice` quotes, into the bucket `copy`.
#[track_caller]
fn follow(store: &Store, advice: &str) {
    let command = advice.split('`').find(|it| it.contains("--to NEW-BUCKET")).unwrap();
    administer(&store.server, &command["dulse ".len()..].replace("NEW-BUCKET", "copy"));
}

#[test]
fn older_generations_are_listed_even_if_something_was_restored() {
    let store = Store::start();
    let dir = tempfile::tempdir().unwrap();
    let keys = ["docs/first", "docs/second"];
    keys.iter().for_each(|key| drop(store.ok(&format!("PUT /bucket/{key}"), &[], "text")));
    for key in keys {
        succeeds(&store.server, "backup create --keep-last=2", dir.path());
        store.ok(&format!("DELETE /bucket/{key}"), &[], "");
    }
    let phrases = ["1 restored", "deleted or changed before generation 2", "  generation 1 from"];
    restore(&store.server, dir.path(), "s3://bucket/docs/", 0, &phrases);
    restore(&store.server, dir.path(), "s3://bucket --overwrite", 0, &["without --overwrite"]);
}

#[test]
fn purged_versions_are_counted() {
    let store = Store::start();
    store.enable_versioning();
    let put = |text| store.ok("PUT /bucket/key", &[], text).header("x-amz-version-id").unwrap();
    let versions = ["1", "2", "3", "4"].map(put);
    let dir = back_up(&store.server);
    for id in &versions[..2] {
        store.ok(&format!("DELETE /bucket/key?versionId={id}"), &[], "");
    }
    let text = restore(&store.server, dir.path(), "s3://bucket", 0, &["left out 2 noncurrent"]);
    assert!(!text.contains("nothing was missing"), "{text}");
    follow(&store, &text);
    assert_eq!(store.text(&format!("/copy/key?versionId={}", versions[0])), "1");
}

#[test]
fn a_key_that_is_deleted_in_every_generation_can_be_copied_with_its_versions() {
    let store = Store::start();
    store.enable_versioning();
    store.ok("PUT /bucket/key", &[], "text");
    store.ok("DELETE /bucket/key", &[], "");
    let dir = back_up(&store.server);
    store.ok("PUT /existing", &[], "");
    for words in ["s3://bucket/key --to copy", "s3://bucket/key --to existing --at 1"] {
        restore(&store.server, dir.path(), words, 1, &["delete marker"]);
    }
    follow(&store, &restore(&store.server, dir.path(), "s3://bucket/key", 1, &["delete marker"]));
    let ids = elements(&store.text("/copy?versions"), "VersionId");
    assert_eq!(store.text(&format!("/copy/key?versionId={}", ids[1])), "text");
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "scenario"]
fn scenario_one_missing_object_of_a_thousand_costs_under_a_hundredth_of_their_bytes() {
    const OBJECTS: usize = 1_000;
    const OBJECT_BYTES: usize = 256 << 10;
    const WRITERS: usize = 4;
    let store = Store::start();
    let data = body(1, OBJECT_BYTES);
    thread::scope(|scope| {
        for first in 0..WRITERS {
            let numbers = (first..OBJECTS).step_by(WRITERS);
            let put = |number| drop(store.caller.put(&format!("/bucket/{number}"), data.clone()));
            scope.spawn(move || numbers.for_each(put));
        }
    });
    let dir = back_up(&store.server);
    store.ok("DELETE /bucket/500", &[], "");
    // All that the server has sent, or has written to its disk.
    let transferred = || -> usize {
        let io = std::fs::read_to_string(format!("/proc/{}/io", store.server.pid())).unwrap();
        io.lines().find_map(|line| line.strip_prefix("wchar: ")).unwrap().parse().unwrap()
    };
    let before = transferred();
    restore(&store.server, dir.path(), "s3://bucket", 0, &["1 restored", " 999 unchanged"]);
    let bytes = transferred() - before;
    println!("{bytes} of {} bytes", OBJECTS * OBJECT_BYTES);
    assert!((OBJECT_BYTES..OBJECTS * OBJECT_BYTES / 100).contains(&bytes), "{bytes}");
}
