//! Decides whether `dulse server` runs a master, so that every machine can have the same command.
//!
//! It runs none only if it is certain that `--peers` omits this machine, and that the machine has
//! no master's state. A master that silently stayed away would cost its cluster a vote.

use std::path::{Path, PathBuf};

use dulse_backup::directory::BackupDir;
use dulse_shared::{
    net::{address::ServerAddress, wildcard::is_this_machine},
    process::Exit,
    shell::ShellCommand,
};
use dulse_volume::disk::share_a_server;

use super::{
    disks::{LOCAL_MASTERS, is_one_of_several, lacks_master_disk},
    master_dirs::{MASTER_DIR, MasterDirs},
    plan::ServerPlan,
};
use crate::{
    flags::ListenArgs,
    roles::{
        listening::{explicit_host, require_secret, resolve, resolves_to_loopback},
        mounts::MASTER_DATABASE,
    },
};

/// Whether `peers` lists only other machines. Fails if that depends on a name that does not
/// resolve.
pub(super) fn omits_this_machine(peers: &[ServerAddress], args: &ListenArgs) -> Result<bool, Exit> {
    let own = explicit_host(args);
    if peers.is_empty() || peers.iter().any(|peer| is_here(&peer.host, own)) {
        return Ok(false);
    }
    require_secret(peers, args)?;
    match peers.iter().find(|peer| resolve(&peer.host).is_empty()) {
        Some(peer) => Err(Exit::Usage(format!(
            "cannot tell whether this machine is in --peers, because {} does not resolve: correct \
             the name, or pass it as --advertise if it is this machine's",
            peer.host
        ))),
        None => Ok(true),
    }
}

/// Whether the host of a peer is this machine, which advertises `own` if its flags name a host.
fn is_here(peer: &str, own: Option<&str>) -> bool {
    let Some(own) = own else { return is_this_machine(peer) };
    // Behind NAT, the advertised address is not one of the machine's.
    let own_addresses = resolve(own);
    if peer.eq_ignore_ascii_case(own) || resolve(peer).iter().any(|ip| own_addresses.contains(ip)) {
        return true;
    }
    // Each loopback address stands for a machine of its own, as it does when replicas are placed.
    is_this_machine(peer) && !(resolves_to_loopback(peer) && resolves_to_loopback(own))
}

/// Whether a server without a master runs one volume server on its several `dirs`, because it cannot
/// run one for each.
pub(super) fn keeps_one_volume_server(plan: &ServerPlan<'_>, dirs: &[PathBuf]) -> bool {
    if dirs.iter().any(|dir| is_one_of_several(dir)) {
        return false;
    }
    if share_a_server(dirs) {
        tracing::info!(
            "these directories belong to one volume server, so replacing one of their disks needs a \
             restart. To give each its own, run `{}`, then stop this server, \
             empty them, and start it again",
            ShellCommand::new("dulse cluster drain").arg(plan.volume.public())
        );
        return true;
    }
    plan.args.cluster.peers.len() < LOCAL_MASTERS
        || [plan.volume.port, plan.volume.cluster_port].contains(&0)
        || dirs.iter().any(|dir| BackupDir::is_at(dir))
}

/// Refuses to run without a master if one of `dirs` or `master_dirs` has a master's state.
pub(super) fn refuse_master_state(dirs: &[PathBuf], master_dirs: &[PathBuf]) -> Result<(), Exit> {
    let in_data_dir = dirs.iter().find(|dir| has_master_state(dir));
    let separate = master_dirs.iter().find(|dir| dir.join(MASTER_DATABASE).exists());
    let (dir, state) = match (in_data_dir, separate) {
        (Some(dir), _) => (dir, "`master`"),
        (None, Some(dir)) => (dir, "files"),
        (None, None) if lacks_master_disk(dirs) => {
            return Err(Exit::Usage(
                "this machine is not in --peers, but it has run a master on a disk that is missing now: \
                 list this machine's address in --peers, or mount that disk. If it is lost, and its \
                 master is in no cluster, delete disks.json in each directory"
                    .to_owned(),
            ));
        }
        (None, None) => return Ok(()),
    };
    Err(Exit::Usage(format!(
        "this machine is not in --peers, but {} holds a master's state: list this machine's address \
         in --peers, or, if that master is in no cluster, move its {state} aside to join without one",
        dir.display()
    )))
}

fn has_master_state(dir: &Path) -> bool {
    // The record of `--master-dir` places a master on a disk that may be absent.
    !matches!(MasterDirs::recorded_in(dir), Ok(None))
        || [dir, &dir.join(MASTER_DIR)].iter().any(|dir| dir.join(MASTER_DATABASE).exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn omits(peers: &[&str], advertise: Option<&str>) -> bool {
        let peers: Vec<ServerAddress> =
            peers.iter().map(|host| format!("{host}:9333").parse().unwrap()).collect();
        let mut args = ListenArgs { advertise: advertise.map(str::to_owned), ..Default::default() };
        args.secret.cluster_secret_file = Some("secret".into());
        omits_this_machine(&peers, &args).unwrap()
    }

    #[test]
    fn a_machine_is_omitted_only_if_no_peer_can_be_it() {
        let remote = ["203.0.113.1", "203.0.113.2", "203.0.113.3"];
        assert!(omits(&remote, None));
        assert!(omits(&remote, Some("203.0.113.4")));
        assert!(!omits(&remote, Some("203.0.113.2")), "it is behind NAT");
        assert!(!omits(&[], None), "it is a single master");
        assert!(!omits(&["203.0.113.1", "127.0.0.1"], None));
        assert!(!omits(&["203.0.113.1", "127.0.0.1"], Some("203.0.113.4")), "it has two addresses");
        assert!(!omits(&["localhost"], Some("127.0.0.1")));
        assert!(omits(&["127.0.0.1"], Some("127.0.0.4")));
    }

    #[test]
    fn the_state_of_any_kind_of_master_is_found() {
        for name in ["master/raft.redb", "raft.redb"] {
            let scratch = tempfile::tempdir().unwrap();
            let dirs = ["empty", "used"].map(|name| scratch.path().join(name));
            std::fs::create_dir_all(dirs[1].join("master")).unwrap();
            refuse_master_state(&dirs, &[]).unwrap();
            std::fs::write(dirs[1].join(name), "").unwrap();
            refuse_master_state(&dirs, &[]).unwrap_err();
        }
        let scratch = tempfile::tempdir().unwrap();
        let dirs = [scratch.path().to_owned()];
        std::fs::write(dirs[0].join(MASTER_DIR), r#"{"version":1,"masters":[]}"#).unwrap();
        refuse_master_state(&dirs, &[]).unwrap_err();
        refuse_master_state(&[], &dirs).unwrap();
        std::fs::write(dirs[0].join(MASTER_DATABASE), "").unwrap();
        refuse_master_state(&[], &dirs).unwrap_err();
    }
}
