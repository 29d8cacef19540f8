//! Server addresses: `host:port`, or `host:port.clusterport` if the cluster port is not the public port plus 10000.

use std::{fmt, net::IpAddr, str::FromStr};

use serde::{Deserialize, Serialize};

/// The default cluster port is the public port plus this offset.
pub const CLUSTER_PORT_OFFSET: u16 = 10_000;

pub const DEFAULT_MASTER_PORT: u16 = 9333;
pub const DEFAULT_S3_PORT: u16 = 8333;

/// A server's host and its two ports. Serialized in its text form.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ServerAddress {
    /// A host name, an IPv4 address or a bracketed IPv6 address.
    pub host: String,
    pub port: u16,
    pub cluster_port: u16,
}

impl ServerAddress {
    /// The `host:port` of the public listener.
    pub fn public(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// The `host:port` of the cluster listener.
    pub fn cluster(&self) -> String {
        format!("{}:{}", self.host, self.cluster_port)
    }
}

/// Returns the default cluster port for a public port, or `None` if it would exceed 65535. Port 0
/// maps to 0, so that the operating system picks both ports.
pub fn default_cluster_port(port: u16) -> Option<u16> {
    if port == 0 { Some(0) } else { port.checked_add(CLUSTER_PORT_OFFSET) }
}

/// Strips the brackets from an IPv6 host. Other hosts are returned unchanged.
pub fn bare(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

/// Whether `host` is `localhost` or a loopback address. Other names are not resolved.
pub fn is_loopback(host: &str) -> bool {
    bare(host) == "localhost" || bare(host).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Parses a master's address. The port defaults to [`DEFAULT_MASTER_PORT`], and an HTTP scheme is ignored.
pub fn master_address(text: &str) -> Result<ServerAddress, ParseServerAddressError> {
    let text = text.trim().trim_start_matches("https://").trim_start_matches("http://");
    let text = text.trim_end_matches('/');
    if text.contains(char::is_whitespace) {
        return Err(ParseServerAddressError::Form(text.to_owned()));
    }
    // An IPv6 address contains colons, so look for the port only after the closing bracket.
    let has_port = text.rsplit_once(']').map_or(text, |(_, rest)| rest).contains(':');
    if has_port || text.is_empty() {
        return text.parse();
    }
    format!("{text}:{DEFAULT_MASTER_PORT}").parse()
}

impl fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)?;
        if default_cluster_port(self.port) == Some(self.cluster_port) {
            return Ok(());
        }
        write!(f, ".{}", self.cluster_port)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ParseServerAddressError {
    #[error("invalid address {0:?}: expected host:port, or host:port.clusterport")]
    Form(String),
    /// The default cluster port would exceed 65535.
    #[error(
        "invalid address {0:?}: the default cluster port (port + 10000) exceeds 65535; use \
         host:port.clusterport"
    )]
    ClusterPort(String),
}

impl From<ServerAddress> for String {
    fn from(address: ServerAddress) -> Self {
        address.to_string()
    }
}

impl TryFrom<String> for ServerAddress {
    type Error = ParseServerAddressError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl FromStr for ServerAddress {
    type Err = ParseServerAddressError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let form = || ParseServerAddressError::Form(text.to_owned());
        let (host, ports) = text.rsplit_once(':').ok_or_else(form)?;
        // Without brackets, the colons of an IPv6 address are ambiguous with the port separator.
        let is_bracketed = host.starts_with('[') && host.ends_with(']');
        if host.is_empty() || host.contains('/') || (host.contains(':') && !is_bracketed) {
            return Err(form());
        }
        let (port, cluster_port) = match ports.split_once('.') {
            Some((port, cluster)) => (port, Some(cluster)),
            None => (ports, None),
        };
        let port = parse_port(port).ok_or_else(form)?;
        let cluster_port = match cluster_port {
            Some(cluster) => parse_port(cluster).ok_or_else(form)?,
            None => default_cluster_port(port)
                .ok_or_else(|| ParseServerAddressError::ClusterPort(text.to_owned()))?,
        };
        Ok(Self { host: host.to_owned(), port, cluster_port })
    }
}

fn parse_port(text: &str) -> Option<u16> {
    text.parse().ok().filter(|port| *port != 0 && text.bytes().all(|b| b.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_port_is_derived_or_explicit() {
        let address: ServerAddress = "a:9333".parse().unwrap();
        assert_eq!((address.public(), address.cluster()), ("a:9333".into(), "a:19333".into()));
        let address: ServerAddress = "[::1]:60000.7".parse().unwrap();
        assert_eq!(address.cluster(), "[::1]:7");
        assert_eq!(address.to_string(), "[::1]:60000.7");
        for (text, full) in [("a", "a:9333"), ("[::1]", "[::1]:9333"), ("a:1.2", "a:1.2")] {
            assert_eq!(master_address(text), full.parse(), "{text}");
        }
        for bad in ["", "::1", "a:", ":9333"] {
            assert!(master_address(bad).is_err(), "{bad}");
        }
        for bad in
            ["a", ":1", "a:", "a:0", "a:x", "a:60000", "a:1.x", "a:+1", "::1:1", "http://a:1"]
        {
            assert!(bad.parse::<ServerAddress>().is_err(), "{bad}");
        }
    }
}
