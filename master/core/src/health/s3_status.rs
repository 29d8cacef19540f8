//! The status of S3's background work and of its catalog, as gateways last published it in the
//! embedded catalog.

use std::time::Duration;

use dulse_catalog::placement::{
    DATA_LOSS_KEY, FAULT_KEY, Fault, MIGRATION_KEY, PLACEMENT_KEY, Placement, State,
};
use dulse_master_raft::finding::Finding;
use dulse_shared::{
    duration::in_words,
    plural::listed,
    wire::{FindingCode, S3Status, bounded_sentence},
};

use crate::cluster::{Cluster, upgrade::GATEWAY_REPORT_WAIT};

/// The maximum number of findings that are taken from a gateway's status. A gateway publishes one
/// for each kind of problem.
const MAX_FINDINGS: usize = 32;
/// How long a gateway's catalog fault is shown without being renewed. After that, the gateway is
/// assumed to have stopped.
const FAULT_LIFETIME_MS: u64 = 30_000;

/// The age at which the published S3 status counts as stale. A gateway measures it every 15
/// seconds, which can take long in a large catalog.
const STALE_AFTER: Duration = Duration::from_secs(120);

/// Whether the published S3 status is recent, and from a gateway that is still running. A gateway
/// that has stopped may have queued more work after its last measurement.
pub(super) fn is_current(cluster: &Cluster) -> bool {
    let now = cluster.clock.boot();
    cluster.gateways.is_measuring(now)
        && cluster.gateways.status_age(now).is_some_and(|age| age < STALE_AFTER)
}

/// The notice to show when the published S3 status is out of date.
pub(super) fn staleness(cluster: &Cluster) -> Option<Finding> {
    let now = cluster.clock.boot();
    let uptime = Some(now.since(cluster.started)).filter(|uptime| *uptime >= GATEWAY_REPORT_WAIT);
    let age = cluster.gateways.status_age(now).or(uptime)?;
    cluster.log.catalog_row(S3Status::KEY).is_some().then(|| {
        let sentence = format!(
            "no S3 gateway has measured garbage collection, events and replication for at least {}, so \
             their state is unknown: start a gateway of this version, or see its log",
            in_words(age.as_secs())
        );
        Finding::new(FindingCode::S3StatusStale, sentence)
    })
}

/// Reads the S3 status from this master's own copy of the catalog. `None` until a gateway has
/// published one. Do not call it inside [`Cluster::read`].
pub(crate) fn read(cluster: &Cluster) -> Option<S3Status> {
    let row = cluster.log.catalog_row(S3Status::KEY)?;
    let mut status = serde_json::from_str(&row.value).unwrap_or_else(|error| {
        let message = format!(
            "the status that an S3 gateway published is invalid ({error}), so the state of S3 is unknown: \
             run the same version on all servers"
        );
        S3Status {
            findings: vec![(FindingCode::S3StatusInvalid.as_str().to_owned(), message)],
            ..S3Status::default()
        }
    });
    status.findings.truncate(MAX_FINDINGS);
    for (_, message) in &mut status.findings {
        *message = bounded_sentence(message);
    }
    Some(status)
}

/// The findings in the S3 `status`, plus those about catalog migration, catalog faults, lost
/// data and old gateways. All have the verdict "at risk". Do not call it inside [`Cluster::read`].
pub(crate) fn findings(cluster: &Cluster, status: Option<&S3Status>) -> Vec<Finding> {
    let published = status.iter().flat_map(|status| &status.findings);
    let published = published.map(|(code, message)| Finding::reported(code, message));
    let own = [migration(cluster), fault(cluster), data_loss(cluster), old_gateways(cluster)];
    published.chain(own.into_iter().flatten()).collect()
}

fn old_gateways(cluster: &Cluster) -> Option<Finding> {
    let old = cluster.gateways.below(cluster.feature_level(), cluster.clock.boot());
    (!old.is_empty()).then(|| {
        let sentence = format!(
            "the S3 gateway at {} runs an earlier release, and can serve no request: upgrade it",
            listed(&old, 3, ", ")
        );
        Finding::new(FindingCode::S3StatusInvalid, sentence)
    })
}

fn data_loss(cluster: &Cluster) -> Option<Finding> {
    let message = "an S3 volume was given up, so objects may be unreadable: restore the volume from a \
                   backup, or upload again or delete the objects that `dulse s3 check` names; then run it again";
    let row = cluster.log.catalog_row(DATA_LOSS_KEY);
    row.map(|_| Finding::new(FindingCode::S3DataLost, message))
}

fn migration(cluster: &Cluster) -> Option<Finding> {
    let row = cluster.log.catalog_row(PLACEMENT_KEY)?;
    let back_end: Placement = serde_json::from_str(&row.value).ok()?;
    let state = match back_end.state {
        State::Frozen => "S3 writes are paused while the catalog is migrated",
        State::Receiving => "a migration of the S3 catalog to the masters is unfinished",
        State::Current if cluster.log.catalog_row(MIGRATION_KEY).is_some() => {
            "a migration of the S3 catalog to PostgreSQL is unfinished"
        }
        State::Current | State::Retired => return None,
    };
    let message = format!(
        "{state}: if `dulse s3 catalog migrate` is not running, run it again, or cancel it with --abort"
    );
    Some(Finding::new(FindingCode::S3CatalogMigrating, message))
}

fn fault(cluster: &Cluster) -> Option<Finding> {
    let row = cluster.log.catalog_row(FAULT_KEY)?;
    let Fault { gateway, refusal, at_ms } = serde_json::from_str(&row.value).ok()?;
    let (code, message) = match refusal {
        Some(reason) => (
            FindingCode::S3CatalogRefused,
            format!("the S3 gateway {gateway} is refused: {reason}"),
        ),
        None => (
            FindingCode::S3CatalogUnavailable,
            format!(
                "the S3 gateway {gateway} cannot use the catalog's database: check the database, and the \
                 gateway's log for the cause"
            ),
        ),
    };
    (cluster.wall_ms().abs_diff(at_ms) < FAULT_LIFETIME_MS)
        .then(|| Finding::new(code, bounded_sentence(&message)))
}

/// The notice about gateways whose access logs drop lines.
pub(super) fn log_notice(cluster: &Cluster) -> Option<Finding> {
    let dropping = cluster.gateways.reporting(|it| it.drops_log_lines, cluster.clock.boot());
    let gateways = Vec::from_iter(dropping);
    (!gateways.is_empty()).then(|| {
        let sentence = format!(
            "the S3 access log of {} has dropped lines in the last ten minutes, because its disk is \
             nearly full or too slow: delete old logs, or move --s3-access-log to another disk",
            listed(&gateways, 3, ", ")
        );
        Finding::new(FindingCode::S3LogDropping, sentence)
    })
}

/// The notice about gateways that serve doubtful hosts. It names no host, which would reveal a
/// bucket's name to visitors.
pub(super) fn host_notice(cluster: &Cluster) -> Option<Finding> {
    let serving = cluster.gateways.reporting(|it| it.serves_doubtful_hosts, cluster.clock.boot());
    let gateways = Vec::from_iter(serving);
    (!gateways.is_empty()).then(|| {
        let sentence = format!(
            "the S3 gateway at {} has served requests that may have reached the wrong bucket, because \
             their host name begins with a bucket's name: see its log, and set --s3-domain before \
             such requests are refused",
            listed(&gateways, 3, ", ")
        );
        Finding::new(FindingCode::S3HostDoubtful, sentence)
    })
}
