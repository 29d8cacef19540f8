//! Turns a master whose Raft database is damaged into an empty one, which then rejoins its peers
//! under a new node id, like any master that has lost its directory.
//!
//! Invariants: nothing moves until the other masters can do without this one's state, and no file
//! is deleted or overwritten. The database moves last, so a crash leaves one of these states:
//!
//! 1. The database is still in place. The next start finds the damage again, and moves the rest.
//!    If the database has become readable, its catalog is missing, and is downloaded.
//! 2. All files have moved. The next start is that of an empty master.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use dulse_shared::{
    disk::{PinnedPath, create_dir, fsync_dir},
    id::ClusterId,
    net::address::ServerAddress,
    wire::{FeatureLevel, Timeline},
};
use futures_util::future::join_all;
use tokio::task::spawn_blocking;

use super::{damaged_files::ASIDE_PREFIX, timeline};
use crate::{
    catalog::{CATALOG_FILE, checksums_path},
    raft::{
        bootstrap::open_database,
        error::RaftStartError,
        members::{
            founding::Responses,
            hello::{HELLO, Introduction, MasterState},
            peers::RESPONSE_LIMIT,
        },
        monitor,
        node::RaftConfig,
        persistence::{database::DATABASE_FILE, format::Version},
        type_config::{NodeId, Peer},
    },
    storage::presence::describe_loss,
};

/// A master that has peers, and did not start because its database is damaged.
pub struct DamagedMaster {
    config: RaftConfig,
    /// How the database is damaged.
    reason: String,
    database: PinnedPath,
    /// Keeps the database's inode number from being reused.
    _file: File,
}

impl DamagedMaster {
    /// Returns `error`, with which the start failed, unless it means damage and there are peers.
    pub fn new(config: RaftConfig, error: RaftStartError) -> Result<Self, RaftStartError> {
        let has_peers = config.peers.iter().any(|peer| *peer != config.address);
        let (path, reason) = match error {
            RaftStartError::Damaged { path, reason } if has_peers => (path, reason),
            other => return Err(other),
        };
        let pinned = File::open(&path).and_then(|file| Ok((file, PinnedPath::new(&path)?)));
        let (_file, database) =
            pinned.map_err(|source| RaftStartError::Unwritable { path, source })?;
        Ok(Self { config, reason, database, _file })
    }

    /// Asks the peers once, and fails unless they have a leader that can replace this master's
    /// state.
    pub async fn check_leader(&self) -> Result<(), RaftStartError> {
        self.ask_leader().await.map_err(|obstacle| RaftStartError::CannotRejoin {
            path: self.database.path().to_owned(),
            reason: self.reason.clone(),
            obstacle,
        })
    }

    async fn ask_leader(&self) -> Result<(), String> {
        let RaftConfig { address, beside, client, .. } = &self.config;
        let responses = self.ask_peers().await;
        let cluster = beside.as_ref().map(|beside| beside.cluster);
        let leader = leader_to_rejoin(address, cluster, &responses)?;
        let at = &leader.address.address;
        match monitor::ask(client, leader.node, at).await {
            Ok(report) if report.damage.is_none() => Ok(()),
            Ok(_) => Err(format!("the S3 catalog of the leader {at} is damaged")),
            Err(error) => Err(format!("the leader {at} did not report on its catalog: {error}")),
        }
    }

    /// Introduces this master to its peers as the empty one that it is to become.
    async fn ask_peers(&self) -> Responses {
        let RaftConfig { address, peers, client, .. } = &self.config;
        let me = &Introduction {
            version: Version,
            node: NodeId::random(),
            address: Peer { address: address.clone() },
            peers: peers.iter().map(|address| Peer { address: address.clone() }).collect(),
            state: MasterState::New,
            supported: FeatureLevel::HIGHEST,
            membership_index: None,
            is_learner: false,
            timeline: Timeline::default(),
            stray: None,
        };
        let asked = peers.iter().filter(|peer| *peer != address).map(|peer| async move {
            let response = client.post(&peer.cluster(), HELLO, me, RESPONSE_LIMIT).await;
            (peer.to_string(), response.ok())
        });
        let mut responses = join_all(asked).await.into_iter().collect();
        timeline::ignore_superseded(me, &mut responses);
        responses
    }

    /// Moves the master's files into a subdirectory, unless the database has become readable. Call
    /// this only after [`Self::check_leader`] has succeeded.
    pub async fn move_files_aside(self) -> Result<(), RaftStartError> {
        let path = self.config.dir.clone();
        let moved = spawn_blocking(move || self.move_if_still_damaged()).await;
        moved.map_err(|error| RaftStartError::Failed { path, reason: error.to_string() })?
    }

    /// Examines the database again, because its disk may have been unmounted or repaired during
    /// the wait for a leader.
    fn move_if_still_damaged(&self) -> Result<(), RaftStartError> {
        let dir = &self.config.dir;
        self.database.check().map_err(|error| RaftStartError::Failed {
            path: dir.clone(),
            reason: describe_loss(&error),
        })?;
        let (path, reason) = match open_database(dir) {
            Err(RaftStartError::Damaged { path, reason }) => (path, reason),
            opened => return opened.map(drop),
        };
        let aside = move_files(dir)
            .map_err(|source| RaftStartError::Unwritable { path: dir.clone(), source })?;
        tracing::error!(
            "{} is damaged ({reason}), so this master rejoins the others as an empty one: check its \
             disk, and delete its old files in {} once the cluster is healthy",
            path.display(),
            aside.display()
        );
        Ok(())
    }
}

/// Finds the leader that the damaged master at `here` may rejoin, or returns the obstacle.
///
/// `ours` is the cluster of the volumes in the master's process. Without volumes only the damaged
/// database had that id, and the cluster is known by having a member at `here`.
fn leader_to_rejoin<'a>(
    here: &ServerAddress,
    ours: Option<ClusterId>,
    responses: &'a Responses,
) -> Result<&'a Introduction, String> {
    let all = || responses.values().flatten();
    let clusters: BTreeSet<ClusterId> = all().filter_map(timeline::cluster_of).collect();
    let cluster = match (ours, clusters.first()) {
        (Some(ours), Some(theirs)) if !clusters.contains(&ours) => {
            return Err(format!(
                "its peers belong to cluster {theirs}, but this server's volumes to {ours}"
            ));
        }
        (None, _) if clusters.len() > 1 => {
            return Err("its peers belong to different clusters".to_owned());
        }
        (ours, theirs) => ours.or(theirs.copied()),
    };
    let of_cluster = || all().filter(|master| timeline::cluster_of(master) == cluster);
    let leader = of_cluster().find_map(|master| match &master.state {
        MasterState::Member { members, .. } if follows(master, master) => Some((master, members)),
        _ => None,
    });
    let (leader, members) = leader.ok_or("no leader has responded")?;
    let at = &leader.address.address;
    if members.values().all(|member| member.address != *here) {
        return Err(format!("the cluster of the leader {at} has no master at {here}"));
    }
    // A leader's quorum may rest on what this master acknowledged just before its restart, so a
    // majority must respond without it. A silent learner counts as a voter.
    let is_learner = |node| all().any(|master| master.node == node && master.is_learner);
    let voters = || members.iter().filter(|(node, _)| !is_learner(**node));
    let addresses: BTreeSet<String> = voters().map(|(_, peer)| peer.address.to_string()).collect();
    let has_responded = |node| of_cluster().any(|it| it.node == node && follows(it, leader));
    let responding = voters().filter(|(node, _)| has_responded(**node)).count();
    if responding <= addresses.len() / 2 {
        let masters = addresses.len();
        return Err(format!(
            "only {responding} of {masters} masters have confirmed the leader {at}"
        ));
    }
    Ok(leader)
}

/// Whether `master` names `leader` as the leader of a cluster that has an id. A master names itself
/// only while a quorum confirms it.
fn follows(master: &Introduction, leader: &Introduction) -> bool {
    match master.state {
        MasterState::Member { cluster: Some(_), leader: Some(node), .. } => node == leader.node,
        _ => false,
    }
}

/// Moves the master's files into the first numbered subdirectory that has none of their names, and
/// returns it. After an interruption, that is the subdirectory with the other files.
fn move_files(dir: &Path) -> io::Result<PathBuf> {
    let catalog = PathBuf::from(CATALOG_FILE);
    let names = existing(dir, &[checksums_path(&catalog), catalog, DATABASE_FILE.into()])?;
    let mut number = 1;
    let numbered = |number: u64| dir.join(format!("{ASIDE_PREFIX}{number}"));
    while !existing(&numbered(number), &names)?.is_empty() {
        number += 1;
    }
    let aside = numbered(number);
    create_dir(&aside)?;
    // An earlier process may have created the subdirectory without syncing its entry.
    fsync_dir(dir)?;
    for name in names {
        fs::rename(dir.join(&name), aside.join(&name))?;
        fsync_dir(&aside)?;
        fsync_dir(dir)?;
    }
    Ok(aside)
}

/// Returns the file names among `names` that exist in `dir`.
fn existing(dir: &Path, names: &[PathBuf]) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for name in names {
        if dir.join(name).try_exists()? {
            found.push(name.clone());
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: u128 = 7;
    const FILES: [&str; 3] = ["catalog.checksums", "catalog.redb", "raft.redb"];

    fn peer(node: u64) -> Peer {
        Peer { address: format!("m{node}:9333").parse().unwrap() }
    }

    /// A member of a cluster of the nodes 1 to `size`.
    fn member(node: u64, size: u64, cluster: u128, leader: Option<u64>) -> Introduction {
        Introduction {
            version: Version,
            node: node.into(),
            address: peer(node),
            peers: Vec::new(),
            state: MasterState::Member {
                cluster: Some(cluster.into()),
                members: (1..=size).map(|node| (node.into(), peer(node))).collect(),
                leader: leader.map(NodeId::from),
            },
            supported: FeatureLevel::HIGHEST,
            membership_index: None,
            is_learner: false,
            timeline: Timeline::default(),
            stray: None,
        }
    }

    /// One of three masters, which follows node 1.
    fn follower(node: u64) -> Introduction {
        member(node, 3, OURS, Some(1))
    }

    /// The decision of the damaged master at the address of node 3.
    fn decide(ours: Option<u128>, masters: &[Introduction]) -> Result<NodeId, String> {
        let responses = masters.iter().map(|it| (it.address.address.to_string(), Some(it.clone())));
        let responses = responses.collect();
        leader_to_rejoin(&peer(3).address, ours.map(Into::into), &responses).map(|it| it.node)
    }

    #[track_caller]
    fn assert_waits(ours: Option<u128>, masters: &[Introduction], why: &str) {
        let obstacle = decide(ours, masters).unwrap_err();
        assert!(obstacle.contains(why), "{obstacle}");
    }

    #[test]
    fn a_leader_must_respond_itself() {
        for ours in [None, Some(OURS)] {
            assert_eq!(decide(ours, &[follower(1), follower(2)]), Ok(1.into()));
            assert_waits(ours, &[], "no leader");
            assert_waits(ours, &[follower(2)], "no leader");
            assert_waits(ours, &[member(1, 3, OURS, None), follower(2)], "no leader");
        }
    }

    #[test]
    fn a_majority_of_the_voters_must_follow_the_leader_without_the_damaged_master() {
        let empty = Introduction { state: MasterState::New, ..follower(2) };
        for other in [empty, member(2, 3, OURS, None), member(2, 3, OURS + 1, Some(1))] {
            assert_waits(Some(OURS), &[follower(1), other], "only 1 of 3");
        }
        assert_waits(None, &[follower(1)], "only 1 of 3");
        let of_five = |node| member(node, 5, OURS, Some(1));
        assert_waits(None, &[1, 2].map(of_five), "only 2 of 5");
        assert_eq!(decide(None, &[1, 2, 4].map(of_five)), Ok(1.into()));
        let learner = |node| Introduction { is_learner: true, ..of_five(node) };
        assert_waits(None, &[of_five(1), learner(4), learner(5)], "only 1 of 3");
        assert_eq!(decide(None, &[of_five(1), of_five(2), learner(4), learner(5)]), Ok(1.into()));
    }

    #[test]
    fn the_leader_must_be_of_the_damaged_masters_cluster() {
        assert_waits(Some(OURS + 1), &[follower(1), follower(2)], "this server's volumes");
        assert_waits(None, &[1, 2].map(|node| member(node, 2, OURS, Some(1))), "no master at m3");
        let stray = member(5, 5, OURS + 1, Some(5));
        let masters = [follower(1), follower(2), stray];
        assert_waits(None, &masters, "different clusters");
        assert_eq!(decide(Some(OURS), &masters), Ok(1.into()));
    }

    fn write_files(dir: &Path, names: &[&str], content: &str) {
        fs::create_dir_all(dir).unwrap();
        names.iter().for_each(|name| fs::write(dir.join(name), content).unwrap());
    }

    fn contents(dir: &Path) -> Vec<String> {
        FILES.iter().filter_map(|name| fs::read_to_string(dir.join(name)).ok()).collect()
    }

    #[test]
    fn an_interrupted_move_is_finished_in_the_same_subdirectory() {
        for moved in 0..FILES.len() {
            let dir = tempfile::tempdir().unwrap();
            let aside = dir.path().join("damaged-1");
            write_files(&aside, &FILES[..moved], "old");
            write_files(dir.path(), &FILES[moved..], "old");
            assert_eq!(move_files(dir.path()).unwrap(), aside);
            assert_eq!(contents(&aside), ["old"; 3]);
            assert!(contents(dir.path()).is_empty());
        }
    }

    #[test]
    fn a_later_move_overwrites_nothing_of_an_earlier_one() {
        for moved in 1..=FILES.len() {
            let dir = tempfile::tempdir().unwrap();
            write_files(&dir.path().join("damaged-1"), &FILES[..moved], "first");
            write_files(dir.path(), &FILES, "second");
            move_files(dir.path()).unwrap();
            assert_eq!(contents(&dir.path().join("damaged-1")), vec!["first"; moved]);
            assert_eq!(contents(&dir.path().join("damaged-2")), ["second"; 3]);
        }
    }
}
