//! A damaged Raft database: what counts as damage, and when its master may give up its files.

use std::{collections::BTreeMap, fs, path::Path};

use axum::{
    Json, Router,
    routing::{get, post},
};
use dulse_shared::{
    id::ClusterId,
    net::{address::ServerAddress, tasks::Tasks},
};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use redb::{StorageBackend, backends::InMemoryBackend};
use serde_json::json;
use tokio::net::TcpListener;

use super::{
    config, power_cuts,
    storage_model::{Changes, Kept},
};
use crate::{
    raft::{
        DATABASE_FILE, DamagedMaster, Raft, RaftConfig, RaftStartError,
        members::hello::HELLO,
        monitor::CATALOG_REPORT,
        persistence::database::Database,
        type_config::{NodeId, Peer},
    },
    storage::simulated_file::{Operation, SimulatedFile},
};

const PAGE_BYTES: usize = 4_096;
/// The size of redb's header with its two commit slots.
const HEADER_BYTES: usize = 320;

/// Commits some changes, and closes the database. Returns its node and its contents.
fn fill(mut database: Database) -> (NodeId, Kept) {
    let mut changes = Changes::new(1);
    let mut kept = Kept::default();
    for _ in 0..8 {
        let (next, after) = changes.some(&kept);
        database.commit(&next).unwrap();
        kept = after;
    }
    (database.node(), kept)
}

/// The bytes of a cleanly closed database, and what it holds.
fn closed_database() -> (Vec<u8>, (NodeId, Kept)) {
    let dir = tempfile::tempdir().unwrap();
    let stored = fill(Database::open(dir.path()).unwrap());
    (fs::read(dir.path().join(DATABASE_FILE)).unwrap(), stored)
}

fn read(bytes: &[u8]) -> Result<(NodeId, Kept), RaftStartError> {
    let file = InMemoryBackend::new();
    file.set_len(bytes.len() as u64).unwrap();
    file.write(0, bytes).unwrap();
    let mut database = Database::open_on(file, "simulated".into())?;
    Ok((database.node(), database.load()?.into()))
}

#[test]
fn corruption_of_a_cleanly_closed_database_is_reported_as_damage_or_changes_nothing() {
    let (intact, stored) = closed_database();
    let is_found = |what: &str, change: &mut dyn FnMut(&mut Vec<u8>)| {
        let mut bytes = intact.clone();
        change(&mut bytes);
        match read(&bytes) {
            Ok(found) => assert!(found == stored, "{what} changed the contents"),
            Err(RaftStartError::Damaged { .. }) => return true,
            Err(error) => panic!("{what}: {error}"),
        }
        false
    };
    let mut random = SmallRng::seed_from_u64(1);
    // Each bit of the flags and of the format versions, and one of each other byte.
    let flags = [9, 64, 192].into_iter().flat_map(|at| (0..8).map(move |bit| (at, bit)));
    for (at, bit) in flags.chain((0..HEADER_BYTES).map(|at| (at, at % 8))) {
        is_found(&format!("bit {bit} at {at}"), &mut |bytes| bytes[at] ^= 1 << bit);
    }
    let mut found = 0;
    for (number, page) in intact.chunks(PAGE_BYTES).enumerate() {
        let Some(last_used) = page.iter().rposition(|byte| *byte != 0) else { continue };
        let range = number * PAGE_BYTES..(number + 1) * PAGE_BYTES;
        let at = range.start + random.random_range(0..=last_used);
        let outcomes = [
            is_found(&format!("a bit at {at}"), &mut |bytes| bytes[at] ^= 1),
            is_found(&format!("zeros in {range:?}"), &mut |bytes| bytes[range.clone()].fill(0)),
            is_found(&format!("garbage in {range:?}"), &mut |bytes| {
                random.fill(&mut bytes[range.clone()]);
            }),
        ];
        found += outcomes.into_iter().filter(|is_found| *is_found).count();
    }
    assert!(found > 10, "{found}");
}

#[test]
fn a_truncated_database_is_damaged() {
    let (intact, _) = closed_database();
    let dir = tempfile::tempdir().unwrap();
    for length in [5, 100, PAGE_BYTES, intact.len() - PAGE_BYTES] {
        fs::write(dir.path().join(DATABASE_FILE), &intact[..length]).unwrap();
        let opened = Database::open(dir.path());
        assert!(matches!(opened, Err(RaftStartError::Damaged { .. })), "{length}");
    }
}

#[test]
fn garbage_that_appears_after_the_verification_is_damage_too() {
    let file = SimulatedFile::new(1);
    fill(power_cuts::open(&file).unwrap());
    let database = power_cuts::open(&file).unwrap();
    let disk = file.open();
    let garbage = vec![0x55; disk.len().unwrap() as usize - PAGE_BYTES];
    disk.write(PAGE_BYTES as u64, &garbage).unwrap();
    assert!(matches!(database.load_or_close(), Err(RaftStartError::Damaged { .. })));
}

#[test]
fn a_read_that_fails_once_is_not_damage() {
    let file = SimulatedFile::new(1);
    let (_, kept) = fill(power_cuts::open(&file).unwrap());
    let mut failures = 0;
    for nth in 0..40 {
        file.fail(Operation::Read, nth);
        match power_cuts::open(&file).and_then(|mut database| database.load()) {
            Ok(contents) => assert!(Kept::from(contents) == kept, "read {nth}"),
            Err(RaftStartError::Unwritable { .. }) => failures += 1,
            Err(error) => panic!("read {nth}: {error}"),
        }
    }
    assert!(failures > 5, "{failures}");
}

#[test]
fn a_newer_file_format_is_not_damage() {
    let (mut bytes, _) = closed_database();
    bytes[64] += 1;
    bytes[192] += 1;
    let error = read(&bytes).unwrap_err();
    assert!(matches!(error, RaftStartError::NotOurs { .. }), "{error}");
    assert!(error.to_string().contains("install a newer dulse"), "{error}");
}

fn with_peers(dir: &Path, others: &[ServerAddress]) -> RaftConfig {
    let lone = config(dir);
    RaftConfig { peers: [others, std::slice::from_ref(&lone.address)].concat(), ..lone }
}

/// The configuration of a master in `dir` with a peer that is never asked.
fn with_a_peer(dir: &Path) -> RaftConfig {
    with_peers(dir, &[super::address(super::free_port())])
}

async fn fail_to_start(config: RaftConfig) -> Result<DamagedMaster, RaftStartError> {
    let error = Raft::start(config.clone(), &Tasks::new()).await.unwrap_err();
    DamagedMaster::new(config, error)
}

fn damaged_dir() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join(DATABASE_FILE), "garbage").unwrap();
    dir
}

async fn refusal(config: RaftConfig) -> String {
    fail_to_start(config).await.err().expect("it must not count as a lost master").to_string()
}

#[tokio::test]
async fn a_master_without_other_peers_is_refused() {
    let dir = damaged_dir();
    for config in [config(dir.path()), with_peers(dir.path(), &[])] {
        assert!(refusal(config).await.contains("dulse cluster recover --from"));
    }
}

#[tokio::test]
async fn a_diverged_master_is_refused_even_if_it_is_damaged() {
    let dir = damaged_dir();
    fs::write(dir.path().join("diverged"), "").unwrap();
    assert!(refusal(with_a_peer(dir.path())).await.contains("has diverged"));
}

#[tokio::test]
async fn a_database_that_is_in_use_or_cannot_be_opened_is_not_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(DATABASE_FILE);
    let in_use = Database::open(dir.path()).unwrap();
    fs::write(&path, "garbage").unwrap();
    assert!(refusal(with_a_peer(dir.path())).await.contains("is in use"));
    drop(in_use);
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    assert!(refusal(with_a_peer(dir.path())).await.contains("make it writable"));
}

#[tokio::test]
async fn a_database_that_was_repaired_during_the_wait_stays() {
    let dir = damaged_dir();
    let damaged = fail_to_start(with_a_peer(dir.path())).await.unwrap();
    let (intact, (node, _)) = closed_database();
    fs::write(dir.path().join(DATABASE_FILE), intact).unwrap();
    damaged.move_files_aside().await.unwrap();
    assert_eq!(Database::open(dir.path()).unwrap().node(), node);
}

#[tokio::test]
async fn nothing_is_created_in_the_mount_point_of_a_disk_that_left_during_the_wait() {
    let dir = damaged_dir();
    let damaged = fail_to_start(with_a_peer(dir.path())).await.unwrap();
    fs::remove_file(dir.path().join(DATABASE_FILE)).unwrap();
    let error = damaged.move_files_aside().await.unwrap_err();
    assert!(error.to_string().contains("mount the disk"), "{error}");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
}

/// Serves the introductions of two masters, and the leader's report of this catalog `damage`.
/// Their third member is the master of [`config`].
async fn serve_two_masters(damage: Option<&str>) -> Vec<ServerAddress> {
    let mut listeners = Vec::new();
    for _ in 0..2 {
        listeners.push(TcpListener::bind(("127.0.0.1", 0)).await.unwrap());
    }
    let address = |listener: &TcpListener| ServerAddress {
        cluster_port: listener.local_addr().unwrap().port(),
        ..super::address(1)
    };
    let others: Vec<ServerAddress> = listeners.iter().map(address).collect();
    let all = with_peers(Path::new("unused"), &others).peers.into_iter();
    let members = (0..).map(NodeId::from).zip(all.map(|address| Peer { address }));
    let members: BTreeMap<NodeId, Peer> = members.collect();
    let cluster = ClusterId::from(7);
    let state = json!({ "cluster": cluster, "members": members, "leader": NodeId::from(0) });
    for (listener, (node, peer)) in listeners.into_iter().zip(&members) {
        let introduction = json!({
            "version": 1, "node": node, "address": peer, "peers": [], "state": { "member": state },
            "supported": 10, "membership_index": null, "is_learner": false,
        });
        let routes = Router::new()
            .route(HELLO.target(), post(Json(introduction)))
            .route(CATALOG_REPORT.target(), get(Json(json!({ "damage": damage }))));
        Tasks::new().spawn_contained(async { axum::serve(listener, routes).await.unwrap() });
    }
    others
}

#[tokio::test]
async fn a_leader_counts_only_if_its_catalog_is_healthy() {
    let dir = damaged_dir();
    let check = async |damage| {
        let config = with_peers(dir.path(), &serve_two_masters(damage).await);
        fail_to_start(config).await.unwrap().check_leader().await
    };
    check(None).await.unwrap();
    let obstacle = check(Some("checksum mismatch")).await.unwrap_err().to_string();
    assert!(obstacle.contains("the S3 catalog of the leader"), "{obstacle}");
}
