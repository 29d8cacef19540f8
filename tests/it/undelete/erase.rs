//! Only an erase removes deleted files from the disks.

use super::{VACUUM, files_with};
use crate::{
    harness::{Server, eventually},
    http::get,
    needles::body,
    site::{LIMIT, Site},
};

#[test]
fn an_erase_leaves_no_deleted_file_and_a_lapse() {
    let server = Server::builder().start();
    let site = Site::of(&server, &server);
    let [saved, garbage, live, dropped] = [1, 2, 3, 4].map(|seed| body(seed, 64));
    let fids = [&saved, &garbage, &live].map(|content| site.store("", "", content));
    site.store("dropped", "", &dropped);
    site.delete(&fids[0]);
    site.expect(0, VACUUM);
    site.delete(&fids[1]);
    site.expect(0, "collection delete dropped --yes");
    let holders = |content: &[u8]| files_with(server.dir(), content);
    eventually("the trash", LIMIT, || holders(&dropped)[0].contains("trash").then_some(()));

    site.expect(2, "volume vacuum --erase --volume=1");
    let printed = site.expect(1, "volume vacuum --erase");
    assert!(printed.contains("dropped_") && printed.contains("--yes"), "{printed}");
    assert_eq!([&saved, &garbage, &dropped].map(|content| holders(content).len()), [1; 3]);
    site.expect(0, "volume vacuum --erase --yes");
    assert_eq!([&saved, &garbage, &dropped].map(|content| holders(content).len()), [0; 3]);
    assert_eq!(site.read(&fids[2]), Some(live));

    assert!(site.expect(1, &format!("undelete {}", fids[0])).contains("has not kept all files"));
    assert!(site.expect(1, "undelete --since=1h").contains("--incomplete"));
    let health = format!("{}/cluster/health", site.master_url);
    eventually("the finding", LIMIT, || get(&health).text().contains("UNDELETE_GAP").then_some(()));
    // A lapse hides nothing that was deleted after it.
    site.delete(&fids[2]);
    site.expect(0, &format!("undelete {}", fids[2]));
}

#[test]
fn without_keep_deleted_a_vacuum_saves_nothing() {
    let server = Server::builder().flag("--keep-deleted=0").start();
    let site = Site::of(&server, &server);
    let content = body(1, 64);
    site.delete(&site.store("", "", &content));
    site.expect(0, VACUUM);
    assert_eq!(files_with(server.dir(), &content), [""; 0]);
    assert!(site.expect(1, "undelete --since=1h").contains("--keep-deleted"));
    assert!(site.expect(0, "undelete --since=1h --incomplete").contains("0 restored"));
}
