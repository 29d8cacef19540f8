//! Refuses untrusted clients, and counts them for the status, because many client libraries ignore a
//! refused delete.
//!
//! Only the first server that a request reaches counts it, because no other sees the client's socket.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use http::HeaderMap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    feature_level::caller_level,
    trust::{Cause, UntrustedClient},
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

/// The [`UntrustedRequest::alternative`] of a delete.
pub const OTHER_WAYS_TO_DELETE: &str = "To delete, you can also send a master the token of its --admin-token-file, or run `dulse delete`";
/// The [`UntrustedRequest::action`] of an upload under `--trusted-uploads-only`.
pub const RESTRICTED_UPLOAD: &str = "with --trusted-uploads-only, adding a file";
/// The [`UntrustedRequest::alternative`] of such an upload.
pub const OTHER_WAYS_TO_UPLOAD: &str = "To upload, you can also send a master's /submit the token of its --admin-token-file, or run `dulse put`";

/// A request that needs a trusted client, and has none.
pub struct UntrustedRequest<'a> {
    pub client: UntrustedClient,
    /// What the request does, as the subject of a sentence.
    pub action: &'a str,
    /// A sentence that names another way to the same result.
    pub alternative: Option<&'a str>,
    pub headers: &'a HeaderMap,
}

/// The number of one client's requests that a server has refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RefusalCount {
    pub client: UntrustedClient,
    pub count: u64,
}

/// A server's refusals, with the time of each client's last.
#[derive(Debug, Default)]
pub struct Refusals(Mutex<BTreeMap<UntrustedClient, (u64, BootTime)>>);

impl Refusals {
    /// Counts a request, and returns its error.
    pub fn refuse(&self, request: &UntrustedRequest<'_>, now: BootTime) -> Problem {
        let UntrustedRequest { client, action, alternative, headers } = *request;
        let mut message = format!(
            "{action} needs a trusted client, and {client} is not one; nothing was changed: {}",
            remedy(client.cause)
        );
        // dulse's own client goes on to the cluster port, and reports a failure.
        let is_own_client = caller_level(headers) >= FeatureLevel::LOWEST;
        if !is_own_client && client.cause != Cause::Forwarded {
            self.count(client, now);
            message.extend(alternative.map(|sentence| format!(". {sentence}")));
        }
        Problem::new(Code::Untrusted, message)
    }

    fn count(&self, client: UntrustedClient, now: BootTime) {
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
        Cause::Unlisted | Cause::OtherUser => "add the address to the masters' --trusted-clients",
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
    fn a_forwarded_request_is_left_for_the_first_server_to_count() {
        let counted = |client| {
            let refusals = Refusals::default();
            let now = BootTime::default();
            let headers = &HeaderMap::new();
            let request =
                UntrustedRequest { client, action: "a delete", alternative: None, headers };
            assert_eq!(refusals.refuse(&request, now).code, Code::Untrusted);
            refusals.report(now).len()
        };
        assert_eq!(counted(visitor(1)), 1);
        assert_eq!(counted(UntrustedClient { cause: Cause::Forwarded, ..visitor(1) }), 0);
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
