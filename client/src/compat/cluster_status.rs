//! `dulse cluster status`: the deprecated form of `dulse status`, which queries every master.

#![expect(deprecated, reason = "it prints the deprecated types")]

use dulse_client_core::{
    compat::{ClusterMasters, MasterRole},
    error::ClientError,
    files::client::Client,
};

use crate::command::{Outcome, say, server_rows::server_row, status, table::add_table};

/// Prints the cluster's health, its masters and its volume servers.
#[deprecated(note = "use `command::status`")]
pub async fn cluster_status(client: &Client, json: bool) -> Result<Outcome, ClientError> {
    let cluster = ClusterMasters::fetch(client).await?;
    say::result(json, &cluster, render(&cluster).trim_end())?;
    Ok(Outcome::Done)
}

fn render(ClusterMasters { masters, health }: &ClusterMasters) -> String {
    let mut text = status::verdict_line(health) + &status::leader_and_volumes(health);
    text.extend(health.findings.iter().map(status::finding_line));
    add_table(&mut text, ["MASTER", "ROLE", "TERM"], masters.iter().map(master_row).collect());
    let servers = health.servers.iter().map(|server| {
        let [url, data_center, rack, state, volumes] = server_row(server);
        [url, data_center, rack, state, volumes, server.free_slots.to_string()]
    });
    let head = ["SERVER", "DATA CENTER", "RACK", "STATE", "VOLUMES", "FREE SLOTS"];
    add_table(&mut text, head, servers.collect());
    text
}

fn master_row(master: &MasterRole) -> [String; 3] {
    let (role, term) = match (&master.unreachable, master.is_leader) {
        (Some(reason), _) => (reason.clone(), "-".to_owned()),
        (None, true) => ("leader".to_owned(), master.term.to_string()),
        (None, false) => ("follower".to_owned(), master.term.to_string()),
    };
    [master.address.clone(), role, term]
}
