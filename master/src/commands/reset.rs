//! An operator's choice between replicas: `dulse volume repair --from` and `--discard`.
//!
//! A reset discards nothing by itself. The other replicas are then compared with the chosen one as in any repair, and
//! those with records that it lacks are set aside.

use std::time::Duration;

use dulse_master_core::{
    cluster::Cluster,
    control::replication::configure_requests,
    placement::is_forgotten,
    topology::{
        Topology, VolumeServer,
        addresses::{find_holder, no_such_volume},
        replicas::{
            FoundReplica, absent_holders, bring_back_instead, find_replicas, find_set_aside,
            has_gap,
        },
    },
};
use dulse_master_raft::cluster_state::{
    Outcome,
    marks::{MarkChange, Reset},
};
use dulse_shared::{
    id::{ServerId, VolumeId},
    net::{peer::PeerClient, route::Post, routes},
    wire::{
        Code, Epoch, GenerationId, LEASE, Member, Problem, VolumeConfig,
        replicas::{ChosenReplica, NamedReplica},
    },
};
use futures_util::future::join_all;
use serde::de::DeserializeOwned;

/// The timeout of a request to a volume server, which may have to open a volume.
const REQUEST_LIMIT: Duration = Duration::from_secs(60);
/// The timeout for sending a new configuration to a server. It is short because heartbeats deliver
/// the configuration too.
const CONFIGURE_LIMIT: Duration = Duration::from_secs(2);

/// A replica that an operator has named.
pub(super) struct ResetChoice {
    volume: VolumeId,
    name: String,
    server: ServerId,
    cluster_url: String,
    set_aside: Option<String>,
    base: Option<GenerationId>,
    is_current: bool,
    is_second_copy: bool,
    has_gap: bool,
}

impl ResetChoice {
    pub(super) fn of(volume: VolumeId, replica: &FoundReplica<'_>) -> Self {
        Self {
            volume,
            name: replica.name(),
            server: replica.server.id,
            cluster_url: replica.server.cluster_url.clone(),
            set_aside: replica.set_aside().map(|replica| replica.name.clone()),
            base: replica.contents.base,
            is_current: replica.is_current(),
            is_second_copy: replica.set_aside().is_some_and(|it| it.differences.is_some()),
            has_gap: false,
        }
    }

    /// The choice of a replica with a gap. It is refused while a current replica can replace it.
    fn past_gap(
        volume: VolumeId,
        server: &VolumeServer,
        others: &[FoundReplica<'_>],
        absent: &[String],
        may_lose: bool,
    ) -> Result<Self, Problem> {
        let name = server.url.clone();
        let problem =
            format!("some records of the replica of volume {volume} on {name} are destroyed");
        if let Some(current) = others.iter().find(|other| other.is_current()) {
            return Err(conflict(format!("{problem}: it is copied again from {current}")));
        }
        if !may_lose {
            return Err(conflict(format!(
                "{problem}: pass --may-lose to accept that the uploads and deletes among them are lost{}",
                bring_back_instead(absent, server)
            )));
        }
        Ok(Self {
            volume,
            name,
            server: server.id,
            cluster_url: server.cluster_url.clone(),
            set_aside: None,
            base: None,
            is_current: false,
            is_second_copy: false,
            has_gap: true,
        })
    }

    pub(super) const fn volume(&self) -> VolumeId {
        self.volume
    }

    /// Whether this replica, which must not be set aside, is known to be a stub with too few shards
    /// to be read.
    pub(super) async fn lacks_shards(
        &self,
        cluster: &Cluster,
        peers: &PeerClient,
        config: &VolumeConfig,
    ) -> bool {
        let log = self.send(cluster, peers, routes::CHOOSE_REPLICA).await;
        log.is_ok_and(|log| require_shards(cluster, config, self, log.base).is_err())
    }

    pub(super) async fn send<A: DeserializeOwned>(
        &self,
        cluster: &Cluster,
        peers: &PeerClient,
        route: Post<NamedReplica, A>,
    ) -> Result<A, Problem> {
        let Self { volume, name, .. } = self;
        let request = NamedReplica {
            cluster: cluster.cluster_id()?,
            volume: *volume,
            set_aside: self.set_aside.clone(),
            skips_gaps: self.has_gap,
        };
        let response = peers.post(&self.cluster_url, route, &request, REQUEST_LIMIT).await;
        response.map_err(|error| {
            conflict(format!("cannot use the replica of volume {volume} on {name}: {error}"))
        })
    }
}

/// Resets a volume to the replica `name`, from which the other replicas are then rebuilt.
pub(super) async fn continue_with(
    cluster: &Cluster,
    peers: &PeerClient,
    id: VolumeId,
    name: &str,
    may_lose: bool,
) -> Result<String, Problem> {
    let _alone = cluster.decisions.lock().await;
    let is_in_sync = cluster.layouts().volumes.get(&id).is_some_and(|volume| volume.is_in_sync);
    let choice = cluster.read_marks(|state, topology, marks| {
        let config = marks.config(state, id).ok_or_else(|| no_such_volume(id))?;
        let found = find_replicas(state, topology, config);
        if let Ok(server) = find_holder(topology, name, id) && server.is_alive && has_gap(server, id) {
            let absent = absent_holders(topology, [config]);
            return ResetChoice::past_gap(id, server, &found, &absent, may_lose);
        }
        let chosen = select(topology, &found, id, name)?;
        if chosen.is_current() && is_in_sync {
            return Err(conflict(format!("volume {id} needs no repair: all replicas are present and identical")));
        }
        if !chosen.is_current() && !may_lose {
            return Err(conflict(format!(
                "the replica on {chosen} may be out of date, and {}: pass --may-lose to accept the loss of \
                 the writes that it lacks",
                alternative(topology, config, &found, chosen)
            )));
        }
        Ok(ResetChoice::of(id, chosen))
    })?;
    let has_gap = choice.has_gap;
    reset_all(cluster, peers, &[choice]).await?;
    if has_gap {
        return Ok(format!(
            "volume {id} now serves the intact files on {name}. The uploads among its destroyed records \
             are lost, and files that those deleted or overwrote are back. With S3, run `dulse s3 check`"
        ));
    }
    Ok(format!(
        "volume {id} now uses the replica on {name}; the other replicas are rebuilt from it, and any \
         with writes that it lacks are set aside"
    ))
}

/// Moves a replica that is not in service to the trash.
pub(super) async fn discard(
    cluster: &Cluster,
    peers: &PeerClient,
    id: VolumeId,
    name: &str,
    may_lose: bool,
) -> Result<String, Problem> {
    let name = cluster.server_name(name);
    let _alone = cluster.decisions.lock().await;
    let choice = cluster.read_marks(|state, topology, marks| {
        let config = marks.config(state, id);
        let found = config.map_or_else(|| find_set_aside(topology, id), |it| find_replicas(state, topology, it));
        let chosen = select(topology, &found, id, name)?;
        if chosen.is_current() {
            return Err(conflict(format!("cannot discard the replica of volume {id} on {name}: it is in service")));
        }
        if !may_lose {
            let other = config.map(|config| alternative(topology, config, &found, chosen));
            return Err(conflict(format!(
                "the replica on {chosen} may have the last copy of some files, and {}: pass --may-lose to \
                 discard it",
                other.as_deref().unwrap_or("its volume no longer exists")
            )));
        }
        Ok(ResetChoice::of(id, chosen))
    })?;
    choice.send(cluster, peers, routes::TRASH_REPLICA).await?;
    tracing::warn!("discarded the replica of volume {id} on {name} at an operator's request");
    Ok(format!(
        "discarded the replica of volume {id} on {name}; its files stay in the trash for one day"
    ))
}

/// Finds the replica that an operator has named. `name` is a server's address, followed by a slash
/// and a directory name if the replica is set aside.
fn select<'a, 't>(
    topology: &Topology,
    found: &'a [FoundReplica<'t>],
    id: VolumeId,
    name: &str,
) -> Result<&'a FoundReplica<'t>, Problem> {
    if let Some(replica) = found.iter().find(|replica| replica.name() == name) {
        return Ok(replica);
    }
    let server = find_holder(topology, name, id).ok().map(|server| server.id);
    let mut in_place = found.iter().filter(|replica| replica.set_aside().is_none());
    in_place.find(|replica| Some(replica.server.id) == server).ok_or_else(|| {
        let names: Vec<String> = found.iter().map(FoundReplica::name).collect();
        let message = format!(
            "{name} has no healthy replica of volume {id}; servers with a healthy replica: {}",
            if names.is_empty() { "none".to_owned() } else { names.join(", ") }
        );
        Problem::new(Code::BadRequest, message)
    })
}

/// Describes the alternatives to `chosen`: the best other replica on a running server, and the
/// absent servers that may have a current one.
fn alternative(
    topology: &Topology,
    config: &VolumeConfig,
    found: &[FoundReplica<'_>],
    chosen: &FoundReplica<'_>,
) -> String {
    let text = match found.iter().find(|other| other.name() != chosen.name()) {
        Some(other) if other.is_current() => format!("the one in service is on {other}"),
        Some(other) => format!("the best other one is on {other}"),
        None => "no other one can be used now".to_owned(),
    };
    text + &bring_back_instead(&absent_holders(topology, [config]), chosen.server)
}

/// Resets each volume to the log of its chosen replica. The caller holds [`Cluster::decisions`].
pub(super) async fn reset_all(
    cluster: &Cluster,
    peers: &PeerClient,
    choices: &[ResetChoice],
) -> Result<(), Problem> {
    let may_be_read = cluster.read(|state, topology| {
        let configs = choices.iter().filter_map(|choice| state.volume(choice.volume));
        !absent_holders(topology, configs.filter(|config| config.is_shared())).is_empty()
    });
    if may_be_read {
        // An unreachable server may still serve reads under its lease.
        tokio::time::sleep(LEASE).await;
    }
    let results = join_all(choices.iter().map(|choice| reset(cluster, peers, choice))).await;
    cluster.refresh();
    fence(cluster, peers, &choices.iter().map(ResetChoice::volume).collect::<Vec<_>>()).await?;
    results.into_iter().collect()
}

async fn reset(cluster: &Cluster, peers: &PeerClient, choice: &ResetChoice) -> Result<(), Problem> {
    let id = choice.volume;
    let config = cluster.log.read_marks(|state, marks| marks.config(state, id).cloned());
    let config = config.ok_or_else(|| no_such_volume(id))?;
    // Check first, because choosing a set-aside replica swaps it with the one in service.
    require_shards(cluster, &config, choice, choice.base)?;
    if choice.is_second_copy {
        require_all_holders(cluster, &config)?;
    }
    let chosen: ChosenReplica = choice.send(cluster, peers, routes::CHOOSE_REPLICA).await?;
    require_shards(cluster, &config, choice, chosen.base)?;
    if choice.set_aside.is_some() && chosen.position.tip.epoch == Epoch::default() {
        set_others_aside(cluster, peers, &config, choice).await?;
    }
    let reset = Reset {
        id,
        member: Member { server: choice.server, run: chosen.run },
        position: chosen.position,
        above: chosen.epoch.max(Epoch(cluster.wall_ms())),
        coding: config.coding,
        keeps_coding: choice.is_current || chosen.base.is_some(),
    };
    let outcome = cluster.log.propose_desired(MarkChange::Reset(reset).into()).await?;
    if outcome != (Outcome::Changed { ids: vec![id] }) {
        return Err(conflict(format!("volume {id} has changed meanwhile: try again")));
    }
    tracing::warn!(
        "volume {id} continues with the replica on {} at an operator's request",
        choice.name
    );
    Ok(())
}

/// Fails while a holder of the volume is down, because [`set_others_aside`] would miss its replica.
fn require_all_holders(cluster: &Cluster, config: &VolumeConfig) -> Result<(), Problem> {
    let absent = cluster.read(|state, topology| {
        let mut holders = config.holders().map(|holder| holder.server);
        let is_down = |id| topology.server(id).is_none_or(|server| !server.is_alive);
        let absent = holders.find(|id| is_down(*id) && !is_forgotten(state, topology, *id));
        absent.map(|id| topology.name_of(id))
    });
    let Some(server) = absent else { return Ok(()) };
    let message = format!(
        "cannot continue with a second copy of volume {} while {server} is down: start that server, \
         or remove it with `dulse cluster forget`",
        config.id
    );
    Err(Problem::new(Code::Conflict, message))
}

/// Sets the volume's replicas on all other running servers aside. The log of imported files looks
/// the same whatever they hold, so those replicas would otherwise pass as equal to the chosen one.
async fn set_others_aside(
    cluster: &Cluster,
    peers: &PeerClient,
    config: &VolumeConfig,
    choice: &ResetChoice,
) -> Result<(), Problem> {
    let others: Vec<ResetChoice> = cluster.read(|state, topology| {
        let mut found = find_replicas(state, topology, config);
        found.retain(|it| it.set_aside().is_none() && it.server.id != choice.server);
        found.iter().map(|replica| ResetChoice::of(config.id, replica)).collect()
    });
    for other in others {
        other.send(cluster, peers, routes::SET_ASIDE_REPLICA).await?;
    }
    Ok(())
}

/// Fails if the chosen replica is a stub of shard generation `base` and too few shards are
/// available to read it.
fn require_shards(
    cluster: &Cluster,
    config: &VolumeConfig,
    choice: &ResetChoice,
    base: Option<GenerationId>,
) -> Result<(), Problem> {
    let (Some(base), survey) = (base, cluster.coding.survey()) else { return Ok(()) };
    let generation = config.coding.as_deref().and_then(|coding| coding.generation(base));
    let is_usable = if choice.is_current {
        survey.may_keep_only(config, choice.server)
    } else {
        generation.is_some_and(|generation| {
            // The survey of shards may still list a server that has stopped.
            let is_alive =
                |id| cluster.read(|_, topology| topology.server(id).is_some_and(|it| it.is_alive));
            let holders = generation.holders.iter().enumerate().filter(|(_, id)| is_alive(**id));
            let shards =
                holders.filter_map(|(number, _)| survey.view(config).shard(generation, number));
            shards.count() >= generation.code.data_shards()
        })
    };
    if is_usable {
        return Ok(());
    }
    Err(conflict(format!(
        "{} has only a stub of volume {}, whose shards are incomplete or no longer the volume's: start \
         their servers, choose another replica, or read its files with `dulse export`",
        choice.name, config.id
    )))
}

/// Sends the volumes' new epochs to every replica, so that the excluded replicas have stopped
/// serving when the command ends.
async fn fence(cluster: &Cluster, peers: &PeerClient, volumes: &[VolumeId]) -> Result<(), Problem> {
    let id = cluster.cluster_id()?;
    let requests = cluster.read_marks(|state, topology, marks| {
        configure_requests(state, topology, marks, id, volumes)
    });
    let sent = requests.values().map(|(address, request)| {
        peers.post(address, routes::CONFIGURE_REPLICA, request, CONFIGURE_LIMIT)
    });
    for error in join_all(sent).await.into_iter().filter_map(Result::err) {
        tracing::warn!("cannot send a volume's new configuration, will retry: {error}");
    }
    Ok(())
}

fn conflict(message: String) -> Problem {
    Problem::new(Code::Conflict, message)
}
