//! Background work on a server's disks: reports failed disks, forgets replaced ones, and refills
//! their replacements.
//!
//! It uses the same commands as an operator, but never the forms of them that give up data.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use dulse_client::{Client, ClientError};
use dulse_shared::{
    id::ServerId,
    net::tasks::Tasks,
    shell::ShellCommand,
    wire::{ChangeCopies, Code, FindingCode},
};

use super::{
    evacuation,
    machine::{Machine, TICK},
};

/// The pause between two rounds of maintenance. A round calls the leader if there is work to do.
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

/// Reports the failed disks through one running volume server, whose heartbeats reach the masters
/// on every machine.
fn report_failures(machine: &Machine) {
    let warning = |sentence| FindingCode::DiskFailed.warning(sentence);
    let mut failures: Vec<_> = machine.failures().into_iter().map(warning).collect();
    for live in (0..machine.dirs.len()).filter_map(|disk| machine.live.volume(disk)) {
        live.server.report_for_process(std::mem::take(&mut failures));
    }
}

/// Records which disks are stalled, so that masters avoid moving to them.
fn note_stalls(machine: &Machine) {
    for disk in 0..machine.dirs.len() {
        let is_stalled =
            machine.live.volume(disk).is_some_and(|live| live.server.has_stalled_disk());
        machine.state.lock().disks[disk].is_stalled = is_stalled;
    }
}

/// Makes the cluster forget the replaced disks, then rebalances until nothing is left to move.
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
                "the replaced disk {}. Mount it again, or give the data up with `{}`",
                response.done,
                ShellCommand::new("dulse cluster forget").arg(server.to_string()).flag("--yes")
            ),
            Ok(_) => {}
            // The leader does not know this disk, so there is nothing to forget.
            Err(error) if error.code() == Some(Code::BadRequest) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
