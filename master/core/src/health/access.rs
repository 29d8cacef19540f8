//! Notices about who may change and delete files: refused clients, and servers that cannot tell local
//! users apart.

use std::{cmp::Reverse, collections::BTreeMap};

use dulse_shared::{
    net::{
        refusals::{RefusalCount, only_counts},
        trust::{Cause, TrustedClients, UntrustedClient},
    },
    plural::{counted, listed},
    protocol::access::AccessReport,
    wire::FindingCode,
};

use super::Report;
use crate::cluster::Cluster;

/// The maximum number of clients or servers that one message names.
const MAX_NAMED: usize = 10;

/// Adds the notices. Do not call it inside [`Cluster::read`].
pub(super) fn examine(report: &mut Report, cluster: &Cluster) {
    let trusted = cluster.access.trusted_clients();
    let reports = access_reports(cluster);
    let refusals = reports.iter().flat_map(|(_, report)| &report.refusals);
    let is_counted_only = only_counts(Some(cluster.feature_level()));
    if let Some(sentence) = describe_refusals(refusals, trusted, is_counted_only) {
        report.find(FindingCode::UntrustedClients, sentence);
    }

    let open = reports.iter().filter(|(_, report)| report.admits_all_local_users);
    let open: Vec<&String> = open.map(|(server, _)| server).collect();
    if !open.is_empty() {
        let sentence = format!(
            "{} cannot ask the system for a connection's user, so every local user counts as the \
             server's own: on Linux, allow AF_NETLINK in the unit's RestrictAddressFamilies",
            listed(&open, MAX_NAMED, ", ")
        );
        report.find(FindingCode::LocalUsersTrusted, sentence);
    }

    for (address, probe) in cluster.masters.others.lock().iter() {
        if probe.trusted_clients.as_ref().is_some_and(|other| other != trusted) {
            let sentence = format!(
                "master {address} has other --trusted-clients than this master, so a change of leader \
                 changes who may delete files: give all masters the same list"
            );
            report.find(FindingCode::DefaultsDiffer, sentence);
        }
    }
}

/// The reports of all running masters and volume servers, each with its server's name.
fn access_reports(cluster: &Cluster) -> Vec<(String, AccessReport)> {
    let mut reports = vec![("this master".to_owned(), cluster.access.report(cluster.clock.boot()))];
    for (address, probe) in cluster.masters.others.lock().iter() {
        reports.push((format!("master {address}"), probe.access.clone()));
    }
    cluster.read(|_, topology| {
        for server in topology.alive().filter(|server| !server.details.access.is_empty()) {
            reports.push((format!("volume server {}", server.url), server.details.access.clone()));
        }
    });
    reports
}

fn describe_refusals<'a>(
    refusals: impl Iterator<Item = &'a RefusalCount>,
    trusted: &TrustedClients,
    is_counted_only: bool,
) -> Option<String> {
    let is_listed_now = |client: UntrustedClient| {
        matches!(client.cause, Cause::Unlisted | Cause::OtherUser)
            && client.address.is_some_and(|address| trusted.lists(address))
    };
    let mut counts = BTreeMap::<UntrustedClient, u64>::new();
    // A server of the previous release does not say for whom it forwards, and must not be listed.
    let is_old_server =
        |client: UntrustedClient| is_counted_only && client.cause == Cause::Forwarded;
    for refusal in refusals.filter(|it| !is_listed_now(it.client) && !is_old_server(it.client)) {
        let mut client = refusal.client;
        if client.cause == Cause::ForeignHost {
            // Both causes are described alike.
            client.cause = Cause::Proxy;
        }
        *counts.entry(client).or_default() += refusal.count;
    }
    if counts.is_empty() {
        return None;
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let name = |(client, count): &(_, u64)| format!("{client} ({})", counted(count, "request"));
    let clients = listed(&counts.iter().map(name).collect::<Vec<_>>(), MAX_NAMED, ", ");
    let fate =
        if is_counted_only { "are refused once the upgrade is finalized" } else { "are refused" };
    Some(format!(
        "requests that need a trusted client, such as deletes, {fate}. They came from {clients}: if one \
         is your application, give it the admin token, or unless it is a proxy or a page, add its \
         address to the masters' --trusted-clients"
    ))
}
