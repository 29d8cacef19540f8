//! Finds the client behind trusted reverse proxies. Anyone can send forwarding headers, so those
//! from other peers are ignored. Pure.

use std::net::{IpAddr, SocketAddr};

use dulse_shared::net::{networks::Networks, trust::PROXY_HEADERS};
use http::HeaderMap;

/// The maximum number of consecutive trusted proxies in `X-Forwarded-For`.
const MAX_HOPS: usize = 32;
/// The maximum length of a DNS name.
const MAX_HOST_BYTES: usize = 253;

/// The peers whose `X-Forwarded-For` and `X-Forwarded-Proto` describe the client. By default there are none.
#[derive(Clone, Debug, Default)]
pub struct TrustedProxies(Networks);

/// The IP address of a client or peer, and whether it connected with TLS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    pub(crate) is_tls: bool,
    /// Whether this is a nearby proxy that is not listed. Its address must not pass for its client's,
    /// which a policy would then take for a local one.
    pub(crate) is_proxy: bool,
}

impl TrustedProxies {
    /// Parses a list of IP addresses and CIDR blocks.
    pub fn parse<'a>(entries: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        Networks::parse(entries).map(Self)
    }

    fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(address)
    }

    /// Finds the client of a request from `peer`. Each proxy appends its own peer to
    /// `X-Forwarded-For`, so the client is the last untrusted address. Earlier entries are only the
    /// client's own claim.
    ///
    /// An unparsable address is an error, because a policy might allow the request if the proxy's
    /// address were used instead.
    pub(crate) fn client(&self, peer: Client, headers: &HeaderMap) -> Result<Client, String> {
        let mut address = peer.address.to_canonical();
        if !self.contains(address) {
            let forwards = PROXY_HEADERS.iter().any(|name| headers.contains_key(*name));
            return Ok(Client { address, is_proxy: forwards && is_private(address), ..peer });
        }
        let mut hops = list(headers, "x-forwarded-for").rev();
        for (count, hop) in hops.by_ref().enumerate() {
            if count == MAX_HOPS {
                return Err(format!("X-Forwarded-For names more than {MAX_HOPS} trusted proxies"));
            }
            address = parse_hop(hop).ok_or(
                "X-Forwarded-For from a trusted proxy must end with the client's IP address",
            )?;
            if !self.contains(address) {
                break;
            }
        }
        // Require `https` in every entry: if a proxy appends to the header, a client can add
        // `https` but cannot remove `http`.
        let schemes = list(headers, "x-forwarded-proto");
        let is_tls = schemes.map(|it| it.eq_ignore_ascii_case(b"https")).reduce(|a, b| a && b);
        let is_proxy = hops.next().is_some() && is_private(address);
        Ok(Client { address, is_tls: is_tls.unwrap_or(peer.is_tls), is_proxy })
    }

    /// The host name, without its port, in the last `X-Forwarded-Host` of a trusted `peer`. `None`
    /// unless that is a DNS name.
    pub(crate) fn forwarded_host(&self, peer: IpAddr, headers: &HeaderMap) -> Option<String> {
        let entry = list(headers, "x-forwarded-host").next_back()?;
        let name = str::from_utf8(entry).ok()?.split(':').next()?;
        let is_name = (1..=MAX_HOST_BYTES).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
        (is_name && self.contains(peer.to_canonical())).then(|| name.to_owned())
    }
}

/// Whether an address is of this machine or of a private network.
fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => {
            // 100.64.0.0/10, which some container networks and VPNs use.
            let is_shared = matches!(address.octets(), [100, 64..128, ..]);
            address.is_loopback() || address.is_private() || address.is_link_local() || is_shared
        }
        IpAddr::V6(address) => {
            address.is_loopback() || address.is_unique_local() || address.is_unicast_link_local()
        }
    }
}

/// The comma-separated entries of a header, across all its lines.
fn list<'a>(headers: &'a HeaderMap, name: &str) -> impl DoubleEndedIterator<Item = &'a [u8]> {
    let lines = headers.get_all(name).into_iter();
    let entries = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    entries.map(<[u8]>::trim_ascii).filter(|entry| !entry.is_empty())
}

/// Parses an entry of `X-Forwarded-For`: an IP address, to which some load balancers add a port.
fn parse_hop(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry).ok()?;
    let address = text.parse().or_else(|_| text.parse::<SocketAddr>().map(|it| it.ip()));
    Some(address.ok()?.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(peer: &str, hops: &[&str], scheme: &str) -> Result<(String, bool), String> {
        let mut headers = HeaderMap::new();
        for line in hops {
            headers.append("x-forwarded-for", line.parse().unwrap());
        }
        headers.insert("x-forwarded-proto", scheme.parse().unwrap());
        let proxies = TrustedProxies::parse(["10.0.0.0/8", "::1"]).unwrap();
        let client = proxies.client(
            Client { address: peer.parse().unwrap(), is_tls: false, is_proxy: false },
            &headers,
        )?;
        Ok((client.address.to_string(), client.is_tls))
    }

    #[test]
    fn the_client_is_the_last_address_that_is_not_trusted() {
        for (peer, hops, expected) in [
            ("192.0.2.1", &["10.0.0.1"][..], "192.0.2.1"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("::1", &["192.0.2.1"], "192.0.2.1"),
            ("::ffff:10.0.0.1", &["::ffff:192.0.2.1"], "192.0.2.1"),
            ("10.0.0.1", &["junk, 10.0.0.9, 192.0.2.1,10.0.0.2"], "192.0.2.1"),
            ("10.0.0.1", &["192.0.2.9", "192.0.2.1:4711"], "192.0.2.1"),
            ("10.0.0.1", &["[2001:db8::1]:4711"], "2001:db8::1"),
            ("10.0.0.1", &["10.0.0.3, 10.0.0.2"], "10.0.0.3"),
        ] {
            assert_eq!(client(peer, hops, ""), Ok((expected.to_owned(), false)), "{hops:?}");
        }
        for hops in [&["192.0.2.1, unknown"][..], &["10.0.0.2"; MAX_HOPS + 1]] {
            assert!(client("10.0.0.1", hops, "").is_err(), "{hops:?}");
        }
    }

    #[test]
    fn a_request_is_secure_only_if_a_trusted_proxy_reports_nothing_but_https() {
        for (peer, scheme, is_tls) in [
            ("10.0.0.1", "HTTPS", true),
            ("10.0.0.1", "https, https", true),
            ("10.0.0.1", "https, http", false),
            ("192.0.2.1", "https", false),
        ] {
            assert_eq!(client(peer, &[], scheme).unwrap().1, is_tls, "{scheme}");
        }
    }

    #[test]
    fn what_is_not_clearly_an_address_or_a_network_is_refused() {
        for text in ["nginx", "*", "10.0.0.1:80", "10.0.0.0/33", "10.0.0.1/8", "::ffff:10.0.0.1"] {
            assert!(TrustedProxies::parse([text]).unwrap_err().contains(text));
        }
    }

    #[test]
    fn only_a_trusted_proxy_names_the_public_host_and_only_a_plain_one() {
        let proxies = TrustedProxies::parse(["10.0.0.1"]).unwrap();
        let host = |peer: &str, value: &str| {
            let name = http::HeaderName::from_static("x-forwarded-host");
            let headers = HeaderMap::from_iter([(name, value.parse().unwrap())]);
            proxies.forwarded_host(peer.parse().unwrap(), &headers)
        };
        assert_eq!(host("10.0.0.1", "claimed.test, www.test:80").as_deref(), Some("www.test"));
        assert_eq!(host("10.0.0.2", "www.test"), None);
        assert_eq!(host("10.0.0.1", "www.test@other.test/"), None);
    }
}
