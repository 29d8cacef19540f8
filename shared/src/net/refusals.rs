//! Refuses untrusted clients, and counts them for the status, because many client libraries ignore a
//! refused delete.
//!
//! At level 8, servers of the previous release forward requests without proof of their clients. So a
//! request is then only counted.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use http::HeaderMap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    feature_level::caller_level,
    trust::{CLIENT, Cause, UntrustedClient},
};
use crate::{
    clock::BootTime,
    wire::{Code, FeatureLevel, Problem},
};

/// How long a client is reported after its last refusal.
const RETENTION: Duration = Duration::from_secs(24 * 3_600);
/// The maximum number of counted clients, because anyone can add one.
const MAX_CLIENTS: usize = 256;
/// The maximum number of clients in a report, which every heartbeat repeats.
const MAX_REPORTED: usize = 16;

/// A request that needs a trusted client, and has none.
pub struct UntrustedRequest<'a> {
    pub client: UntrustedClient,
    /// What the request does, as the subject of a sentence.
    pub action: &'a str,
    pub headers: &'a HeaderMap,
    /// The cluster's feature level. `None` until a leader has confirmed it.
    pub level: Option<FeatureLevel>,
}

/// The number of one client's requests that a server has refused, or would have.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RefusalCount {
    pub client: UntrustedClient,
    pub count: u64,
}

/// A server's refusals, with the time of each client's last.
#[derive(Debug, Default)]
pub struct Refusals(Mutex<BTreeMap<UntrustedClient, (u64, BootTime)>>);

/// Whether a cluster at this confirmed level serves the requests of untrusted clients, and only
/// counts them.
pub fn only_counts(level: Option<FeatureLevel>) -> bool {
    level
        .is_some_and(|level| (FeatureLevel::LOWEST..FeatureLevel::TRUSTED_CLIENTS).contains(&level))
}

impl Refusals {
    /// Refuses a request, unless the cluster [only counts](only_counts) it.
    pub fn admit(&self, request: &UntrustedRequest<'_>, now: BootTime) -> Result<(), Problem> {
        if !only_counts(request.level) {
            return Err(self.refuse(request, now));
        }
        self.count(request.client, now);
        Ok(())
    }

    /// The error for a request. It is temporary if the request may prove to be permitted.
    pub fn refuse(&self, request: &UntrustedRequest<'_>, now: BootTime) -> Problem {
        let UntrustedRequest { client, action, headers, level } = *request;
        if level < Some(FeatureLevel::TRUSTED_CLIENTS) || client.cause == Cause::Unproven {
            let message = format!(
                "{action} needs a trusted client, and the servers have yet to learn from the leading \
                 master who is one; nothing was changed: try again, and see `dulse status`"
            );
            return Problem::new(Code::NotReady, message);
        }
        // dulse's own client goes on to the cluster port, and reports a failure.
        let is_own_client =
            caller_level(headers) >= FeatureLevel::TRUSTED_CLIENTS && !headers.contains_key(CLIENT);
        if !is_own_client {
            self.count(client, now);
        }
        let other_ways = if is_own_client {
            ""
        } else {
            ". To delete, you can also send a master the token of its --admin-token-file, or run `dulse delete`"
        };
        let message = format!(
            "{action} needs a trusted client, and {client} is not one; nothing was changed: \
             {}{other_ways}",
            remedy(client.cause)
        );
        Problem::new(Code::Untrusted, message)
    }

    pub fn count(&self, client: UntrustedClient, now: BootTime) {
        if client.cause == Cause::Unproven {
            return;
        }
        let mut clients = self.0.lock();
        if clients.len() >= MAX_CLIENTS && !clients.contains_key(&client) {
            // The rarest client goes, so that a crowd of visitors does not displace an application.
            let rarest = clients.iter().min_by_key(|(_, tally)| **tally).map(|(it, _)| *it);
            clients.retain(|known, _| Some(*known) != rarest);
        }
        let (count, last) = clients.entry(client).or_default();
        *count += 1;
        *last = now;
    }

    /// The clients with the most refusals.
    pub fn report(&self, now: BootTime) -> Vec<RefusalCount> {
        let mut clients = self.0.lock();
        clients.retain(|_, (_, last)| now.since(*last) < RETENTION);
        let counts = clients.iter().map(|(&client, &(count, _))| RefusalCount { client, count });
        let mut counts: Vec<_> = counts.collect();
        counts.sort_by_key(|it| Reverse(it.count));
        counts.truncate(MAX_REPORTED);
        counts
    }
}

fn remedy(cause: Cause) -> &'static str {
    match cause {
        Cause::Unlisted | Cause::OtherUser | Cause::Unproven => {
            "add the address to the masters' --trusted-clients"
        }
        Cause::Page => {
            "from an address in the masters' --trusted-clients, send no Origin, Referer or \
             Sec-Fetch-Site header and not a browser's User-Agent"
        }
        Cause::Proxy | Cause::Forwarded => {
            "connect directly from an address in the masters' --trusted-clients, without a Forwarded, \
             X-Forwarded-For or X-Real-IP header"
        }
        Cause::ForeignHost => {
            "connect directly as one of the masters' --trusted-clients, with 127.0.0.1 or localhost \
             as the host"
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::clock::Clock;

    fn visitor(number: u32) -> UntrustedClient {
        UntrustedClient { address: Some(Ipv4Addr::from(number).into()), cause: Cause::Unlisted }
    }

    #[test]
    fn only_a_confirmed_level_8_admits_an_untrusted_client() {
        let outcome = |client, level: Option<u32>| {
            let refusals = Refusals::default();
            let now = BootTime::default();
            let headers = &HeaderMap::new();
            let level = level.map(FeatureLevel);
            let request = UntrustedRequest { client, action: "a delete", headers, level };
            let code = refusals.admit(&request, now).err().map(|problem| problem.code);
            (code, refusals.report(now).len())
        };
        assert_eq!(outcome(visitor(1), None), (Some(Code::NotReady), 0));
        assert_eq!(outcome(visitor(1), Some(1)), (Some(Code::NotReady), 0));
        assert_eq!(outcome(visitor(1), Some(8)), (None, 1));
        assert_eq!(outcome(visitor(1), Some(9)), (Some(Code::Untrusted), 1));
        assert_eq!(outcome(UntrustedClient::UNPROVEN, Some(8)), (None, 0));
        assert_eq!(outcome(UntrustedClient::UNPROVEN, Some(9)), (Some(Code::NotReady), 0));
    }

    #[test]
    fn a_frequent_client_outlasts_a_crowd_but_not_a_day() {
        let refusals = Refusals::default();
        let clock = Clock::manual(0);
        for number in [0, 0].into_iter().chain(1..10_000) {
            refusals.count(visitor(number), clock.boot());
        }
        assert_eq!(refusals.0.lock().len(), MAX_CLIENTS);
        let report = refusals.report(clock.boot());
        assert_eq!(report[0], RefusalCount { client: visitor(0), count: 2 });
        assert_eq!(report.len(), MAX_REPORTED);
        clock.advance(RETENTION);
        assert_eq!(refusals.report(clock.boot()), []);
    }
}
