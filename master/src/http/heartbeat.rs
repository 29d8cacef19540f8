//! `/heartbeat` on the cluster port. Its query and the wrappers of its response carry what the released
//! messages have no fields for.

use axum::{
    Json,
    extract::{Query, State, rejection::QueryRejection},
    http::HeaderMap,
};
use dulse_shared::{
    net::{
        feature_level::caller_level,
        public_url::{HOST_PLACEHOLDER, with_host},
    },
    wire::{
        CatalogPosition, Code, FeatureLevel, FindingCode, Heartbeat, HeartbeatAnswer, Problem,
        Timeline, WithLevel, WithPosition, WithSettings,
    },
};
use serde::Deserialize;

use super::{
    cluster::{JsonBody, parsed},
    render::JsonReply,
    state::HttpState,
};
use crate::{
    cluster::rollback,
    cluster_state::roster::Claim,
    control::{
        enrollment,
        heartbeat::{self, Sender},
        reachability,
    },
    topology::{DirectoryFacts, ServerDetails},
};

/// The query of a heartbeat. Earlier releases send none of it. Lists are separated by commas.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Extras {
    timeline: Timeline,
    generation: u64,
    tokens: String,
    outdated_volumes: String,
    is_beside_master: bool,
    /// The device number of each directory.
    file_systems: String,
    free_bytes: String,
    trash_bytes: u64,
    certificate_expires_at_secs: Option<u64>,
    follows_request_host: bool,
}

impl Extras {
    fn claim(&self) -> Claim {
        let tokens = self.tokens.split(',').filter_map(|token| token.parse().ok()).collect();
        Claim { generation: self.generation, tokens }
    }

    fn facts(&self) -> DirectoryFacts {
        let ids = self.outdated_volumes.split(',').filter_map(|id| id.parse().ok());
        DirectoryFacts { is_beside_master: self.is_beside_master, outdated_volumes: ids.collect() }
    }

    fn devices(&self) -> Option<Vec<u64>> {
        self.file_systems.split(',').map(|device| device.parse().ok()).collect()
    }

    fn details(&self) -> ServerDetails {
        ServerDetails {
            free_bytes: self.free_bytes.split(',').map_while(|bytes| bytes.parse().ok()).collect(),
            trash_bytes: self.trash_bytes,
            certificate_expires_at_secs: self.certificate_expires_at_secs,
        }
    }
}

type HeartbeatResponse = WithSettings<WithPosition<WithLevel<HeartbeatAnswer>>>;

pub(super) async fn heartbeat(
    State(state): State<HttpState>,
    headers: HeaderMap,
    seen: Result<Query<CatalogPosition>, QueryRejection>,
    Query(extras): Query<Extras>,
    body: JsonBody<Heartbeat>,
) -> JsonReply<HeartbeatResponse> {
    let mut heartbeat: Heartbeat = parsed(body, "heartbeat")?;
    if extras.follows_request_host {
        heartbeat.public_url = with_host(&heartbeat.public_url, HOST_PLACEHOLDER);
    }
    if !heartbeat.access.is_empty() && heartbeat.access != state.access {
        let sentence = "the --jwt-*, --tls-* or --s3-only settings differ from this master's, so \
                        clients may be rejected or admitted without a token: use the same \
                        settings on all servers";
        heartbeat.warnings.push(FindingCode::OtherAccess.warning(sentence));
    }
    heartbeat::check_cluster(&state.cluster, &heartbeat)?;
    let witness = format!("volume server {}", heartbeat.url);
    if let Some(reason) = state.cluster.log.check_timeline(&witness, extras.timeline) {
        return Err(Problem::new(Code::Conflict, reason));
    }
    let level = state.cluster.feature_level();
    level.admit(&witness, caller_level(&headers))?;
    // Before its volumes can be picked, so that no assignment reuses a key that they hold.
    state.assigner.keys.keep_above(heartbeat.max_key);
    state.relay.spools.respect_reserves(&heartbeat.dirs);
    let (server, seen) = (heartbeat.server, seen.ok().map(|seen| seen.0));
    let tenure = rollback::examine(&state.cluster, seen).await;
    let probed = reachability::probe_newcomer(&state.cluster, &state.peers, &heartbeat).await;
    let sender = Sender { claim: extras.claim(), facts: extras.facts(), probed };
    let message = heartbeat::receive(&state.cluster, heartbeat, sender).await?;
    let devices = extras.devices().unwrap_or_default();
    state.cluster.update_topology(|topology, _| {
        topology.note_details(server, extras.details());
        ((), topology.note_file_systems(server, devices))
    });
    let (feature_level, codes_by_default) =
        state.cluster.log.read(|state| (state.feature_level, state.codes_by_default));
    let codes_by_default = (feature_level >= FeatureLevel::CONVERGENCE).then_some(codes_by_default);
    let message = WithLevel { message, feature_level };
    let catalog_position =
        tenure.and_then(|tenure| rollback::position_for(&state.cluster, tenure, server, seen));
    let mut response =
        WithSettings::new(WithPosition { message, catalog_position }, codes_by_default);
    state.cluster.read(|_, topology| {
        response.run_token = enrollment::token_of(topology, server);
        let avoided = topology.server(server).filter(|server| server.is_avoided);
        let unreachable = avoided.and_then(|server| server.unreachable.as_ref());
        response.unreachable = unreachable.map(|it| it.reason.clone());
    });
    Ok(Json(response.on(state.cluster.log.desired().timeline)))
}
