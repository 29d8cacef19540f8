//! Writes that replace a record whose header the primary cannot read or trust.

use dulse_volume::disk::simulated::{Fault, Operation};
use reqwest::Method;
use serde_json::json;

use super::{
    cluster::Cluster,
    damage::{Damage, Kind},
    records::COOKIE,
    volume::Volume,
};
use crate::http::{Answer, send};

/// Live files that share no sector.
const KEYS: [u64; 2] = [40, 80];
/// A read error that says nothing about the disk.
const ENOMEM: i32 = 12;

/// Damages the header of the live file `key` on one server.
fn damage_header(cluster: &Cluster, volume: &mut Volume, server: usize, key: u64, kind: Kind) {
    let dat = volume.dat(cluster, server);
    let start = dat.records.iter().rfind(|record| record.key == key).unwrap().range.start;
    let members = volume.members(cluster);
    let damage = Damage { server, extension: "dat", kind, range: start..start + 16 };
    volume.damage(cluster, &members, &damage);
}

/// Sends a request for the fid with `key` and `cookie` to the primary, until it is not 503.
fn request(cluster: &Cluster, volume: &Volume, method: &Method, key: u64, cookie: u32) -> Answer {
    let url = format!("http://{}/{},{key:02x}{cookie:08x}", cluster.address(0), volume.id);
    let body = if method == Method::PUT { b"another file".to_vec() } else { Vec::new() };
    volume.expect(cluster, "the request is decided", || {
        let answer = send(method.clone(), &url, &[], body.clone());
        if answer.status == 503 { Err(answer.text()) } else { Ok(answer) }
    })
}

fn assert_wrong_cookie_is_refused(cluster: &Cluster, volume: &Volume, [deleted, put]: [u64; 2]) {
    request(cluster, volume, &Method::DELETE, deleted, !COOKIE).error(400, "cookie_mismatch");
    request(cluster, volume, &Method::PUT, put, !COOKIE).error(403, "cookie_mismatch");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_damaged_header_on_the_primary_does_not_waive_the_cookie() {
    let cluster = Cluster::start(2, 0);
    for (kind, id) in Kind::ALL.into_iter().zip(1..) {
        let mut volume = Volume::create(&cluster, id, 2, format!("{kind:?}"));
        // Each refusal starts a repair of the whole volume, so each gets new damage.
        for (method, status) in [(Method::DELETE, 400), (Method::PUT, 403)] {
            damage_header(&cluster, &mut volume, 0, KEYS[0], kind);
            request(&cluster, &volume, &method, KEYS[0], !COOKIE).error(status, "cookie_mismatch");
            volume.verify(&cluster).unwrap();
        }
        damage_header(&cluster, &mut volume, 0, KEYS[1], kind);
        volume.write(&cluster, KEYS[1], None).unwrap();
        volume.verify(&cluster).unwrap();
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_the_cookie_protects_a_file_whose_sector_is_kept_for_a_lost_one() {
    let cluster = Cluster::start(2, 0);
    let mut volume = Volume::create(&cluster, 1, 2, "kept sector".to_owned());
    damage_header(&cluster, &mut volume, 0, KEYS[0], Kind::BadSectors);
    let dat = volume.dat(&cluster, 0);
    let sector = dat.bad_sectors[0].clone();
    let on_sector = dat.records.iter().filter(|it| sector.contains(&it.range.start));
    let keys: Vec<u64> = on_sector.filter(|it| volume.is_live(it)).map(|it| it.key).collect();
    damage_header(&cluster, &mut volume, 1, keys[0], Kind::Garbage);
    assert_wrong_cookie_is_refused(&cluster, &volume, [keys[1], keys[2]]);
    volume.write(&cluster, keys[1], None).unwrap();
    assert_eq!(volume.dat(&cluster, 0).bad_sectors, [sector]);
    // No replica has this header, so the fid with zeros for its cookie deletes the file.
    assert_eq!(request(&cluster, &volume, &Method::DELETE, keys[0], 0).status, 202);
    volume.files.insert(keys[0], None);
    volume.lost.clear();
    volume.verify(&cluster).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_write_to_a_damaged_header_is_refused_while_the_other_replica_cannot_tell() {
    let cluster = Cluster::start(2, 0);
    let mut volume = Volume::create(&cluster, 1, 2, "no answer".to_owned());
    damage_header(&cluster, &mut volume, 0, KEYS[0], Kind::Zeros);
    let other = &cluster.servers[1].disk;
    (0..100).for_each(|nth| other.plan(Operation::Read, Some("dat"), nth, Fault::Fails(ENOMEM)));
    let url = format!("http://{}/1,{:02x}{:08x}", cluster.address(0), KEYS[0], !COOKIE);
    send(Method::DELETE, &url, &[], Vec::new()).error(503, "not_ready");
    other.forgive();
    volume.verify(&cluster).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_the_delete_of_a_manifest_with_a_damaged_header_deletes_its_chunks() {
    let cluster = Cluster::start(2, 0);
    let mut volume = Volume::create(&cluster, 1, 2, "manifest".to_owned());
    let [chunk, _] = KEYS;
    let size = volume.files[&chunk].as_ref().unwrap().len();
    let chunks = json!([{"fid": volume.fid(chunk), "offset": 0, "size": size}]);
    let manifest = json!({"size": size, "chunks": chunks}).to_string().into_bytes();
    let key = volume.new_key();
    let url = format!("http://{}/{}?cm=true", cluster.address(0), volume.fid(key));
    assert_eq!(send(Method::PUT, &url, &[], manifest).status, 201);
    damage_header(&cluster, &mut volume, 0, key, Kind::Garbage);
    volume.write(&cluster, key, None).unwrap();
    volume.files.insert(chunk, None);
    volume.verify(&cluster).unwrap();
}
