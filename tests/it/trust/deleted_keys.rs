//! A stranger can neither store a file under a deleted one's key, nor take the key of an upload.

use std::fs;

use dulse_shared::id::{Cookie, Fid, NeedleKey};
use dulse_volume::engine::log::sidecar::{Found, Sidecar};

use super::{Files, LIMIT, OWNER, OWNERS_PROXY, fid_of};
use crate::{
    harness::{Server, eventually},
    http::get,
    site::Site,
};

const VACUUM: &str = "volume vacuum --garbage-threshold=0";

/// The status of a stranger's upload, once the volume takes writes.
fn strangers_upload(server: &Server, fid: Fid) -> u16 {
    eventually("a definite response", LIMIT, || {
        let response = OWNERS_PROXY.send("PUT", &format!("{}/{fid}", server.volume_url()), "spam");
        Some(response.status).filter(|status| matches!(status, 201 | 403))
    })
}

#[test]
fn a_deleted_fid_stays_closed_after_a_vacuum_and_can_be_undeleted() {
    let mut server = Server::builder().start();
    let site = Site::of(&server, &server);
    let urls = ["", "collection=s3"].map(|query| OWNER.submit(&server, query, "photo"));
    let fids = urls.each_ref().map(|url| fid_of(url).parse::<Fid>().unwrap());
    let delete_all = || fids.iter().for_each(|fid| site.delete(&fid.to_string()));
    let assert_closed = |server: &Server| {
        for fid in fids {
            let made_up = Fid { cookie: Cookie(!fid.cookie.0), ..fid };
            assert_eq!([fid, made_up].map(|fid| strangers_upload(server, fid)), [403; 2], "{fid}");
        }
    };
    delete_all();
    site.expect(0, VACUUM);
    assert_closed(&server);
    site.expect(0, &format!("undelete {}", fids[0]));
    assert_eq!(get(&urls[0]).text(), "photo");

    delete_all();
    site.expect(0, "volume vacuum --erase --yes");
    let volumes = get(&format!("{}/status", server.volume_url())).json()["Volumes"].take();
    assert!(volumes.as_array().unwrap().iter().all(|it| it["DeletedByteCount"] == 0), "{volumes}");
    server.kill9();
    server.restart();
    assert_closed(&server);
}

#[test]
fn a_used_upload_link_stays_used_after_a_delete_and_a_vacuum() {
    let files = Files::new();
    let server = Server::builder().flag(files.flag("jwt-signing-key-file", "write")).start();
    let site = Site::of(&server, &server);
    let assigned = get(&format!("{}/dir/assign?expires=1h", server.master_url())).json();
    let link = assigned["uploadUrl"].as_str().unwrap();
    assert_eq!(OWNERS_PROXY.send("PUT", link, "photo").status, 201);
    site.expect(0, &format!("delete {}", assigned["fid"].as_str().unwrap()));
    site.expect(0, VACUUM);
    OWNERS_PROXY.send("PUT", link, "spam").error(409, "conflict");
}

#[test]
fn a_stranger_who_takes_the_next_keys_neither_fails_a_submit_nor_adds_a_volume() {
    let server = Server::builder().start();
    let volumes = || {
        let status = get(&format!("{}/status", server.volume_url())).json();
        let ids = status["Volumes"].as_array().unwrap().iter().map(|it| it["Id"].to_string());
        Vec::from_iter(ids.map(|id| id.parse().unwrap()))
    };
    let mut last: Fid = fid_of(&OWNER.submit(&server, "", "photo")).parse().unwrap();
    let before = volumes();
    for _ in 0..20 {
        let key = NeedleKey::new(last.key.as_u64() + 1).unwrap();
        for &volume in &before {
            assert_eq!(strangers_upload(&server, Fid { volume, key, cookie: Cookie(7) }), 201);
        }
        let url = OWNERS_PROXY.submit(&server, "", "photo");
        assert_eq!(get(&url).text(), "photo");
        last = fid_of(&url).parse().unwrap();
    }
    assert_eq!(volumes(), before);
}

/// Stops the server, and gives a volume the floor that a vacuum would have stored after two days.
fn set_floor(server: &mut Server, fid: Fid, floor: u64) {
    assert!(server.terminate().success());
    let path = server.dir().join(format!("{}.dulse", fid.volume));
    let Found::Sidecar(mut sidecar) = Sidecar::decode(&fs::read(&path).unwrap()) else {
        panic!("{} is invalid", path.display());
    };
    sidecar.file.deleted.floor = floor;
    fs::write(path, sidecar.encode().unwrap()).unwrap();
    server.restart();
}

#[test]
#[ignore = "scenario"]
fn scenario_the_floor_moves_with_its_volume_and_is_ignored_beyond_the_masters_keys() {
    let mut first = Server::builder().start();
    let site = Site::of(&first, &first);
    let fid: Fid = fid_of(&OWNER.submit(&first, "", "photo")).parse().unwrap();
    let with_key = |key| Fid { key: NeedleKey::new(key).unwrap(), ..fid };
    site.delete(&site.store("", "", b"garbage"));
    site.expect(0, VACUUM);

    set_floor(&mut first, fid, 1 << 40);
    assert_eq!(strangers_upload(&first, with_key(1_000)), 201);
    set_floor(&mut first, fid, 5_000_000);
    let mut second = first.volume_server().start();
    let [from, to] = [&first, &second].map(|server| server.volume_url().replace("http://", ""));
    site.expect(0, &format!("volume move {} --from {from} --to {to}", fid.volume));
    second.kill9();
    second.restart();
    assert_eq!(strangers_upload(&second, with_key(5_000_000)), 403);
    let assigned = get(&format!("{}/dir/assign", first.master_url())).json();
    let assigned: Fid = assigned["fid"].as_str().unwrap().parse().unwrap();
    assert_eq!(strangers_upload(&second, with_key(assigned.key.as_u64())), 201);
}
