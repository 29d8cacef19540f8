//! Detects that this master is a *stray*: it has founded a cluster of its own although another
//! cluster expects it, as after a start on an empty directory without `--peers`. Masters that were
//! each used alone, and now list each other, are all strays until the operator has chosen one.
//!
//! A stray neither leads nor accepts volume servers until it is restarted. Otherwise it would
//! report the real cluster's files as missing, and store uploads where that cluster never finds
//! them. It sends its finding, with the remedy, to the other masters.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use dulse_shared::{id::ClusterId, shell::ShellCommand, wire::FindingCode};
use parking_lot::Mutex;
use serde::Deserialize;

use crate::{
    finding::{Finding, Verdict, move_aside},
    raft::{
        members::{
            founding::{Responses, list},
            hello::{Introduction, MasterState},
        },
        node::Raft,
        type_config::{NodeId, Peer},
    },
};

/// The maximum number of other clusters' masters that are remembered.
const MAX_FOREIGN: usize = 32;

#[derive(Default)]
pub(in crate::raft) struct StrayDetector {
    /// The latest introduction of each master that belongs to another cluster, by its address.
    foreign: Mutex<BTreeMap<String, Introduction>>,
    /// The findings by which other masters reported themselves as strays or as removed in the last
    /// discovery round.
    reported: Mutex<Vec<Finding>>,
}

/// Processes one discovery round's responses: checks whether this master is a stray, and records
/// the findings that other masters report about themselves.
pub(in crate::raft) fn check_responses(raft: &Raft, me: &Introduction, responses: &Responses) {
    responses.values().flatten().for_each(|other| hear(raft, me, other));
    let removed = &raft.applied.desired().removed_masters;
    let expected = responses
        .values()
        .flatten()
        .filter(|it| !removed.contains(&it.address.address.to_string()));
    let reported = expected.filter_map(|other| other.stray.clone());
    *raft.strays.reported.lock() = reported.map(|it| it.at_most(Verdict::AtRisk)).collect();
}

/// Records another master's introduction, and declares this master a stray if enough masters of
/// another cluster are now known.
pub(in crate::raft) fn hear(raft: &Raft, me: &Introduction, other: &Introduction) {
    let mut foreign = raft.strays.foreign.lock();
    let address = other.address.address.to_string();
    // Count a master that has moved only once.
    foreign.retain(|at, known| *at != address && known.node != other.node);
    let Some(theirs) = foreign_cluster(me, other) else { return };
    if foreign.len() < MAX_FOREIGN {
        foreign.insert(address, other.clone());
    }
    let of_theirs = foreign.values().filter(|it| foreign_cluster(me, it) == Some(theirs));
    let witnesses: Vec<&Introduction> = of_theirs.collect();
    if raft.status.stray.get().is_some() {
        return;
    }
    let finding = if is_outnumbered(me, &witnesses) {
        own_finding(raft, &witnesses)
    } else if is_rival(raft, me, other) {
        rivalry_finding(raft, me)
    } else {
        return;
    };
    tracing::error!("{}", raft.status.stray.get_or_init(|| finding).sentence);
}

/// Returns the findings by which other masters report themselves as strays or as removed.
pub(in crate::raft) fn findings(raft: &Raft) -> Vec<Finding> {
    raft.strays.reported.lock().clone()
}

/// Returns the cluster of `other` if its history is separate from that of `me`. If `me` has no
/// cluster id, that requires it to be its own only member, which a joining master never is.
fn foreign_cluster(me: &Introduction, other: &Introduction) -> Option<ClusterId> {
    let MasterState::Member { cluster: ours, members: own_members, .. } = &me.state else {
        return None;
    };
    let MasterState::Member { cluster: Some(theirs), members, .. } = &other.state else {
        return None;
    };
    let is_separate = match ours {
        Some(ours) => ours != theirs,
        None => own_members.keys().eq([&me.node]),
    };
    (is_separate && !members.contains_key(&me.node)).then_some(*theirs)
}

/// Whether `witnesses`, the masters of one other cluster, are a majority of `--peers`, or are a
/// quorum whose membership includes this master's address.
fn is_outnumbered(me: &Introduction, witnesses: &[&Introduction]) -> bool {
    let listed = witnesses.iter().filter(|other| me.peers.contains(&other.address)).count();
    // A member that responds elsewhere has moved away from this address.
    let is_expected_here = |(node, address): (&NodeId, &Peer)| {
        *address == me.address && witnesses.iter().all(|other| other.node != *node)
    };
    let expecting = witnesses.iter().filter_map(|other| match &other.state {
        MasterState::Member { members, .. } if members.iter().any(is_expected_here) => {
            Some(members.len())
        }
        _ => None,
    });
    let sizes: Vec<usize> = expecting.collect();
    listed > me.peers.len() / 2 || sizes.iter().max().is_some_and(|size| sizes.len() > size / 2)
}

/// Whether `me` and `other`, which are of different clusters, are each the only master of theirs,
/// and were started to form one. Clients would then spread their files over both.
fn is_rival(raft: &Raft, me: &Introduction, other: &Introduction) -> bool {
    let is_alone = |master: &Introduction| match &master.state {
        MasterState::Member { cluster: Some(_), members, .. } => members.keys().eq([&master.node]),
        _ => false,
    };
    is_alone(me)
        && is_alone(other)
        && me.peers.contains(&other.address)
        && other.peers.contains(&me.address)
        // A cluster that has shrunk may still list a master that it removed.
        && !raft.applied.desired().removed_masters.contains(&other.address.address.to_string())
}

/// Builds the finding of a master that has a rival. It has no commands, because only the operator
/// knows on which machines to run them.
fn rivalry_finding(raft: &Raft, me: &Introduction) -> Finding {
    let cluster = raft.applied.read(|state| state.cluster);
    let sentence = format!(
        "several masters in --peers {} were used on their own, and their clusters cannot be merged, \
         so none of them serves: stop all, choose the machine whose data to keep, move the data \
         directories of the others aside, and start all again. If {} is one of the others, the \
         command there is `{}`; `dulse export` reads the files that are moved aside",
        list(&me.peers),
        raft.status.address.host,
        command_for(&stray_dir(raft.naming.dir(), cluster))
    );
    Finding::new(FindingCode::MasterStray, sentence)
}

fn own_finding(raft: &Raft, witnesses: &[&Introduction]) -> Finding {
    let here = &raft.status.address;
    let others: Vec<String> = witnesses.iter().map(|it| it.address.address.to_string()).collect();
    let (cluster, volumes) = raft.applied.read(|state| (state.cluster, state.volumes.len()));
    let command = command_for(&stray_dir(raft.naming.dir(), cluster));
    let mut sentence = format!(
        "master {here} is a stray, because it has the state of another cluster than {}, and clusters \
         cannot be merged: stop it, run `{command}` there (with several disks, for each data directory), \
         and start it with the same --peers as the others",
        others.join(" and ")
    );
    if volumes > 0 {
        sentence +=
            "; what it stored on its own stays in that directory, and `dulse export` reads it";
    }
    sentence += "; if it is meant to be a separate cluster, give it another address";
    Finding::new(FindingCode::MasterStray, sentence).with_commands([command]).on_host(&here.host)
}

/// Builds the finding for a master that is no longer a member of its own cluster.
pub(in crate::raft) fn removal_finding(raft: &Raft) -> Finding {
    let here = &raft.status.address;
    let dir = raft.naming.dir();
    let command = command_for(&std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned()));
    let sentence = format!(
        "master {here} was removed from its cluster, or replaced: stop it. To add it again, run `{command}` \
         there and start it; unless it then joins by itself, run `{}`",
        ShellCommand::new("dulse cluster masters add").arg(here.to_string())
    );
    Finding::new(FindingCode::MasterRemoved, sentence).with_commands([command]).on_host(&here.host)
}

/// Returns the directory to move aside for a stray: the master's own, or the whole server's if its
/// volumes belong to the stray cluster too.
fn stray_dir(master_dir: &Path, cluster: Option<ClusterId>) -> PathBuf {
    #[derive(Deserialize)]
    struct Identity {
        cluster: ClusterId,
    }
    let dir = std::path::absolute(master_dir).unwrap_or_else(|_| master_dir.to_owned());
    let is_stray_too = |parent: &&Path| {
        let identity = fs::read(parent.join("dulse.json")).ok();
        let identity = identity.and_then(|bytes| serde_json::from_slice::<Identity>(&bytes).ok());
        identity.is_some_and(|identity| Some(identity.cluster) == cluster)
    };
    dir.parent().filter(is_stray_too).unwrap_or(&dir).to_owned()
}

/// Returns the shell command that moves `dir` aside. If `dir` is a mount point, which cannot be
/// renamed, the command moves its contents.
fn command_for(dir: &Path) -> ShellCommand {
    let device = |path: &Path| fs::metadata(path).map(|metadata| metadata.dev()).ok();
    if dir.parent().and_then(device) == device(dir) {
        return move_aside(dir);
    }
    ShellCommand::new("cd").arg(dir).and("mkdir .aside").and("mv -- * .aside")
}
