//! The actions on one file: a delete, and the undelete that takes it back.

use std::time::Duration;

use dulse_client::{Client, ClientError, Outcome, UndeleteOptions};
use dulse_master_core::{
    cluster::Cluster,
    http::{fid_writes, state::HttpState},
};
use dulse_shared::{
    duration::in_words,
    id::Fid,
    net::{address::ServerAddress, gateway::Caller},
    wire::{Code, Problem},
};

use super::request::{ActionOutcome, State};

/// The timeout of an undelete, which would otherwise wait half an hour for a volume. A repeat
/// continues with the chunks that are missing.
const UNDELETE_LIMIT: Duration = Duration::from_secs(120);
/// The only address of a cluster port without a secret.
const LOOPBACK: &str = "127.0.0.1";

pub(super) fn preview_delete(cluster: &Cluster, fid: Fid) -> String {
    let remedy = match cluster.access.keep_deleted().as_secs() {
        0 => "With `--keep-deleted 0`, the next vacuum removes it for good.".to_owned(),
        secs => {
            format!("Undo, or `dulse undelete`, can bring it back for up to {}.", in_words(secs))
        }
    };
    format!("The file {fid} will be deleted, and its links will stop working. {remedy}")
}

pub(super) async fn delete(state: &HttpState, fid: Fid) -> Result<ActionOutcome, Problem> {
    let existed = fid_writes::delete(state, fid).await?;
    let message = if existed { "The file is deleted." } else { "The file was already deleted." };
    Ok(ActionOutcome::new(State::Done, message.to_owned()))
}

/// The preview is done if the file exists.
pub(super) async fn preview_undelete(
    state: &HttpState,
    fid: Fid,
) -> Result<ActionOutcome, Problem> {
    let options = UndeleteOptions { dry_run: true, ..UndeleteOptions::default() };
    let message = format!("The file {fid} will be restored, and its links will work again.");
    run_undelete(state, fid, options, ActionOutcome::new(State::Preview, message)).await
}

pub(super) async fn undelete(state: &HttpState, fid: Fid) -> Result<ActionOutcome, Problem> {
    let restored = ActionOutcome::new(State::Done, "The file is restored.".to_owned());
    run_undelete(state, fid, UndeleteOptions::default(), restored).await
}

/// Runs the undelete of `dulse undelete`, and returns `restored` if that is its outcome for the file.
async fn run_undelete(
    state: &HttpState,
    fid: Fid,
    options: UndeleteOptions,
    restored: ActionOutcome,
) -> Result<ActionOutcome, Problem> {
    state.check_fid_api(Caller::Trusted)?;
    let refusal = |why: &str| Problem::new(Code::Conflict, format!("cannot undelete {fid}: {why}"));
    let failure = |error: ClientError| match &error {
        ClientError::Incomplete { causes, .. } => refusal(&format!(
            "its last version may be hidden, so nothing was restored: {}",
            causes.join("; ")
        )),
        _ => refusal(&error.to_string()),
    };
    let client = client_of(state).map_err(failure)?;
    let options = UndeleteOptions { fids: vec![fid], ..options };
    let undeleted = tokio::time::timeout(UNDELETE_LIMIT, Box::pin(client.undelete(&options))).await;
    let undeleted = undeleted.map_err(|_| {
        Problem::new(Code::WriteUnknown, "the undelete did not end in time: repeat it to continue")
    })?;
    match undeleted.map_err(failure)?.files.remove(&fid) {
        Some(Outcome::Restored | Outcome::Replaced) => Ok(restored),
        Some(Outcome::Unchanged) => {
            Ok(ActionOutcome::new(State::Done, "The file exists.".to_owned()))
        }
        Some(Outcome::Differs | Outcome::ChangedLater) => Err(refusal(
            "the fid has other content now, which only `dulse undelete --overwrite` replaces",
        )),
        Some(Outcome::Failed(cause)) => Err(refusal(&cause)),
        None => Err(refusal("no deleted version was found")),
    }
}

/// A client of this master's cluster, with the master's own credentials.
fn client_of(state: &HttpState) -> Result<Client, ClientError> {
    let mut masters = Vec::new();
    for master in state.cluster.log.masters() {
        let address: ServerAddress = master.address.parse()?;
        masters.push(address.to_string());
        if master.is_this_one && !state.peers.is_secure() {
            masters.push(ServerAddress { host: LOOPBACK.to_owned(), ..address }.to_string());
        }
    }
    Client::with_connections(&masters, state.relay.http.clone(), state.peers.clone())
}
