//! The version and the certificate of every master, volume server and gateway, and the warning before a
//! certificate expires.

use std::collections::BTreeMap;

use dulse_shared::{
    duration::in_words,
    plural::listed,
    wire::{
        FindingCode,
        inventory::{Process, ProcessInfo},
    },
};

use super::Report;
use crate::cluster::Cluster;

/// How long before a certificate expires the warning begins. By then the automatic renewal of a
/// 90-day certificate is overdue, and there is still time to renew it by hand.
const WARNING_SECS: u64 = 14 * 24 * 3_600;
/// The maximum number of servers that one message names.
const MAX_NAMED: usize = 6;

/// Lists all masters, and the running volume servers and gateways. Do not call it inside
/// [`Cluster::read`].
pub(crate) fn list(cluster: &Cluster) -> Vec<Process> {
    let mut all = Vec::new();
    for master in cluster.log.masters() {
        all.push(Process {
            role: "master".to_owned(),
            info: cluster.masters.info(&master),
            address: master.address,
        });
    }
    cluster.read(|_, topology| {
        for server in topology.sorted_by_location(|server| server.is_alive) {
            let info = ProcessInfo {
                version: Some(server.version.clone()),
                certificate_expires_at_secs: server.details.certificate_expires_at_secs,
            };
            all.push(Process {
                role: "volume server".to_owned(),
                address: server.url.clone(),
                info,
            });
        }
    });
    let gateways = cluster.gateways.views(cluster.clock.boot());
    for gateway in gateways.into_iter().filter(|gateway| gateway.status.is_alive) {
        all.push(Process {
            role: "gateway".to_owned(),
            address: gateway.status.address,
            info: gateway.info,
        });
    }
    all
}

/// Reports TLS certificates that have expired or will soon. One that has not expired yet is only a
/// notice, so that it does not block a rolling restart.
pub(super) fn examine(report: &mut Report, processes: &[Process], now_secs: u64) {
    let mut by_expiry = BTreeMap::<u64, Vec<String>>::new();
    for Process { role, address, info } in processes {
        if let Some(secs) = info.certificate_expires_at_secs {
            by_expiry.entry(secs).or_default().push(format!("{role} {address}"));
        }
    }
    let remedy = "replace the files of --tls-cert-file and --tls-key-file, and send SIGHUP";
    for (secs, servers) in by_expiry.range(..now_secs + WARNING_SECS) {
        let subject = format!("the TLS certificate of {}", listed(servers, MAX_NAMED, ", "));
        if let Some(left_secs) = secs.checked_sub(now_secs) {
            let sentence = format!(
                "{subject} expires in {}, after which clients cannot connect: {remedy}",
                in_words(left_secs)
            );
            report.find(FindingCode::CertificateExpiring, sentence);
        } else {
            let sentence = format!("{subject} has expired, so clients cannot connect: {remedy}");
            report.find(FindingCode::CertificateExpired, sentence);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_a_notice_for_two_weeks_and_then_a_finding() {
        let expiry = 2 * WARNING_SECS;
        let info = ProcessInfo { version: None, certificate_expires_at_secs: Some(expiry) };
        let processes = [Process { role: "master".to_owned(), address: "a:9333".to_owned(), info }];
        let counts = [WARNING_SECS, WARNING_SECS + 1, expiry, expiry + 1].map(|now_secs| {
            let mut report = Report::default();
            examine(&mut report, &processes, now_secs);
            (report.notices.len(), report.findings.len())
        });
        assert_eq!(counts, [(0, 0), (1, 0), (1, 0), (0, 1)]);
    }
}
