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
    strace::can_trace,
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
fn a_range_restores_last_versions_or_with_overwrite_what_each_fid_held_before_it() {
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
    assert_eq!(contents(), ["", "original", "vandalized", "vandalized", "new"]);
    for counts in ["2 replaced, 1 unchanged", "0 replaced, 3 unchanged"] {
        let printed = site.expect(0, &format!("{range} --overwrite"));
        assert!(printed.contains(counts), "{printed}");
        assert_eq!(contents(), ["", "original", "original", "original", "new"]);
    }
    site.expect(2, &format!("undelete {deleted} --overwrite"));
    site.expect(2, "undelete --since=1h --until=2h");
    assert!(site.expect(2, "undelete --since=1h --overwrite").contains("pass --since 20"));
    site.expect(0, "undelete --since=2020-01-01 --dry-run");
    assert!(site.expect(1, "undelete --since=2999-01-01").contains("in the future"));
}

#[test]
fn a_named_file_that_was_overwritten_returns_only_with_overwrite() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let [named, other] = [(); 2].map(|()| site.store("", "", b"original"));
    let since = now();
    for fid in [&named, &other] {
        site.try_put(fid, b"vandalized").unwrap();
    }

    let printed = site.expect(1, &format!("undelete {named}"));
    assert!(printed.contains("differs") && printed.contains("--overwrite"), "{printed}");
    for counts in ["1 replaced, 0 unchanged", "0 replaced, 1 unchanged"] {
        assert!(
            site.expect(0, &format!("undelete {named} --overwrite --since={since}"))
                .contains(counts)
        );
        assert_eq!(
            [&named, &other].map(|fid| site.read(fid).unwrap()),
            [&b"original"[..], b"vandalized"]
        );
    }
}

#[test]
fn a_file_with_a_long_ttl_returns_and_one_with_a_short_ttl_revives_no_older_version() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let in_ttl_volume = site.store("&ttl=1y", "", b"final");
    let [long, short] = ["1y", "1d"].map(|ttl| {
        let fid = site.store("", "", b"draft");
        site.try_put(&format!("{fid}?ttl={ttl}"), b"final").unwrap();
        fid
    });
    for vacuums in [false, true] {
        [&in_ttl_volume, &long, &short].into_iter().for_each(|fid| site.delete(fid));
        if vacuums {
            site.expect(0, VACUUM);
        }
        assert_eq!(site.list(&["--deleted"]).len(), 2);
        site.expect(1, &format!("undelete {short}"));
        site.expect(0, "undelete --since=1h");
        let kept = || Some(b"final".to_vec());
        assert_eq!(
            [&in_ttl_volume, &long, &short].map(|fid| site.read(fid)),
            [kept(), kept(), None]
        );
    }
}

#[test]
fn a_file_whose_type_is_that_of_a_form_returns() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let kind = "multipart/form-data; boundary=inner";
    let form = format!(
        "--outer\r\nContent-Disposition: form-data; name=file; filename=request\r\nContent-Type: {kind}\r\n\r\n\
         recorded\r\n--outer--\r\n"
    );
    let headers = [("Content-Type", "multipart/form-data; boundary=outer")];
    let stored =
        send(Method::POST, &format!("{}/submit", site.master_url), &headers, form.into()).json();
    let fid = stored["fid"].as_str().unwrap();
    site.delete(fid);
    site.expect(0, &format!("undelete {fid}"));
    let read = site.fetch(fid);
    assert_eq!(
        (read.header("content-type").as_deref(), &read.body[..]),
        (Some(kind), &b"recorded"[..])
    );
}

#[test]
fn files_are_deleted_by_a_list_and_return_by_a_list_or_by_their_collection() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let large = site.store("site", "cm=true", &site.store_chunks("parts", &body(1, 250)).0);
    let invoice = site.store("invoices", "", b"invoice");
    let list = tempfile::NamedTempFile::new().unwrap();
    let url = format!("{}/{}/a.pdf?dl=true", site.volume_url, invoice.replace(',', "/"));
    std::fs::write(&list, format!("id,fid\r\n1,\"{large}\"\r\n2,\r\n3,{url}\r\n")).unwrap();
    let by_list = format!("--fids-file={}", list.path().display());
    site.expect(0, &format!("delete {by_list}"));

    assert!(site.list(&["--deleted", "--collection=parts"]).is_empty());
    assert!(site.expect(0, "undelete --since=1h --collection=parts").contains("0 restored"));
    site.expect(1, &format!("undelete {invoice} --collection=site"));
    assert!(site.expect(0, "undelete --since=1h --collection=site").contains("1 restored"));
    assert_eq!([&large, &invoice].map(|fid| site.read(fid)), [Some(body(1, 250)), None]);
    assert!(
        site.expect(0, &format!("undelete {by_list}"))
            .contains("1 restored, 0 replaced, 1 unchanged")
    );
}

#[test]
fn an_undelete_does_not_list_the_trash_for_each_file() {
    if !can_trace() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let trace = tempfile::NamedTempFile::new().unwrap();
    let trash = dir.path().join("trash");
    let paths = [trace.path(), &trash].map(|path| path.to_str().unwrap());
    let strace = ["strace", "-Dfqq", "-o", paths[0], "-P", paths[1], "-e", "trace=getdents64"];
    let master = Server::builder().role(Role::Master).start();
    let server = master.volume_server().dir(dir.path()).run_by(&strace).start();
    let site = Site::of(&master, &server);
    (0..60).for_each(|_| site.delete(&site.store("", "", b"photo")));
    site.expect(0, VACUUM);

    // The last call of a listing returns nothing.
    let listings = || std::fs::read_to_string(&trace).unwrap().matches("= 0\n").count();
    let before = listings();
    assert!(site.expect(0, "undelete --since=1h").contains("60 restored"));
    assert!((1..30).contains(&(listings() - before)), "{}", listings() - before);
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
    assert!(site.expect(1, "undelete --since=1h").contains("a restore"));

    let since = now();
    assert!(site.list(&["--deleted", "--since", &since]).is_empty());
    site.delete(&fid);
    assert!(site.expect(0, &format!("undelete --since={since}")).contains("1 restored"));
    assert_eq!(site.read(&fid).unwrap(), b"photo");
}

#[test]
fn a_silent_server_holds_up_an_undelete_only_if_it_may_hide_a_version() {
    let master = Server::builder().role(Role::Master).start();
    let holder = master.volume_server().start();
    let site = Site::of(&master, &holder);
    let fid = site.store("", "", b"photo");
    site.delete(&fid);
    let mut silent = master.volume_server().flag("--rack=far").start();
    site.store("far&rack=far", "", b"elsewhere");
    let address = silent.volume_url().replace("http://", "");
    silent.kill9();

    let printed = site.expect(1, "undelete --since=1h");
    assert!(printed.contains(&address) && printed.contains("--incomplete"), "{printed}");
    assert_eq!(site.read(&fid), None);
    for words in [&format!("undelete {fid}"), "undelete --since=1h --incomplete"] {
        site.expect(0, words);
        assert_eq!(site.read(&fid).unwrap(), b"photo");
        site.delete(&fid);
    }
    assert!(site.expect(1, "volume vacuum --erase").contains(&address));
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
