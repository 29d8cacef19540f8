//! What operators want of copies: how many a collection has, which one of a volume is the good one, and
//! which server is away for a while only.

use std::{collections::BTreeSet, time::Duration};

use dulse_shared::{
    id::{ClusterId, Collection, ReplicaPlacement, ServerId, VolumeId},
    net::peer::PeerClient,
    wire::{
        ChangeCopies, Code, Configure, CopiesChanged, CopyReport, Discard, Epoch, LEASE, Member,
        Problem, VolumeConfig, VolumeState,
    },
};

use crate::{
    cluster::Cluster,
    cluster_state::{ClusterState, Command, NextEpoch, Outcome, VolumeChange},
    moves,
    placement::{LocationWish, check_copies, place_volumes, rooms},
    removal,
    replicas::{has_sound_copy, neighbours},
    topology::{Topology, VolumeServer},
    volume_layout::Standing,
};

/// A volume is closed and its files are renamed.
const DISCARD_LIMIT: Duration = Duration::from_secs(10);
/// The leader may begin other epochs of the volume meanwhile.
const ATTEMPTS: u32 = 10;
const PAUSE: Duration = Duration::from_millis(200);
/// Who is away for longer is lost.
const LONGEST_WAIT_SECS: u64 = 24 * 3600;

/// Does what is asked, if this master leads.
pub(crate) async fn change(
    cluster: &Cluster,
    peers: &PeerClient,
    asked: &ChangeCopies,
) -> Result<CopiesChanged, Problem> {
    let sentence = match asked {
        ChangeCopies::GoOnWith { volume, server, may_lose } => {
            go_on_with(cluster, peers, *volume, server, *may_lose).await
        }
        ChangeCopies::WaitFor { server, secs } => wait_for(cluster, server, *secs).await,
        ChangeCopies::Replicate { collection, placement } => {
            replicate(cluster, collection, *placement).await
        }
        ChangeCopies::Move { volume, from, to } => {
            return moves::move_copy(cluster, *volume, from.as_deref(), to).await;
        }
        ChangeCopies::Balance { is_dry_run } => {
            return moves::balance(cluster, *is_dry_run).await;
        }
        ChangeCopies::Drain { server, stays } => {
            return removal::drain(cluster, peers, server, *stays).await;
        }
        ChangeCopies::Forget { server, is_sure } => {
            return removal::forget(cluster, server, *is_sure).await;
        }
        ChangeCopies::DeleteVolume { volume, is_sure } => {
            let what = format!("volume {volume}");
            return removal::delete(cluster, &what, |config| config.id == *volume, *is_sure).await;
        }
        ChangeCopies::DeleteCollection { collection, is_sure } => {
            removal::check_deletable(collection)?;
            let what = format!("collection {collection:?}");
            let is_meant = |config: &VolumeConfig| config.collection == *collection;
            return removal::delete(cluster, &what, is_meant, *is_sure).await;
        }
    };
    sentence.map(removal::said)
}

/// A volume as it is before it goes on with one copy.
struct Choice {
    epoch: Epoch,
    good: Member,
    /// Servers with other copies, and their cluster ports.
    others: Vec<(ServerId, String)>,
    /// A server that is not there had a copy and may answer reads.
    may_be_read: bool,
}

async fn go_on_with(
    cluster: &Cluster,
    peers: &PeerClient,
    id: VolumeId,
    server: &str,
    may_lose: bool,
) -> Result<String, Problem> {
    // Two operators may name different copies at a time.
    let _alone = cluster.decisions.lock().await;
    let own = cluster.cluster_id()?;
    let layouts = cluster.layouts();
    let volume = layouts.volumes.get(&id);
    if volume.is_some_and(|volume| volume.is_whole && volume.standing != Standing::Diverged) {
        let message =
            format!("volume {id} needs no repair: all replicas are present and identical");
        return Err(Problem::new(Code::Conflict, message));
    }
    let mut obstacle = "its configuration is being changed; try again".to_owned();
    'attempts: for _ in 0..ATTEMPTS {
        tokio::time::sleep(PAUSE).await;
        let choice =
            cluster.look(|state, topology| choose(state, topology, id, server, may_lose))?;
        if choice.may_be_read {
            tokio::time::sleep(LEASE).await;
        }
        let Choice { epoch, good, others, .. } = choice;
        let may_keep =
            |config: &VolumeConfig| cluster.coding.survey().may_keep_only(config, good.server);
        if !cluster.log.read(|state| state.volume(id).is_some_and(may_keep)) {
            let message = format!(
                "{server} has only a stub of volume {id}, whose shards are incomplete: choose another replica"
            );
            return Err(Problem::new(Code::Conflict, message));
        }
        if !has_copy(cluster, peers, own, id, good.server).await {
            obstacle = format!("{server} did not confirm that it has a replica; try again");
            continue;
        }
        // Agreed on before others go.
        let change = VolumeChange { id, epoch, members: vec![good], to: NextEpoch::Open };
        let changed = cluster.log.propose(Command::ChangeVolumes { volumes: vec![change] }).await?;
        if changed != (Outcome::Changed { ids: vec![id] }) {
            continue;
        }
        let copy = Discard { cluster: own, volume: id, epoch: Epoch(epoch.0 + 1) };
        for (_, address) in &others {
            let answer = peers.post(address, "/replica/discard", &copy, DISCARD_LIMIT).await;
            if let Err::<(), _>(error) = answer {
                obstacle = format!(
                    "the replica on {address} could not be discarded ({error}); stop that server, \
                     then try again"
                );
                continue 'attempts;
            }
        }
        cluster.refresh();
        let is_back = |config: &VolumeConfig| others.iter().any(|(id, _)| config.has_member(*id));
        if cluster.look(|state, _| state.volume(id).is_some_and(is_back)) {
            // The masters counted one in before it was gone.
            continue;
        }
        return Ok(format!(
            "volume {id} now uses the replica on {server}; the other replicas are rebuilt from \
             it, and their old files stay in the trash for one day"
        ));
    }
    Err(Problem::new(Code::Conflict, format!("cannot repair volume {id}: {obstacle}")))
}

/// Whether a server still has its copy: what heartbeats said may be half a second old.
async fn has_copy(
    cluster: &Cluster,
    peers: &PeerClient,
    own: ClusterId,
    id: VolumeId,
    server: ServerId,
) -> bool {
    let request = cluster.look(|state, topology| {
        let config = state.volume(id)?.clone();
        let servers = neighbours(&config, topology).collect();
        let address = topology.server(server)?.cluster_url.clone();
        Some((address, Configure { cluster: own, servers, volumes: vec![config] }))
    });
    let Some((address, request)) = request else { return false };
    let epoch = request.volumes.first().map(|config| config.epoch);
    let reports: Result<Vec<CopyReport>, _> =
        peers.post(&address, "/replica/configure", &request, DISCARD_LIMIT).await;
    let is_there = |copy: &CopyReport| copy.id == id && Some(copy.log.epoch) == epoch;
    reports.is_ok_and(|reports| reports.iter().any(is_there))
}

fn choose(
    state: &ClusterState,
    topology: &Topology,
    id: VolumeId,
    address: &str,
    may_lose: bool,
) -> Result<Choice, Problem> {
    let no_volume = || {
        Problem::new(Code::VolumeNotFound, format!("volume {id} does not exist in this cluster"))
    };
    let config = state.volume(id).ok_or_else(no_volume)?;
    let is_sound = |server: &VolumeServer| {
        let is_given = config.state == VolumeState::Repairing { target: server.id };
        server.is_alive && !is_given && has_sound_copy(server, id)
    };
    let server = find_server(topology, address)?;
    if !is_sound(server) {
        let with_one = topology.servers().filter(|server| is_sound(server));
        let urls: Vec<&str> = with_one.map(|server| &*server.url).collect();
        let message = format!(
            "{address} has no healthy replica of volume {id}; servers with a healthy replica: {}",
            if urls.is_empty() { "none".to_owned() } else { urls.join(", ") }
        );
        return Err(Problem::new(Code::BadRequest, message));
    }
    if !may_lose && !config.holders().any(|holder| holder.server == server.id) {
        let holders = config.members.iter().map(|member| match topology.server(member.server) {
            Some(server) if !server.url.is_empty() => server.url.clone(),
            _ => member.server.to_string(),
        });
        let message = format!(
            "the replica on {address} is out of date: start {} instead, or pass --may-lose to \
             accept the loss of newer writes",
            holders.collect::<Vec<_>>().join(" or ")
        );
        return Err(Problem::new(Code::Conflict, message));
    }
    let is_other = |other: &&VolumeServer| other.id != server.id && other.volumes.contains_key(&id);
    let others =
        topology.alive().filter(is_other).map(|other| (other.id, other.cluster_url.clone()));
    let is_away = |holder: Member| topology.server(holder.server).is_none_or(|s| !s.is_alive);
    Ok(Choice {
        epoch: config.epoch,
        good: Member { server: server.id, run: server.incarnation },
        others: others.collect(),
        may_be_read: config.holders().any(is_away),
    })
}

/// The servers that have or had this address. A public address that several share, such as that of a
/// machine with several disks, names none of them.
pub(crate) fn servers_at<'a>(
    topology: &'a Topology,
    address: &str,
) -> impl Iterator<Item = &'a VolumeServer> {
    let public = topology.servers().filter(|server| server.public_url == address);
    let is_shared = public.map(|server| &server.url).collect::<BTreeSet<_>>().len() > 1;
    topology.servers().filter(move |s| s.url == address || (s.public_url == address && !is_shared))
}

/// The server with this address; of several that had it the one that is there.
pub(crate) fn find_server<'a>(
    topology: &'a Topology,
    address: &str,
) -> Result<&'a VolumeServer, Problem> {
    servers_at(topology, address).max_by_key(|server| (server.is_alive, server.heard)).ok_or_else(
        || {
            let known: Vec<&str> = topology.alive().map(|server| &*server.url).collect();
            let message =
                format!("unknown volume server {address}; connected servers: {}", known.join(", "));
            Problem::new(Code::BadRequest, message)
        },
    )
}

async fn wait_for(cluster: &Cluster, address: &str, secs: u64) -> Result<String, Problem> {
    if secs > LONGEST_WAIT_SECS {
        let message = "the maintenance period must not exceed one day: for a longer outage, stop \
                       the server and let its volumes be re-replicated";
        return Err(Problem::new(Code::BadRequest, message));
    }
    let server =
        cluster.look(|_, topology| find_server(topology, address).map(|found| found.id))?;
    let until_secs = cluster.clock.wall_secs() + secs;
    cluster.log.propose(Command::AwaitServer { server, until_secs }).await?;
    Ok(match secs {
        0 => format!("{address} is no longer in maintenance"),
        _ => format!(
            "{address} is in maintenance for {secs} s: while it is down, its volumes are \
             read-only and are not re-replicated"
        ),
    })
}

async fn replicate(
    cluster: &Cluster,
    collection: &Collection,
    placement: ReplicaPlacement,
) -> Result<String, Problem> {
    check_copies(placement).map_err(|message| Problem::new(Code::BadRequest, message))?;
    cluster.look(|state, topology| {
        let of_it = state.configs().find(|config| config.collection == *collection);
        let disk = of_it.map(|config| config.disk.clone()).unwrap_or_default();
        let placed = rooms(topology, state, &disk).and_then(|mut rooms| {
            // Whether there is room shows when copies are made; a full server may have the others.
            rooms.iter_mut().for_each(|room| room.free_slots = room.free_slots.max(1));
            place_volumes(placement, &LocationWish::default(), rooms, 1, &mut rand::rng())
        });
        let placed =
            placed.map_err(|error| Problem::new(Code::NoWritableVolume, error.to_string()));
        let has_more = |config: &&VolumeConfig| {
            config.collection == *collection && config.placement.copies() > placement.copies()
        };
        match state.configs().find(has_more) {
            None => placed.map(drop),
            Some(config) => {
                let message = format!(
                    "reducing replication is not supported: volume {} of the collection already \
                     has {} replicas",
                    config.id,
                    config.placement.copies()
                );
                Err(Problem::new(Code::BadRequest, message))
            }
        }
    })?;
    let command = Command::PlaceCollection { collection: collection.clone(), placement };
    let changed = match cluster.log.propose(command).await? {
        Outcome::Changed { ids } => ids.len(),
        _ => 0,
    };
    cluster.refresh();
    Ok(format!(
        "new volumes will have {} replicas; {changed} existing volumes are replicated in turn and \
         are read-only during the copy: see `dulse status` for progress",
        placement.copies()
    ))
}
