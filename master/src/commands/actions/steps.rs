//! Maps each step of an action to the code behind the command of the same name.

use dulse_master_core::{
    cluster::Cluster, http::state::HttpState, topology::addresses::find_servers,
};
use dulse_shared::{
    duration::in_words,
    net::peer::PeerClient,
    wire::{Code, Problem, StartScrub, StartVacuum, VolumeScrub, VolumeVacuum},
};

use super::{
    encoding, files, jobs,
    request::{Action, ActionOutcome, ActionRequest, State, Step, Ticket},
};
use crate::commands::{maintenance, moves, removal};

/// Performs one step of an action. The caller must have authenticated the request.
pub(crate) async fn perform(
    state: &HttpState,
    request: &ActionRequest,
) -> Result<ActionOutcome, Problem> {
    let cluster = &*state.cluster;
    let peers = &state.peers;
    if request.action.concerns_cluster() {
        cluster.log.require_leadership()?;
    }
    let ActionRequest { step, action, accepted_loss, ticket } = request;
    match step {
        Step::Preview => preview(state, action).await,
        Step::Start => start(state, action, accepted_loss.as_deref()).await,
        Step::Progress => progress(cluster, peers, action, ticket.as_ref()).await,
    }
}

/// A preview is done if there is nothing to confirm.
async fn preview(state: &HttpState, action: &Action) -> Result<ActionOutcome, Problem> {
    let cluster = &*state.cluster;
    let needless = |message| Ok(ActionOutcome::new(State::Done, message));
    let message = match action {
        Action::Drain { server } => removal::preview_drain(cluster, server)?,
        Action::CancelDrain { server } if is_draining(cluster, server)? => {
            let when =
                if removal::is_running(cluster, server) { "" } else { " once it is started" };
            format!(
                "{server} will get new volumes again{when}. Replicas that have moved stay moved."
            )
        }
        Action::CancelDrain { server } => {
            return needless(format!("{server} is not being drained."));
        }
        Action::Maintenance { server, secs } => preview_maintenance(cluster, server, *secs)?,
        Action::Forget { server } => return preview_forget(cluster, server),
        Action::Balance {} => {
            let plan = moves::balance(cluster, true).await?.done;
            // A balance also releases the volumes of an earlier release for moves.
            if plan == moves::BALANCED && !cluster.log.desired().has_inherited() {
                return needless(plan);
            }
            plan
        }
        Action::Vacuum { volume, garbage_threshold } => {
            return jobs::preview_vacuum(cluster, *volume, *garbage_threshold);
        }
        Action::Scrub { volume } => return jobs::preview_scrub(cluster, *volume),
        Action::Encode { volume, code } => encoding::preview(cluster, *volume, *code)?,
        Action::Delete { fid } => files::preview_delete(cluster, *fid),
        Action::Undelete { fid } => return files::preview_undelete(state, *fid).await,
    };
    Ok(ActionOutcome::new(State::Preview, message))
}

fn preview_maintenance(cluster: &Cluster, server: &str, secs: u64) -> Result<String, Problem> {
    maintenance::check_period(secs)?;
    cluster.read(|_, topology| find_servers(topology, server).map(drop))?;
    Ok(match secs {
        0 => format!("The maintenance of {server} will end. If it is down, repairs will begin."),
        _ => format!(
            "For {}, the replicas on {server} will not be replaced. While it is down, its volumes are \
             read-only, and those without another replica are unavailable.",
            in_words(secs)
        ),
    })
}

fn preview_forget(cluster: &Cluster, server: &str) -> Result<ActionOutcome, Problem> {
    let removal::ForgetPlan { subject, warning: loss, .. } = removal::plan_forget(cluster, server)?;
    let harmless = || format!("This removes {subject} from the cluster. No volume will be lost.");
    let mut message = loss.clone().unwrap_or_else(harmless);
    if let Some(step) = removal::master_step(cluster, server) {
        message += &format!("\nIts {step}.");
    }
    Ok(ActionOutcome { loss, ..ActionOutcome::new(State::Preview, message) })
}

async fn start(
    state: &HttpState,
    action: &Action,
    accepted_loss: Option<&str>,
) -> Result<ActionOutcome, Problem> {
    let cluster = &*state.cluster;
    let peers = &state.peers;
    Ok(match action {
        Action::Drain { server } => removal::drain(cluster, peers, server).await?.into(),
        Action::CancelDrain { server } => removal::cancel_drain(cluster, server).await?.into(),
        Action::Maintenance { server, secs } => ActionOutcome::new(
            State::Done,
            maintenance::set_maintenance(cluster, server, *secs).await?,
        ),
        Action::Forget { server } => forget(cluster, server, accepted_loss).await?,
        Action::Balance {} => moves::balance(cluster, false).await?.into(),
        &Action::Vacuum { volume, garbage_threshold } => {
            jobs::check_threshold(garbage_threshold)?;
            let request = StartVacuum { volume, garbage_threshold: Some(garbage_threshold) };
            jobs::start::<VolumeVacuum>(cluster, peers, volume, &request).await?
        }
        &Action::Scrub { volume } => {
            jobs::start::<VolumeScrub>(cluster, peers, volume, &StartScrub { volume }).await?
        }
        Action::Encode { volume, code } => encoding::start(cluster, *volume, *code).await?,
        Action::Delete { fid } => files::delete(state, *fid).await?,
        Action::Undelete { fid } => files::undelete(state, *fid).await?,
    })
}

/// Forgets a server. Fails if that would lose data other than `accepted_loss`, which the preview
/// showed to the administrator.
async fn forget(
    cluster: &Cluster,
    server: &str,
    accepted_loss: Option<&str>,
) -> Result<ActionOutcome, Problem> {
    match removal::plan_forget(cluster, server)?.warning {
        Some(loss) if accepted_loss != Some(&loss) => {
            let message =
                format!("nothing was changed, because this loss was not accepted: {loss}");
            Err(Problem::new(Code::Conflict, message))
        }
        loss => Ok(removal::forget(cluster, server, loss.is_some()).await?.into()),
    }
}

async fn progress(
    cluster: &Cluster,
    peers: &PeerClient,
    action: &Action,
    ticket: Option<&Ticket>,
) -> Result<ActionOutcome, Problem> {
    let invalid = |message| Problem::new(Code::BadRequest, message);
    let ticket = ticket.ok_or_else(|| invalid("progress needs the ticket that the start returned"));
    match action {
        Action::Drain { server } if !is_draining(cluster, server)? => {
            Ok(ActionOutcome::new(State::Failed, format!("{server} is no longer being drained")))
        }
        Action::Drain { server } => {
            Ok(removal::drain_progress(cluster, peers, server).await?.into())
        }
        Action::Balance {} => Ok(moves::continue_balance(cluster).await?.into()),
        Action::Vacuum { .. } => jobs::vacuum_progress(cluster, peers, ticket?).await,
        Action::Scrub { .. } => jobs::progress::<VolumeScrub>(cluster, peers, ticket?).await,
        Action::Encode { volume, .. } => Ok(encoding::progress(cluster, *volume, ticket?.code)),
        Action::CancelDrain { .. }
        | Action::Maintenance { .. }
        | Action::Forget { .. }
        | Action::Delete { .. }
        | Action::Undelete { .. } => {
            Err(invalid("this action has no progress: its start completes it"))
        }
    }
}

fn is_draining(cluster: &Cluster, address: &str) -> Result<bool, Problem> {
    cluster.read(|state, topology| {
        Ok(find_servers(topology, address)?.iter().any(|it| state.leaving.contains(&it.id)))
    })
}
