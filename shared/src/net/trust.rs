//! Decides whether the client of a public port is trusted, and so may change and delete files.
//!
//! The connection decides: its address, or on loopback its user. Headers can only take trust away,
//! because they show that the peer acts for someone else. The first server that a request reaches
//! decides, once. It forwards a trusted write to a cluster port, and any other to a public port.

use std::{fmt, net::IpAddr, str::FromStr, sync::Arc};

use http::{HeaderMap, HeaderName, header, request::Parts};
use serde::{Deserialize, Serialize};

use super::{
    address::is_loopback,
    connection::{Connection, PeerUser},
    networks::Networks,
    origin::{is_of_page, is_same_origin_page},
    public_url::request_host,
};
use crate::wire::SUBMIT_QUERY;

/// The header that counts how many times servers have forwarded a request.
pub const FORWARDED: HeaderName = HeaderName::from_static("dulse-forwarded");
/// The headers of a reverse proxy. `Via` is not among them, because some client libraries send it.
pub const PROXY_HEADERS: [&str; 3] = ["forwarded", "x-forwarded-for", "x-real-ip"];

const OWNER: &str = "owner";
const NONE: &str = "none";

/// The value of `--trusted-clients`. Cheap to clone, and serialized in its text form.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TrustedClients {
    /// Whether the processes of the server's own user are trusted, on a port that listens only on
    /// loopback.
    has_owner: bool,
    networks: Arc<Networks>,
}

/// A client that is not trusted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct UntrustedClient {
    /// The peer address of the request's connection. A request from this process has none.
    pub address: Option<IpAddr>,
    pub cause: Cause,
}

/// Why a client is not trusted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The list does not have the client's address.
    Unlisted,
    /// The list has `owner`, but the client runs as another user.
    OtherUser,
    Page,
    Proxy,
    /// The request came from loopback, but names another host, as a proxy's request does.
    ForeignHost,
    /// Another server has passed the request on. Only that server knows the client.
    Forwarded,
}

impl TrustedClients {
    /// The list `none`.
    pub fn nobody() -> Self {
        Self { has_owner: false, networks: Arc::default() }
    }

    /// The listed addresses alone.
    pub fn without_owner(&self) -> Self {
        Self { has_owner: false, ..self.clone() }
    }

    /// Fails unless the client of a request to a public port is trusted.
    pub fn check(&self, request: &Parts) -> Result<(), UntrustedClient> {
        let connection = Connection::of(&request.extensions);
        let headers = &request.headers;
        let address = connection.map(|connection| connection.peer.ip());
        let untrusted = |cause| UntrustedClient { address, cause };
        let connection = connection.ok_or(untrusted(Cause::Forwarded))?;
        if let Some(cause) = relay_of(connection, headers) {
            return Err(untrusted(cause));
        }
        if is_of_page(headers) {
            return Err(untrusted(Cause::Page));
        }
        if self.lists(connection.peer.ip()) {
            return Ok(());
        }
        match self.has_owner.then(|| connection.user()).flatten() {
            Some(PeerUser::Own) => Ok(()),
            Some(_) => Err(untrusted(Cause::OtherUser)),
            None => Err(untrusted(Cause::Unlisted)),
        }
    }

    /// Whether a request comes straight from a browser of the trusted `owner`. Any page can have
    /// caused it.
    pub fn is_owners_browser(&self, request: &Parts) -> bool {
        self.has_owner
            && Connection::of(&request.extensions).is_some_and(|connection| {
                // The owner's browser sends another name after DNS rebinding.
                request_host(&request.headers).is_some_and(is_loopback)
                    && relay_of(connection, &request.headers).is_none()
                    && connection.user() == Some(PeerUser::Own)
            })
    }

    /// Whether a request comes from one of this port's own pages, in the trusted `owner`'s browser.
    pub fn is_owners_page(&self, request: &Parts) -> bool {
        is_same_origin_page(&request.headers) && self.is_owners_browser(request)
    }

    pub fn lists(&self, address: IpAddr) -> bool {
        self.networks.contains(address)
    }
}

/// The sign that the peer of `connection` passes on someone else's request, if there is one.
fn relay_of(connection: &Connection, headers: &HeaderMap) -> Option<Cause> {
    let is_own_name = |host: &str| {
        let advertised = connection.listener.advertised.as_deref();
        is_loopback(host) || advertised.is_some_and(|own| own.eq_ignore_ascii_case(host))
    };
    if headers.contains_key(FORWARDED) || headers.contains_key(SUBMIT_QUERY) {
        Some(Cause::Forwarded)
    } else if PROXY_HEADERS.iter().any(|name| headers.contains_key(*name)) {
        Some(Cause::Proxy)
    } else if connection.peer.ip().is_loopback()
        && headers.contains_key(header::HOST)
        && !request_host(headers).is_some_and(is_own_name)
    {
        Some(Cause::ForeignHost)
    } else {
        None
    }
}

impl Default for TrustedClients {
    fn default() -> Self {
        Self { has_owner: true, networks: Arc::default() }
    }
}

impl FromStr for TrustedClients {
    type Err = String;

    /// Parses entries that commas or spaces separate.
    fn from_str(text: &str) -> Result<Self, String> {
        let entries = text.split(|it: char| it == ',' || it.is_whitespace());
        let entries: Vec<&str> = entries.filter(|entry| !entry.is_empty()).collect();
        match entries[..] {
            [] => return Ok(Self::default()),
            [NONE] => return Ok(Self::nobody()),
            _ => {}
        }
        let networks = Networks::parse(entries.iter().copied().filter(|entry| *entry != OWNER))?;
        Ok(Self { has_owner: entries.contains(&OWNER), networks: Arc::new(networks) })
    }
}

impl fmt::Display for TrustedClients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let owner = self.has_owner.then(|| OWNER.to_owned());
        let entries: Vec<String> = owner.into_iter().chain(self.networks.entries()).collect();
        if entries.is_empty() { f.write_str(NONE) } else { f.write_str(&entries.join(",")) }
    }
}

impl TryFrom<String> for TrustedClients {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<TrustedClients> for String {
    fn from(clients: TrustedClients) -> Self {
        clients.to_string()
    }
}

impl UntrustedClient {
    /// The client of a request that this process makes itself.
    pub const UNKNOWN: Self = Self { address: None, cause: Cause::Forwarded };
}

impl fmt::Display for UntrustedClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = self.address.map_or("an unknown address".to_owned(), |it| it.to_string());
        match self.cause {
            Cause::Unlisted => f.write_str(&address),
            Cause::OtherUser => write!(f, "another user at {address}"),
            Cause::Page => write!(f, "a web page at {address}"),
            Cause::Proxy | Cause::ForeignHost => write!(f, "a proxy at {address}"),
            Cause::Forwarded => write!(f, "a server that forwards from {address}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;
    use crate::net::connection::Listener;

    fn cause(list: &str, peer: &str, headers: &[(&str, &str)]) -> Option<Cause> {
        let address = "0.0.0.0:8080".parse().unwrap();
        let listener = Arc::new(Listener { address, advertised: Some("store".to_owned()) });
        let connection = Connection::new(listener, (peer.parse::<IpAddr>().unwrap(), 4711).into());
        let mut request = Request::delete("/").extension(Arc::new(connection));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let (request, ()) = request.body(()).unwrap().into_parts();
        let trusted: TrustedClients = list.parse().unwrap();
        trusted.check(&request).err().map(|client| client.cause)
    }

    #[test]
    fn on_a_network_only_listed_addresses_are_trusted() {
        assert_eq!(cause("owner", "127.0.0.1", &[]), Some(Cause::Unlisted));
        assert_eq!(cause("10.0.0.0/8", "192.0.2.1", &[]), Some(Cause::Unlisted));
        assert_eq!(cause("10.0.0.0/8", "10.1.2.3", &[("host", "files.example")]), None);
        assert_eq!(cause("10.0.0.0/8", "::ffff:10.1.2.3", &[("via", "1.1 client")]), None);
    }

    #[test]
    fn headers_only_take_trust_away() {
        for (header, expected) in [
            (("forwarded", "for=127.0.0.1"), Some(Cause::Proxy)),
            (("x-forwarded-for", "127.0.0.1"), Some(Cause::Proxy)),
            (("x-real-ip", "127.0.0.1"), Some(Cause::Proxy)),
            (("dulse-forwarded", "0"), Some(Cause::Forwarded)),
            (("origin", "null"), Some(Cause::Page)),
            (("host", "files.example"), Some(Cause::ForeignHost)),
            (("host", "127.0.0.1@files.example"), Some(Cause::ForeignHost)),
            (("host", "Store:8080"), None),
            (("host", "[::1]"), None),
        ] {
            assert_eq!(cause("127.0.0.1", "127.0.0.1", &[header]), expected, "{header:?}");
            assert!(cause("127.0.0.1", "192.0.2.1", &[header]).is_some(), "{header:?}");
        }
    }

    #[test]
    fn a_list_is_read_as_people_write_it() {
        let read = |text: &str| text.parse::<TrustedClients>().map(String::from);
        assert_eq!(read("").unwrap(), "owner");
        assert_eq!(read("none").unwrap(), "none");
        assert_eq!(read(" ::1, owner 10.0.0.0/8,").unwrap(), "owner,10.0.0.0/8,::1/128");
        for text in ["none,owner", "app.example", "10.0.0.1/8", "10.0.0.1:80", "*"] {
            assert!(read(text).unwrap_err().starts_with("invalid entry"), "{text}");
        }
    }
}
