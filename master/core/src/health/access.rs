//! Notices about who may change and delete files: refused clients, and servers that cannot tell local
//! users apart.

use std::{cmp::Reverse, collections::BTreeMap};

use dulse_master_raft::finding::Finding;
use dulse_shared::{
    net::{
        access::AccessReport,
        refusals::RefusalCount,
        trust::{Cause, TrustedClients, UntrustedClient},
    },
    plural::{counted, listed},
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
    let refused = refused_clients(refusals, trusted);
    if !refused.is_empty() {
        let name = |(client, count): &(_, u64)| format!("{client} ({})", counted(count, "request"));
        let named = listed(&refused.iter().map(name).collect::<Vec<_>>(), MAX_NAMED, ", ");
        let unnamed = format!("{}, which `dulse status` names", counted(refused.len(), "client"));
        report.add(refusals_notice(&unnamed));
        report.private_notices.push(refusals_notice(&named));
    }

    let open = reports.iter().filter(|(_, report)| report.admits_all_local_users);
    let open: Vec<&String> = open.map(|(server, _)| server).collect();
    if !open.is_empty() {
        let sentence = format!(
            "{} cannot tell its own user from others, so local users have full access: on Linux, \
             allow AF_NETLINK in the unit's RestrictAddressFamilies, and in a user namespace, do not \
             run it as nobody",
            listed(&open, MAX_NAMED, ", ")
        );
        report.find(FindingCode::LocalUsersTrusted, sentence);
    }

    for (address, probe) in cluster.masters.others.lock().iter() {
        let trusted_uploads_only = cluster.access.trusted_uploads_only();
        if (&probe.trusted_clients, probe.trusted_uploads_only) != (trusted, trusted_uploads_only) {
            let sentence = format!(
                "master {address} has other --trusted-clients or --trusted-uploads-only than this \
                 master, so a change of leader changes who may add or delete files: give all masters \
                 the same flags"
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

/// The refused clients with their numbers of requests, the most frequent first.
fn refused_clients<'a>(
    refusals: impl Iterator<Item = &'a RefusalCount>,
    trusted: &TrustedClients,
) -> Vec<(UntrustedClient, u64)> {
    let is_listed_now = |client: UntrustedClient| {
        matches!(client.cause, Cause::Unlisted | Cause::OtherUser)
            && client.address.is_some_and(|address| trusted.lists(address))
    };
    let mut counts = BTreeMap::<UntrustedClient, u64>::new();
    for refusal in refusals.filter(|it| !is_listed_now(it.client)) {
        let mut client = refusal.client;
        if client.cause == Cause::ForeignHost {
            // Both causes are described alike.
            client.cause = Cause::Proxy;
        }
        *counts.entry(client).or_default() += refusal.count;
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    counts
}

fn refusals_notice(clients: &str) -> Finding {
    let sentence = format!(
        "requests that need a trusted client, such as deletes, are refused. They came from {clients}: if \
         one is your application, give it the admin token, or unless it is a proxy or a page, add its \
         address to the masters' --trusted-clients"
    );
    Finding::new(FindingCode::UntrustedClients, sentence)
}
