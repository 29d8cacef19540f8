//! `dulse cluster masters`: lists the masters, and changes their membership.

use clap::{Args, Subcommand};
use dulse_cli_roles::flags::{AdminArgs, OutputArgs};
use dulse_client::{admin::cluster_health, files::client::Client};
use dulse_shared::{
    duration::in_words,
    eprintln,
    net::address::{ServerAddress, master_address},
    process::{Exit, failed},
    wire::{ChangeMasters, MasterReport, MasterRole, status::is_silent},
};

use crate::output::{add_table, say};

/// List, add or remove masters, or transfer leadership.
#[derive(Debug, Subcommand)]
#[command(before_help = "Examples:\n  \
    dulse cluster masters list\n  \
    dulse cluster masters add 10.0.0.4:9333 --cluster-secret-file secret\n  \
    dulse cluster masters transfer")]
pub enum MastersCommand {
    /// List the masters with their roles and replication lag.
    List(AdminOutputArgs),
    /// Add a master. It must be running, with --peers listing itself and the current masters.
    Add(OneMasterArgs),
    /// Remove a master; stop it afterwards.
    Remove(OneMasterArgs),
    /// Transfer leadership to another master.
    Transfer {
        /// The new leader [default: the most up-to-date follower].
        #[arg(long, value_name = "HOST[:PORT[.CLUSTERPORT]]", value_parser = master_address)]
        to: Option<ServerAddress>,
        #[command(flatten)]
        flags: AdminOutputArgs,
    },
}

impl MastersCommand {
    pub(super) async fn run(self) -> Result<(), Exit> {
        let (change, flags) = match self {
            Self::List(flags) => (None, flags),
            Self::Add(one) => (Some(ChangeMasters::Add(one.address)), one.flags),
            Self::Remove(one) => (Some(ChangeMasters::Remove(one.address)), one.flags),
            Self::Transfer { to, flags } => (Some(ChangeMasters::Transfer(to)), flags),
        };
        masters(&flags.admin.connect()?, change.as_ref(), flags.output.json).await
    }
}

/// The flags that say how to reach the masters and how to print the result.
#[derive(Debug, Args)]
pub struct AdminOutputArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

/// The arguments of a command that acts on one master.
#[derive(Debug, Args)]
pub struct OneMasterArgs {
    /// The master's address, as in --peers.
    #[arg(value_name = "HOST[:PORT[.CLUSTERPORT]]", value_parser = master_address)]
    address: ServerAddress,
    #[command(flatten)]
    flags: AdminOutputArgs,
}

/// Applies `change` if there is one, and prints the masters.
async fn masters(client: &Client, change: Option<&ChangeMasters>, json: bool) -> Result<(), Exit> {
    let masters = match change {
        Some(change) => client.change_masters(change).await.map_err(failed)?,
        None => client.list_masters().await.map_err(failed)?,
    };
    if json {
        say::json(&masters)?;
    } else {
        let mut text = String::new();
        let leader = masters.iter().find(|master| master.role == MasterRole::Leader);
        let unreachable = match change {
            // Right after a change, the leader may not have been in contact with every master yet.
            Some(_) => Vec::new(),
            None => find_unreachable(client, &masters).await,
        };
        add_masters(&mut text, &masters, &unreachable);
        say::report(text.trim())?;
        if let (Some(ChangeMasters::Transfer(_)), Some(leader)) = (change, leader) {
            eprintln!("{} is now the leader", leader.address);
        }
    }
    if masters.len() > 1 && masters.len().is_multiple_of(2) {
        eprintln!(
            "warning: {} masters tolerate no more failures than {}: use three or five",
            masters.len(),
            masters.len() - 1
        );
    }
    Ok(())
}

/// Returns the addresses of the unreachable masters. If `masters` came from a follower, which
/// cannot tell, asks for the cluster's health.
async fn find_unreachable(client: &Client, masters: &[MasterReport]) -> Vec<String> {
    if masters.iter().any(|master| master.is_this_one && master.role == MasterRole::Leader) {
        let silent = masters.iter().filter(|master| is_silent(master));
        return silent.map(|master| master.address.clone()).collect();
    }
    match cluster_health::fetch(client).await {
        Ok(status) => status.unreachable_masters,
        Err(error) => {
            eprintln!("warning: cannot tell which masters are unreachable: {error}");
            Vec::new()
        }
    }
}

pub(crate) fn add_masters(text: &mut String, masters: &[MasterReport], unreachable: &[String]) {
    let head = ["MASTER", "ROLE", "ENTRIES BEHIND", "LAST SEEN", "NODE"];
    let mut rows: Vec<_> = masters.iter().map(|master| row(master, unreachable)).collect();
    rows.sort();
    add_table(text, head, rows);
}

pub(crate) fn role_words(master: &MasterReport, unreachable: &[String]) -> &'static str {
    match master.role {
        _ if unreachable.contains(&master.address) => "unreachable",
        MasterRole::Leader => "leader",
        MasterRole::Follower => "follower",
        MasterRole::Learner => "learner",
    }
}

fn row(master: &MasterReport, unreachable: &[String]) -> [String; 5] {
    // Only the leader reports the lag and last contact of the others.
    let or_dash = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    let ago = |ms: u64| match ms / 1_000 {
        0 => format!("{ms} ms ago"),
        secs => format!("{} ago", in_words(secs)),
    };
    [
        master.address.clone(),
        role_words(master, unreachable).to_owned(),
        or_dash(master.entries_behind.map(|entries| entries.to_string())),
        or_dash(master.heard_ms.filter(|_| master.role != MasterRole::Leader).map(ago)),
        master.node.clone(),
    ]
}
