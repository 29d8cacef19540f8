//! Prepares for `dulse volume restore` when all of a volume's replicas are out of service. The
//! backup may be older or newer than those replicas, so they are set aside.

use std::time::Duration;

use dulse_master_core::{
    cluster::Cluster,
    topology::replicas::{FoundReplica, find_replicas, needs_sidecar},
};
use dulse_shared::{
    id::VolumeId,
    net::{peer::PeerClient, routes},
    shell::ShellCommand,
    wire::{Code, Condition, Problem, RestoreVolume},
};

use super::reset::ResetChoice;

/// The maximum wait for a server to report that it has set its replica aside, which it normally
/// does at once.
const REPORT_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Sets aside a volume's out-of-service replicas before a restore. Requires `--may-lose` if the
/// volume could continue from one of them. The caller must hold [`Cluster::decisions`].
pub(crate) async fn set_aside_unused_replicas(
    cluster: &Cluster,
    peers: &PeerClient,
    RestoreVolume { volume, may_lose, .. }: &RestoreVolume,
) -> Result<(), Problem> {
    let id = volume.id;
    let config = cluster.log.read_marks(|state, marks| marks.config(state, id).cloned());
    let config = config.filter(|it| (&it.collection, it.ttl) == (&volume.collection, volume.ttl));
    let Some(config) = config else {
        return Ok(());
    };
    let unused = unused_replicas(cluster, id, |it| (ResetChoice::of(id, it), refusal(id, it)));
    for (choice, refusal) in &unused {
        if !may_lose && !choice.lacks_shards(cluster, peers, &config).await {
            return Err(Problem::new(Code::Conflict, refusal.clone()));
        }
    }
    for (choice, _) in &unused {
        choice.send(cluster, peers, routes::SET_ASIDE_REPLICA).await?;
    }
    let began = cluster.clock.boot();
    while let Some(name) = leaving_replica(cluster, id) {
        if cluster.clock.since(began) > REPORT_WAIT {
            let message = format!("{name} still reports its replica of volume {id}: try again");
            return Err(Problem::new(Code::Conflict, message));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Names a replica that a restore would still find in place, if any. That includes one whose files
/// are being moved, which is reported as deleted.
fn leaving_replica(cluster: &Cluster, id: VolumeId) -> Option<String> {
    let unused = unused_replicas(cluster, id, |it| it.name()).into_iter().next();
    unused.or_else(|| {
        cluster.read(|_, topology| {
            let moving = topology.alive().find(|server| {
                server.volumes.get(&id).is_some_and(|it| it.condition == Condition::Deleted)
            });
            moving.map(|server| server.url.clone())
        })
    })
}

/// Maps `view` over the volume's out-of-service replicas that are not set aside, best first.
/// Returns nothing while any replica is in service.
fn unused_replicas<T>(
    cluster: &Cluster,
    id: VolumeId,
    view: impl Fn(&FoundReplica<'_>) -> T,
) -> Vec<T> {
    cluster.read_marks(|state, topology, marks| {
        let found = marks.config(state, id).map(|config| find_replicas(state, topology, config));
        let mut found =
            found.filter(|it| !it.iter().any(FoundReplica::is_current)).unwrap_or_default();
        // The files of an interrupted restore have no sidecar yet.
        found.retain(|it| it.set_aside().is_none() && (it.has_sidecar || needs_sidecar(marks, id)));
        found.iter().map(&view).collect()
    })
}

fn refusal(id: VolumeId, replica: &FoundReplica<'_>) -> String {
    format!(
        "cannot restore volume {id}: it has a replica that is not in service, {replica}. Continue with that by \
         `{}`, or pass --may-lose to set it aside",
        ShellCommand::new("dulse volume repair")
            .arg(id.to_string())
            .option("--from", replica.name())
    )
}
