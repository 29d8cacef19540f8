//! What an undelete brings back, and what it leaves.

use reqwest::Method;

use super::{VACUUM, now};
use crate::{
    backup::commands::{back_up, succeeds},
    capacity::{mount_point, on_small_disk},
    harness::{Role, Server},
    http::send,
    needles::{body, text},
    site::Site,
};

#[test]
fn a_deleted_file_returns_with_its_headers_before_and_after_a_vacuum() {
    let mut server = Server::builder().start();
    let site = Site::of(&server, &server);
    let submit = |query: &str, name: &str, content: &[u8]| {
        let disposition = format!("inline; filename=\"{name}\"");
        let headers = [
            ("Content-Type", "text/x-odd"),
            ("Content-Disposition", &disposition),
            ("Seaweed-Owner", "7"),
        ];
        let url = format!("{}/submit?ts=1700000000&{query}", site.master_url);
        send(Method::POST, &url, &headers, content.to_vec()).json()["fid"]
            .as_str()
            .unwrap()
            .to_owned()
    };
    let fids = [
        submit("", "empty", b""),
        submit("collection=notes", "compressed.txt", &text(1, 300_000)),
        submit("", "large", &body(2, 3 << 20)),
        site.store("", "cm=true", &site.store_chunks("parts", &body(3, 450)).0),
    ];
    let expiring = submit("ttl=1d", "expiring", b"soon gone");
    let seen = |fid: &String| {
        let answer = site.fetch(fid);
        let headers =
            ["content-type", "content-disposition", "etag", "last-modified", "seaweed-owner"];
        (answer.status, headers.map(|name| answer.header(name)), answer.body)
    };
    let before = fids.each_ref().map(seen);
    let undelete = format!("undelete {}", fids.join(" "));

    for vacuums in [false, true] {
        fids.iter().chain([&expiring]).for_each(|fid| site.delete(fid));
        if vacuums {
            assert!(site.expect(0, VACUUM).contains("the trash keeps"));
            server.kill9();
            server.restart();
        }
        let listed = site.list(&["--deleted", "--since=1h"]);
        assert!(listed.len() == 4 && fids.iter().all(|fid| listed.contains_key(fid)), "{listed:?}");
        assert_eq!(
            (&listed[&fids[1]]["size"], &listed[&fids[3]]["size"]),
            (&300_000.into(), &450.into())
        );
        assert!(site.expect(0, &format!("{undelete} --dry-run")).contains("4 restored"));
        assert_eq!(site.read(&fids[0]), None);
        assert!(site.expect(0, &undelete).contains("4 restored"));
        assert!(fids.each_ref().map(seen) == before);
        assert!(site.expect(0, &undelete).contains("0 restored, 0 replaced, 4 unchanged"));
        assert!(site.list(&["--deleted"]).is_empty());
    }
    assert!(site.expect(1, &format!("undelete {expiring}")).contains("no deleted version"));
}

#[test]
fn a_range_restores_what_each_fid_held_before_it_and_leaves_later_changes() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let [earlier, deleted, overwritten, twice, changed_later] =
        [(); 5].map(|()| site.store("", "", b"original"));
    site.delete(&earlier);
    let since = now();
    site.delete(&deleted);
    site.try_put(&overwritten, b"vandalized").unwrap();
    site.try_put(&twice, b"vandalized").unwrap();
    site.expect(0, VACUUM);
    site.delete(&twice);
    site.delete(&changed_later);
    let range = format!("undelete --since={since} --until={}", now());
    site.try_put(&changed_later, b"new").unwrap();
    let contents = || {
        let fids = [&earlier, &deleted, &overwritten, &twice, &changed_later];
        fids.map(|fid| String::from_utf8(site.read(fid).unwrap_or_default()).unwrap())
    };

    let printed = site.expect(0, &range);
    assert!(
        printed.contains("2 restored, 0 replaced, 0 unchanged, 1 different, 1 changed later"),
        "{printed}"
    );
    assert_eq!(contents(), ["", "original", "vandalized", "original", "new"]);
    for counts in ["1 replaced, 2 unchanged", "0 replaced, 3 unchanged"] {
        let printed = site.expect(0, &format!("{range} --overwrite"));
        assert!(printed.contains(counts), "{printed}");
        assert_eq!(contents(), ["", "original", "original", "original", "new"]);
    }
    site.expect(2, &format!("undelete {deleted} --overwrite"));
    site.expect(2, "undelete --since=1h --until=2h");
    assert!(site.expect(2, "undelete --since=1h --overwrite").contains("pass --since 20"));
    site.expect(0, "undelete --since=3d --dry-run");
    assert!(site.expect(1, "undelete --since=4d").contains("--keep-deleted"));
}

#[test]
fn a_file_returns_only_with_all_its_chunks_whenever_they_were_deleted() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let store = |collection, seed| {
        let (manifest, chunks) = site.store_chunks(collection, &body(seed, 300));
        (site.store("", "cm=true", &manifest), chunks)
    };
    let (whole, chunks) = store("kept", 1);
    let (interrupted, its_chunks) = store("kept", 2);
    let (broken, _) = store("dropped", 3);
    site.delete(&chunks[1]);
    let since = now();
    site.delete(&whole);
    site.delete(&broken);
    site.delete(&its_chunks[0]);
    site.expect(0, "collection delete dropped --yes");

    let printed = site.expect(1, &format!("undelete --since={since}"));
    assert!(printed.contains(&format!("failed {broken}: its chunk")), "{printed}");
    assert_eq!(site.read(&whole), Some(body(1, 300)));
    assert_eq!(site.read(&interrupted), Some(body(2, 300)));
    assert_eq!(site.read(&broken), None);
}

#[test]
fn a_file_that_a_backup_brought_back_is_live_and_can_be_undeleted_again() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let fid = site.store("", "", b"photo");
    let (volume, _) = fid.split_once(',').unwrap();
    let backup = back_up(&server);
    site.delete(&fid);
    site.expect(0, VACUUM);
    site.expect(0, &format!("volume delete {volume} --yes"));
    succeeds(&server, &format!("volume restore {volume} --from"), backup.path());
    assert!(site.list(&["--deleted"]).is_empty());

    let since = now();
    site.delete(&fid);
    assert!(site.expect(0, &format!("undelete --since={since}")).contains("1 restored"));
    assert_eq!(site.read(&fid).unwrap(), b"photo");
}

#[test]
fn a_silent_server_may_hide_the_right_version() {
    let master = Server::builder().role(Role::Master).start();
    let holder = master.volume_server().start();
    let site = Site::of(&master, &holder);
    let fid = site.store("", "", b"photo");
    site.delete(&fid);
    let mut silent = master.volume_server().start();
    let address = silent.volume_url().replace("http://", "");
    silent.kill9();

    let printed = site.expect(1, &format!("undelete {fid}"));
    assert!(printed.contains(&address) && printed.contains("--incomplete"), "{printed}");
    assert_eq!(site.read(&fid), None);
    site.expect(0, &format!("undelete {fid} --incomplete"));
    assert_eq!(site.read(&fid).unwrap(), b"photo");
    assert!(site.expect(1, "volume vacuum --erase").contains(&address));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_drain_leaves_a_gap_for_the_saved_files_that_stay_behind() {
    let master = Server::builder().role(Role::Master).start();
    let mut leaving = master.volume_server().start();
    let site = Site::of(&master, &leaving);
    let fid = site.store("", "", b"photo");
    site.delete(&fid);
    site.expect(0, VACUUM);
    let _staying = master.volume_server().start();

    let address = leaving.volume_address();
    let printed = site.expect(0, &format!("cluster drain {address}"));
    assert!(printed.contains("can be undeleted only while it runs"), "{printed}");
    leaving.kill9();
    site.expect(0, &format!("cluster forget {address}"));
    assert!(site.expect(1, "undelete --since=1h").contains("has not kept all files"));
}

#[test]
#[ignore = "scenario"]
fn scenario_an_undelete_uses_the_space_of_the_saved_files_that_it_has_emptied() {
    let Some(mount_point) = mount_point() else { return };
    let master = Server::builder().role(Role::Master).start();
    let disk = on_small_disk(master.volume_server().flag("--min-free-space=4MB"), &mount_point, 64)
        .start();
    let site = Site::of(&master, &disk);
    let mut files = Vec::new();
    // The saved files take over half of the disk.
    for round in 0..6 {
        let stored = (0..6).map(|number| body(round * 10 + number, 1 << 20));
        let stored: Vec<_> =
            stored.map(|content| (site.store("", "", &content), content)).collect();
        stored.iter().for_each(|(fid, _)| site.delete(fid));
        site.expect(0, VACUUM);
        files.extend(stored);
    }

    assert!(site.expect(0, "undelete --since=1h").contains("36 restored"));
    for (fid, content) in &files {
        assert!(site.read(fid).as_ref() == Some(content), "{fid}");
    }
}

#[test]
fn an_undelete_that_would_fill_the_disk_before_its_last_file_restores_nothing() {
    let Some(mount_point) = mount_point() else { return };
    let master = Server::builder().role(Role::Master).start();
    // No automatic vacuum frees space before the disk is nearly full.
    let disk = master.volume_server().flag("--min-free-space=4MB").flag("--garbage-threshold=1");
    let disk = on_small_disk(disk, &mount_point, 64).start();
    let site = Site::of(&master, &disk);
    let fids = Vec::from_iter((0..40).map(|seed| site.store("", "", &body(seed, 1 << 20))));
    // The disk has space for 16 of these.
    let deleted = Vec::from_iter(fids.iter().skip(1).step_by(2).chain(fids.iter().step_by(4)));
    deleted.iter().for_each(|fid| site.delete(fid));

    for flags in ["", " --dry-run"] {
        let printed = site.expect(1, &format!("undelete --since=1h{flags}"));
        assert!(printed.contains("too little space for all these files"), "{printed}");
    }
    assert!(deleted.iter().all(|fid| site.read(fid).is_none()));
    // Whether all return depends on the vacuum that the filled disk starts.
    site.command(&["undelete", "--since=1h", "--incomplete"]);
    assert!(deleted.iter().any(|fid| site.read(fid).is_some()));
}
