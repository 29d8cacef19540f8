//! `dulse cluster masters`: lists the masters, and changes their membership.

use dulse_shared::wire::{ChangeMasters, MasterReport, MasterRole};

use super::{Outcome, say, table::add_table};
use crate::{error::ClientError, files::client::Client};

/// Prints the masters, after `change` if there is one.
pub async fn masters(
    client: &Client,
    change: Option<&ChangeMasters>,
    json: bool,
) -> Result<Outcome, ClientError> {
    let masters = match change {
        Some(change) => client.change_masters(change).await?,
        None => client.list_masters().await?,
    };
    if json {
        say::json(&masters)?;
    } else {
        let mut text = String::new();
        add_masters(&mut text, &masters);
        say::data(text.trim())?;
        let leader = masters.iter().find(|master| master.role == MasterRole::Leader);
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
    Ok(Outcome::Done)
}

pub(super) fn add_masters(text: &mut String, masters: &[MasterReport]) {
    let head = ["MASTER", "ROLE", "ENTRIES BEHIND", "LAST SEEN", "NODE"];
    add_table(text, head, masters.iter().map(row).collect());
}

fn row(master: &MasterReport) -> [String; 5] {
    let role = match master.role {
        MasterRole::Leader => "leader",
        MasterRole::Follower => "follower",
        MasterRole::Learner => "learner",
    };
    // Only the leader reports the lag and last contact of the others.
    let or_dash = |value: Option<u64>, unit: &str| {
        value.map_or_else(|| "-".to_owned(), |value| format!("{value}{unit}"))
    };
    [
        master.address.clone(),
        role.to_owned(),
        or_dash(master.entries_behind, ""),
        or_dash(master.heard_ms.filter(|_| master.role != MasterRole::Leader), " ms ago"),
        master.node.clone(),
    ]
}
