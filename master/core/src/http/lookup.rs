//! Locates a volume: `/dir/lookup` as JSON, and `/{fid}` as a redirect.

use std::{sync::Arc, time::Duration};

use axum::{
    Json, Router,
    body::Body,
    extract::{Query, Request, State},
    http::{HeaderMap, HeaderValue, StatusCode, Uri, header, request::Parts, uri::PathAndQuery},
    response::Response,
};
use dulse_shared::{
    id::{Fid, VolumeId},
    net::{
        gateway::Caller,
        public_url::{HOST_PLACEHOLDER, direct_address, is_proxy_location, with_host},
        route::TypedRouter,
        routes,
        token::{TokenKeys, bearer},
    },
    wire::{
        Code, DownloadLinkResponse, Epoch, FindingCode, Location, LookupResponse, Neighbour,
        PeerLocation, PeerLookup, Problem, queries::LookupQuery,
    },
};
use rand::seq::{IndexedRandom, SliceRandom};
use serde::Serialize;

use super::{
    client_location::for_client,
    download_links,
    params::Params,
    render::{JsonReply, Reply, no_route},
    state::HttpState,
    upload_links::link_url,
};
use crate::{
    assign::has_detour,
    cluster::Cluster,
    health::disks::with_escaped,
    placement::LocationFilter,
    topology::addresses::no_such_volume,
    volume_layout::{Layouts, PlacedVolume, ServerLocation},
};

/// How long a lookup waits for a volume's server to report. Servers report twice a second, and
/// retry every 100 ms while a master is down.
const HOLDER_WAIT: Duration = Duration::from_secs(1);

/// The response to `/dir/lookup` with `verbose=true`. It is separate because strict clients would
/// reject extra fields in the plain response.
#[derive(Serialize)]
struct VerboseLookup {
    #[serde(rename = "volumeId")]
    volume_id: String,
    epoch: Epoch,
    /// The token for the volume server, if it needs one.
    #[serde(skip_serializing_if = "String::is_empty")]
    auth: String,
    locations: Vec<VerboseLocation>,
}

#[derive(Serialize)]
struct VerboseLocation {
    #[serde(flatten)]
    location: Location,
    #[serde(rename = "dataCenter")]
    data_center: String,
    rack: String,
}

/// Returns the live members of `volumeId` (a number or a whole fid) or `fileId`, shuffled. With `expires`,
/// returns a download link instead.
pub(super) async fn lookup(State(state): State<HttpState>, request: Request) -> Reply {
    let (head, body) = request.into_parts();
    let params = Params::read(head.uri.query(), &head.headers, body).await?;
    let id = volume_of(subject(&params)?)?;
    let link = download_links::sign(&state, &head, &params)?;
    let layouts = layouts_with(&state.cluster, id).await;
    let volume = available(&state.cluster, &layouts, id)?;
    let mut holders: Vec<&ServerLocation> = volume.holders.iter().map(AsRef::as_ref).collect();
    holders.shuffle(&mut rand::rng());
    let lookup = || LookupResponse {
        volume_id: id.to_string(),
        locations: holders.iter().map(|place| for_client(place, &head.headers)).collect(),
    };
    if let Some((fid, token)) = link {
        let lookup = lookup();
        let first = lookup.locations.first().ok_or_else(|| unavailable(&state.cluster, id))?;
        let download_url = link_url(&state, &first.public_url, fid, &token);
        return params.reply(&DownloadLinkResponse { lookup, download_url });
    }
    let auth = token_for(&state, &head, &params)?;
    if params.flag("verbose")? {
        return params.reply(&verbose(id, volume, &holders, &head.headers, auth));
    }
    let mut response = params.reply(&lookup())?;
    response.headers_mut().extend(bearer(&auth));
    Ok(response)
}

/// Locates `volumeId` for a volume server that forwards a request. With `write`, the primary comes first.
pub(super) async fn lookup_for_peer(
    State(state): State<HttpState>,
    Query(LookupQuery { volume: id, write }): Query<LookupQuery>,
) -> JsonReply<PeerLookup> {
    let mut locations = peer_locations(&state.cluster, id).await?;
    if !write {
        locations.shuffle(&mut rand::rng());
    }
    Ok(Json(PeerLookup { volume_id: id.to_string(), locations }))
}

/// The addresses of a volume's live members, the primary first.
pub(super) async fn peer_locations(
    cluster: &Cluster,
    id: VolumeId,
) -> Result<Vec<PeerLocation>, Problem> {
    let holders = holders(cluster, id).await?;
    Ok(cluster.read(|_, topology| {
        let peer = |place: &Arc<ServerLocation>| {
            let cluster_url = topology.server(place.server)?.cluster_url.clone();
            Some(PeerLocation { public: for_peer(place), cluster_url })
        };
        holders.iter().filter_map(peer).collect()
    }))
}

/// The token of a lookup, or an empty text if it has none. Only a trusted client gets one. Any other
/// is refused if it has asked for the token, and else gets the locations alone.
fn token_for(state: &HttpState, head: &Parts, params: &Params) -> Result<String, Problem> {
    let TokenKeys { write, read, .. } = &state.tokens;
    let is_for_read = params.flag("read")?;
    let key = if is_for_read { read } else { write };
    // A volume id alone gets no token.
    let Some((key, fid)) = key.as_ref().zip(subject(params)?.parse::<Fid>().ok()) else {
        return Ok(String::new());
    };
    if is_for_read || params.flag("verbose")? {
        state.require_trust(head, "getting a token for a stored file")?;
    } else if !state.is_trusted(head) {
        return Ok(String::new());
    }
    Ok(key.sign(fid, state.cluster.clock.wall_secs()))
}

/// Returns the router for [`routes::DETOUR`], where a gateway asks whether to restart an upload to a
/// stalled volume elsewhere.
pub fn detour_route() -> Router<HttpState> {
    Router::new().get(routes::DETOUR, detour)
}

async fn detour(State(state): State<HttpState>, Query(query): Query<LookupQuery>) -> Json<bool> {
    Json(has_detour(&state.cluster, query.volume, &LocationFilter::default()))
}

/// Lists all volume servers, including dead ones. Volume servers use the list to search each other
/// for a volume while no master responds.
pub(super) async fn volume_servers(State(state): State<HttpState>) -> Json<Vec<Neighbour>> {
    Json(state.cluster.read(|_, topology| topology.servers().map(|it| it.as_neighbour()).collect()))
}

/// Redirects a request for a fid, with any method, to a live member's public address. The path and
/// query are preserved.
pub(super) async fn redirect(state: &HttpState, uri: &Uri, headers: &HeaderMap) -> Reply {
    let path = uri.path();
    let fid = fid_in(path)?;
    state.check_fid_api(Caller::Public)?;
    let layouts = layouts_with(&state.cluster, fid.volume).await;
    let volume = available(&state.cluster, &layouts, fid.volume)?;
    let place = volume.holders.choose(&mut rand::rng());
    let place = place.ok_or_else(|| unavailable(&state.cluster, fid.volume))?;
    let asked = uri.path_and_query().map_or(path, PathAndQuery::as_str);
    let Location { url, public_url } = for_client(place, headers);
    let target = state.relay.http.url(direct_address(&url, &public_url), asked);
    let target = HeaderValue::from_bytes(target.as_bytes()).map_err(|_| {
        let message = format!(
            "cannot redirect to the volume server: its public address {:?} is not valid in a \
             Location header",
            place.public_url
        );
        Problem::new(Code::Internal, message)
    })?;
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    response.headers_mut().insert(header::LOCATION, target);
    Ok(response)
}

/// Returns the live members of a volume, or fails if it has none.
pub async fn holders(cluster: &Cluster, id: VolumeId) -> Result<Vec<Arc<ServerLocation>>, Problem> {
    let layouts = layouts_with(cluster, id).await;
    Ok(available(cluster, &layouts, id)?.holders.to_vec())
}

/// Parses the fid in a request path. A path without a comma is reported as an unknown route rather
/// than an invalid fid.
pub(super) fn fid_in(path: &str) -> Result<Fid, Problem> {
    let decoded = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
    let name = decoded.trim_start_matches('/');
    if !name.contains(',') {
        return Err(no_route(path));
    }
    let text = name.rsplit_once('.').map_or(name, |(fid, _extension)| fid);
    text.parse()
        .map_err(|error| Problem::new(Code::BadFid, format!("invalid fid {name:?}: {error}")))
}

fn subject(params: &Params) -> Result<&str, Problem> {
    let asked = params.value("fileId").or_else(|| params.value("volumeId"));
    asked.ok_or_else(|| {
        let message =
            "missing required parameter volumeId or fileId, for example /dir/lookup?volumeId=3";
        Problem::new(Code::BadRequest, message)
    })
}

fn volume_of(text: &str) -> Result<VolumeId, Problem> {
    let (volume, _) = text.split_once(',').unwrap_or((text, ""));
    volume.parse().map_err(|error| {
        Problem::new(Code::VolumeNotFound, format!("volume lookup failed: {error}"))
    })
}

/// Returns the current layouts, after a short wait if they may be about to list a replica of the
/// volume.
async fn layouts_with(cluster: &Cluster, id: VolumeId) -> Arc<Layouts> {
    let is_held =
        |layouts: &Layouts| layouts.volumes.get(&id).is_some_and(|v| !v.holders.is_empty());
    let present = cluster.layouts();
    if is_held(&present) || !cluster.awaits_holder(id) {
        return present;
    }
    let mut layouts = cluster.watch_layouts();
    // After the timeout, the volume counts as absent.
    let _ = tokio::time::timeout(HOLDER_WAIT, layouts.wait_for(|layouts| is_held(layouts))).await;
    cluster.layouts()
}

fn available<'a>(
    cluster: &Cluster,
    layouts: &'a Layouts,
    id: VolumeId,
) -> Result<&'a PlacedVolume, Problem> {
    let Some(volume) = layouts.volumes.get(&id) else {
        // A master that has not joined yet knows no volume, and must not report it as absent.
        cluster.cluster_id()?;
        if may_be_behind(cluster, id) {
            let message = format!(
                "this master has not learned of volume {id} from the leader yet: try again"
            );
            return Err(Problem::new(Code::NotReady, message));
        }
        if let Some(doubt) = may_be_lost(cluster, id) {
            let message = format!("the masters have no record of volume {id}, but {doubt}");
            return Err(Problem::new(Code::VolumeUnavailable, message));
        }
        return Err(no_such_volume(id));
    };
    if volume.holders.is_empty() {
        return Err(unavailable(cluster, id));
    }
    Ok(volume)
}

/// Whether this follower may not have learned of the volume yet: a server reports it, or it may
/// have been created since the last contact with a leader. A client would mistake a 404 for a
/// completed delete.
fn may_be_behind(cluster: &Cluster, id: VolumeId) -> bool {
    let may_be_newer = || {
        cluster.log.leadership().leader.is_none()
            && cluster.log.read(|state| id.as_u32() >= state.next_volume_id)
    };
    !cluster.log.leads() && (is_reported(cluster, id) || may_be_newer())
}

/// Why the volume may exist although the masters have no record of it, as after their state was
/// restored or lost. `None` if there is no sign of that.
fn may_be_lost(cluster: &Cluster, id: VolumeId) -> Option<String> {
    if is_reported(cluster, id) {
        return Some("a volume server reports it: see `dulse status`".to_owned());
    }
    let lost = || cluster.log.finding(FindingCode::MastersLost);
    cluster.log.stray().cloned().or_else(lost).map(|finding| finding.sentence)
}

/// Whether a running server has files of the undeleted volume, even if they are unusable or the
/// server is refused.
fn is_reported(cluster: &Cluster, id: VolumeId) -> bool {
    cluster.read(|state, topology| {
        let has_files =
            topology.alive().any(|it| it.volumes.contains_key(&id) || it.has_unusable_files(id))
                || topology.copies.iter().any(|copy| copy.volumes.contains(&id));
        has_files && !state.deleted.contains(id)
    })
}

fn unavailable(cluster: &Cluster, id: VolumeId) -> Problem {
    let cause = cluster.read(|_, topology| {
        topology.alive().find_map(|server| {
            let volume = server.unserved.iter().find(|volume| volume.id == id)?;
            let reason = with_escaped(&volume.reason, &volume.collection);
            Some(format!("server {} has a replica but cannot serve it: {reason}", server.url))
        })
    });
    let message = match cause {
        Some(cause) => format!("volume {id} is unavailable: {cause}"),
        None => format!(
            "volume {id} is unavailable: no server with a current replica is connected; `dulse status` \
             names the cause and the remedy"
        ),
    };
    Problem::new(Code::VolumeUnavailable, message)
}

/// A server's addresses for a lookup by another volume server, which replaces the host placeholder
/// for its own client. That server only
/// redirects to the public URL, so it gets no proxy's location.
fn for_peer(place: &ServerLocation) -> Location {
    let public_url = if is_proxy_location(&place.public_url) {
        place.url.clone()
    } else if place.follows_request_host {
        with_host(&place.public_url, HOST_PLACEHOLDER)
    } else {
        place.public_url.clone()
    };
    Location { url: place.url.clone(), public_url }
}

fn verbose(
    id: VolumeId,
    volume: &PlacedVolume,
    holders: &[&ServerLocation],
    headers: &HeaderMap,
    auth: String,
) -> VerboseLookup {
    let verbose_location = |place: &&ServerLocation| VerboseLocation {
        location: for_client(place, headers),
        data_center: place.data_center.clone(),
        rack: place.rack.clone(),
    };
    VerboseLookup {
        volume_id: id.to_string(),
        epoch: volume.epoch,
        auth,
        locations: holders.iter().map(verbose_location).collect(),
    }
}
