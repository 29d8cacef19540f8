//! Stores one needle for `/submit`, in one volume after another.

use std::time::Duration;

use axum::http::HeaderMap;
use dulse_shared::{
    backoff::doubled,
    id::VolumeId,
    net::gateway::Caller,
    wire::{Code, Problem, UploadResponse, chunk_mark::UploadId},
};

use super::leftovers::Leftovers;
use crate::{
    assign::{AssignRequest, Assignment, has_detour},
    cluster::deaths::member_dies,
    http::{
        relay::{Target, Upload},
        state::HttpState,
    },
};

/// The maximum number of volumes that one upload is offered to. When a server dies, half of all
/// volumes may refuse writes until the masters notice.
const MAX_VOLUMES_TRIED: usize = 7;
/// The pause before the second volume is tried. It doubles each time, to 0.6 s in total.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
/// The maximum number of times that one upload finds its key in use.
const MAX_TAKEN_KEYS: usize = 8;
/// The maximum number of keys that an upload skips after a key in use. It is many times what a stranger
/// can store between two heartbeats, after which the masters assign above those keys.
const MAX_SKIPPED_KEYS: u64 = 1 << 16;
/// How often an unfinished upload checks whether it should leave a stalled disk.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What a client has asked for, apart from the body.
#[derive(Clone, Copy)]
pub(super) struct Submission<'a> {
    pub(super) state: &'a HttpState,
    pub(super) wanted: &'a AssignRequest,
    pub(super) headers: &'a HeaderMap,
    pub(super) query: &'a str,
    /// The parameter `ts`.
    pub(super) stamp: Option<&'a str>,
    /// The large upload of which this is one chunk.
    pub(super) chunk_of: Option<UploadId>,
}

/// The failed attempts of one upload.
#[derive(Default)]
pub(super) struct Failures {
    /// The volumes to avoid.
    volumes: Vec<VolumeId>,
    /// The number of keys that were in use. That is no fault of their volumes, and avoiding those
    /// would let a stranger make the cluster create more.
    taken_keys: usize,
}

impl Failures {
    /// Whether another fid may accept an upload that failed this way.
    pub(super) fn allow_retry_after(&self, problem: &Problem) -> bool {
        if is_key_taken(problem) {
            self.taken_keys < MAX_TAKEN_KEYS
        } else {
            is_volume_at_fault(problem) && self.allow_another_volume()
        }
    }

    fn allow_another_volume(&self) -> bool {
        self.volumes.len() + 1 < MAX_VOLUMES_TRIED
    }

    /// Records a failure, and pauses if its volume was the cause.
    pub(super) async fn note(&mut self, volume: VolumeId, problem: &Problem) {
        if is_key_taken(problem) {
            self.taken_keys += 1;
        } else {
            tokio::time::sleep(doubled(FIRST_PAUSE, self.volumes.len() as u32, Duration::MAX))
                .await;
            self.volumes.push(volume);
        }
    }

    /// Assigns the fid for another attempt.
    pub(super) async fn assign_next(
        &self,
        state: &HttpState,
        wanted: &AssignRequest,
    ) -> Result<Assignment, Problem> {
        let skipped_keys =
            if self.taken_keys > 0 { rand::random_range(1..=MAX_SKIPPED_KEYS) } else { 0 };
        // The local server may be the one that fails.
        let anywhere = AssignRequest { local_server: None, skipped_keys, ..wanted.clone() };
        assign(state, &anywhere, &self.volumes).await
    }
}

/// Sends an upload to one volume after another until one stores it. `leftovers` gets the fid of every
/// attempt that may have stored a needle, including the last.
pub(super) async fn send_to_any(
    submission: Submission<'_>,
    upload: &mut Upload<'_>,
    leftovers: &Leftovers<'_>,
) -> Result<(Assignment, UploadResponse), Problem> {
    let Submission { state, wanted, .. } = submission;
    let mut failures = Failures::default();
    let mut assignment = assign(state, wanted, &[]).await?;
    loop {
        let volume = assignment.fid.volume;
        leftovers.note(assignment.fid);
        let target = target(submission, &assignment);
        let can_rewind = upload.rewind_test();
        let detour = async {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                if can_rewind() && has_detour(&state.cluster, volume, &wanted.location) {
                    return;
                }
            }
        };
        let sent = tokio::select! {
            sent = state.relay.send(&target, upload) => sent,
            server = member_dies(&state.cluster, volume, target.place.server) => Err(died(&server)),
            () = detour, if failures.allow_another_volume() => Err(stalled(volume)),
        };
        let problem = match sent {
            Ok(stored) => return Ok((assignment, stored)),
            Err(problem) => problem,
        };
        if problem.code != Code::WriteUnknown {
            leftovers.forget(assignment.fid);
        }
        if !failures.allow_retry_after(&problem) {
            return Err(problem);
        }
        if !upload.rewind().await {
            return Err(not_spooled(problem));
        }
        failures.note(volume, &problem).await;
        assignment = match failures.assign_next(state, wanted).await {
            // Volumes may still take smaller uploads, so this upload's own error is more
            // informative.
            Err(_) if !upload.is_small() => return Err(problem),
            assigned => assigned?,
        };
    }
}

/// Assigns a fid for `/submit`. It waits for a leader twice as long as `/dir/assign` does, because
/// a retry costs the client a whole upload.
async fn assign(
    state: &HttpState,
    wanted: &AssignRequest,
    avoid: &[VolumeId],
) -> Result<Assignment, Problem> {
    match state.assign(Caller::Public, wanted, avoid).await {
        Err(problem) if problem.code == Code::NoLeader => {
            state.assign(Caller::Public, wanted, avoid).await
        }
        assigned => assigned,
    }
}

fn died(server: &str) -> Problem {
    let message = format!(
        "volume server {server} stopped responding during the upload: upload the file again to \
         get a new fid"
    );
    Problem::new(Code::WriteUnknown, message)
}

fn stalled(volume: VolumeId) -> Problem {
    let message = format!(
        "a disk of volume {volume} stalled during the upload: upload the file again to get a new fid"
    );
    Problem::new(Code::WriteUnknown, message)
}

fn not_spooled(Problem { code, message }: Problem) -> Problem {
    let cause = "no other volume was tried, because the master had no space for a copy";
    Problem::new(code, format!("{message} ({cause})"))
}

/// Whether an upload has failed because its volume knows its key. Anyone can store under the next one.
fn is_key_taken(problem: &Problem) -> bool {
    matches!(problem.code, Code::CookieMismatch | Code::Untrusted)
}

/// Whether another volume may accept an upload that failed this way.
fn is_volume_at_fault(problem: &Problem) -> bool {
    matches!(
        problem.code,
        Code::VolumeReadOnly
            | Code::VolumeFull
            | Code::VolumeUnavailable
            | Code::NotReady
            | Code::WriteUnknown
    )
}

fn target<'a>(submission: Submission<'a>, assignment: &'a Assignment) -> Target<'a> {
    let Submission { state, headers, query, stamp, chunk_of, .. } = submission;
    let fid = assignment.fid;
    let now_secs = state.cluster.clock.wall_secs();
    let token = state.tokens.write.as_ref().and_then(|key| key.header(fid, now_secs));
    let place = &assignment.place;
    let cluster_port = if state.cluster.access.trusted_uploads_only() {
        let address = state.cluster.read(|_, topology| {
            topology.server(place.server).map(|server| server.cluster_url.clone())
        });
        address.map(|address| (&state.peers, address))
    } else {
        None
    };
    Target { place, fid, stamp, chunk_of, query, headers, token, cluster_port }
}
