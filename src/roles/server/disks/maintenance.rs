//! Background work on the disks: reports failed ones, forgets replaced ones, and refills their successors.
//!
//! It uses the operator's own commands, and never the forms of them that give up data.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use dulse_catalog::Catalog;
use dulse_client::{Client, ClientError};
use dulse_shared::{
    id::ServerId,
    net::tasks::Tasks,
    wire::{ChangeCopies, Code, FeatureLevel, FindingCode},
};

use super::{
    evacuation,
    machine::{Machine, TICK},
};

/// Between two rounds, each of which asks the leader if there is work.
const ROUND_PAUSE: Duration = Duration::from_secs(1);
const EVACUATION_PAUSE: Duration = Duration::from_millis(500);

pub(super) fn spawn(machine: &Arc<Machine>, client: Client, tasks: &Tasks) {
    let shared = machine.clone();
    let inner = tasks.clone();
    tasks.spawn("disk findings", async move {
        while inner.pause(TICK).await {
            report_failures(&shared);
            note_stalls(&shared);
            evacuation::exchange(&shared);
        }
    });
    let machine = machine.clone();
    let inner = tasks.clone();
    tasks.spawn("disk maintenance", async move {
        let rounds = async {
            loop {
                add_masters(&machine).await;
                if let Err(error) = refill(&machine, &client).await {
                    tracing::warn!("cannot refill a replaced disk yet: {error}");
                }
                tokio::time::sleep(ROUND_PAUSE).await;
            }
        };
        // Concurrent with the rounds, because a refill can take hours.
        let evacuations = async {
            loop {
                evacuation::evacuate(&machine).await;
                tokio::time::sleep(EVACUATION_PAUSE).await;
            }
        };
        tokio::select! {
            () = rounds => {}
            () = evacuations => {}
            () = inner.stopped() => {}
        }
    });
}

/// One volume server reports the failed disks in its heartbeats, which reach the masters of every machine.
fn report_failures(machine: &Machine) {
    let warning = |sentence| FindingCode::DiskFailed.warning(sentence);
    let mut failures: Vec<_> = machine.failures().into_iter().map(warning).collect();
    for live in (0..machine.dirs.len()).filter_map(|disk| machine.live.volume(disk)) {
        live.server.report_for_process(std::mem::take(&mut failures));
    }
}

/// No master moves to a stalled disk.
fn note_stalls(machine: &Machine) {
    for disk in 0..machine.dirs.len() {
        let is_stalled =
            machine.live.volume(disk).is_some_and(|live| live.server.has_stalled_disk());
        machine.state.lock().disks[disk].is_stalled = is_stalled;
    }
}

/// A server that had one directory has one master at first. The leader adds the others by itself, but not
/// before the upgrade is finalized.
async fn add_masters(machine: &Machine) {
    if let [first, _, ..] = machine.masters.as_slice()
        && let Some(master) = machine.live.master().filter(|master| master.is_leader())
        && master
            .catalog()
            .feature_level()
            .await
            .is_ok_and(|level| level < FeatureLevel::CONVERGENCE)
        && let Err(problem) = master.add_missing_masters(&first.peers).await
    {
        tracing::warn!("cannot add a master on another disk yet: {problem}");
    }
}

/// Forgets the replaced disks, and balances until nothing is left to move.
async fn refill(machine: &Machine, client: &Client) -> Result<(), ClientError> {
    let (replaced, mounted_disks) = {
        let state = machine.state.lock();
        (state.roster.replaced().clone(), state.mounted_disks().collect::<Vec<_>>())
    };
    let is_ready = |disk| machine.live.volume(disk).is_some_and(|live| live.is_ready);
    if replaced.is_empty() || !mounted_disks.iter().all(|mounted| is_ready(mounted.disk)) {
        return Ok(());
    }
    forget(client, &replaced).await?;
    while client.change_copies(&ChangeCopies::Balance { is_dry_run: false }).await?.left > 0 {
        if *machine.state.lock().roster.replaced() != replaced {
            return Ok(());
        }
        tokio::time::sleep(ROUND_PAUSE).await;
    }
    tracing::info!("the disks are balanced again after a replacement");
    machine.state.lock().roster.finish_replacements(&replaced);
    Ok(())
}

async fn forget(client: &Client, replaced: &BTreeSet<ServerId>) -> Result<(), ClientError> {
    for server in replaced {
        let forget = ChangeCopies::Forget { server: server.to_string(), is_sure: false };
        match client.change_copies(&forget).await {
            Ok(response) if response.is_asked => tracing::error!(
                "the replaced disk {}. Mount it again, or give the data up with `dulse cluster \
                 forget {server} --yes`",
                response.done
            ),
            Ok(_) => {}
            // The leader knows nothing of it.
            Err(error) if error.code() == Some(Code::BadRequest) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
