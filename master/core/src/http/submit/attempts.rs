//! Stores one needle for `/submit`, in one volume after another.

use std::time::Duration;

use axum::http::HeaderMap;
use dulse_shared::{
    backoff::doubled,
    id::{Fid, VolumeId},
    net::gateway::Caller,
    wire::{Code, Problem, UploadResponse},
};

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
pub(super) const MAX_VOLUMES_TRIED: usize = 7;
/// The pause before the second volume is tried. It doubles each time, to 0.6 s in total.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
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
}

/// Sends an upload to one volume after another until one stores it. The client never learns the fid
/// of a failed attempt, so it does no harm if that write took effect.
///
/// `note` is called with each fid before it is written.
pub(super) async fn send_to_any(
    submission: Submission<'_>,
    upload: &mut Upload<'_>,
    note: impl Fn(Fid),
) -> Result<(Assignment, UploadResponse), Problem> {
    let Submission { state, wanted, .. } = submission;
    let mut failed = Vec::new();
    let mut assignment = assign(state, wanted, &failed).await?;
    loop {
        let volume = assignment.fid.volume;
        note(assignment.fid);
        let target = target(submission, &assignment);
        let is_last = failed.len() + 1 == MAX_VOLUMES_TRIED;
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
            () = detour, if !is_last => Err(stalled(volume)),
        };
        let problem = match sent {
            Ok(stored) => return Ok((assignment, stored)),
            Err(problem) => problem,
        };
        if !may_be_sent_again(&problem) || is_last {
            return Err(problem);
        }
        if !upload.rewind().await {
            return Err(not_spooled(problem));
        }
        pause_after(&failed).await;
        failed.push(volume);
        // The local server may be the one that fails.
        let anywhere = AssignRequest { local_server: None, ..wanted.clone() };
        assignment = match assign(state, &anywhere, &failed).await {
            // Volumes may still take smaller uploads, so this upload's own error is more
            // informative.
            Err(_) if matches!(upload, Upload::Streamed { .. }) => return Err(problem),
            assigned => assigned?,
        };
    }
}

pub(super) async fn pause_after(failed: &[VolumeId]) {
    tokio::time::sleep(doubled(FIRST_PAUSE, failed.len() as u32, Duration::MAX)).await;
}

/// Assigns a fid for `/submit`. It waits for a leader twice as long as `/dir/assign` does, because
/// a retry costs the client a whole upload.
pub(super) async fn assign(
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

/// Whether another volume may accept an upload that failed this way.
pub(super) fn may_be_sent_again(problem: &Problem) -> bool {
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
    let Submission { state, headers, query, stamp, .. } = submission;
    let fid = assignment.fid;
    let now_secs = state.cluster.clock.wall_secs();
    let token = state.tokens.write.as_ref().and_then(|key| key.header(fid, now_secs));
    Target { place: &assignment.place, fid, stamp, query, headers, token }
}
