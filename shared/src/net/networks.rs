//! A list of IP addresses and CIDR blocks, as operators write it. Pure.

use std::net::IpAddr;

use ipnet::IpNet;

/// The maximum number of entries, because each is compared with a request's address.
const MAX_NETWORKS: usize = 1_000;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Networks(Vec<IpNet>);

impl Networks {
    pub fn parse<'a>(entries: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        let mut networks = entries.into_iter().map(parse_network).collect::<Result<Vec<_>, _>>()?;
        networks.sort();
        match networks.len() {
            0..=MAX_NETWORKS => Ok(Self(networks)),
            _ => Err(format!("at most {MAX_NETWORKS} addresses and CIDR blocks can be trusted")),
        }
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address))
    }

    /// The entries, in the form that [`Self::parse`] reads.
    pub(super) fn entries(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(IpNet::to_string)
    }
}

fn parse_network(text: &str) -> Result<IpNet, String> {
    let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    let network = network.map_err(|_| {
        format!("invalid entry {text:?}: expected an IP address or a CIDR block such as 10.0.0.0/8")
    })?;
    match network.addr().to_canonical() {
        address if address != network.addr() => {
            Err(format!("invalid entry {text:?}: write an IPv4 address as {address}"))
        }
        // It is unclear whether one host or the whole network is meant.
        _ if network.trunc() != network => Err(format!(
            "invalid entry {text:?}: write {} for the network, or {} for one host",
            network.trunc(),
            network.addr()
        )),
        _ => Ok(network),
    }
}
