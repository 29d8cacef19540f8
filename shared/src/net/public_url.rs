//! The two special forms of `--public-url`: with `{host}`, and with a path.
//!
//! `{host}` stands for the host by which each client reached the cluster. A container has one name
//! on its host and another for its sibling containers, and no fixed address suits both.
//!
//! A URL with a path is a proxy's location for downloads. The proxy may choose any server, refuse
//! writes and drop queries, so dulse gives that URL to applications, but sends no request to it.

use http::{HeaderMap, header, uri::Authority};

/// The placeholder in a public URL that is replaced by the host of each request.
pub const HOST_PLACEHOLDER: &str = "{host}";
/// The maximum length of a DNS name.
const MAX_HOST_BYTES: usize = 253;

/// The host that a request was addressed to, without the port. `None` unless it is a plain name or address.
pub fn request_host(headers: &HeaderMap) -> Option<&str> {
    let authority = headers.get(header::HOST)?.to_str().ok()?;
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    let is_valid = authority.bytes().all(is_plain) && authority.parse::<Authority>().is_ok();
    Some(host_of(authority)).filter(|host| is_valid && (1..=MAX_HOST_BYTES).contains(&host.len()))
}

/// Returns the host of `HOST[:PORT][/PATH]`. An IPv6 address keeps its brackets.
pub fn host_of(address: &str) -> &str {
    let address = address.split_once('/').map_or(address, |(authority, _path)| authority);
    match address.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => host,
        _ => address,
    }
}

/// Returns `address` with its host replaced by `host`.
pub fn with_host(address: &str, host: &str) -> String {
    address.replacen(host_of(address), host, 1)
}

/// Whether a public URL has a path, and so names a proxy instead of a server.
pub fn is_proxy_location(public_url: &str) -> bool {
    public_url.contains('/')
}

/// The address at which a client can send any request to a server with these two URLs.
pub fn direct_address<'a>(url: &'a str, public_url: &'a str) -> &'a str {
    if is_proxy_location(public_url) { url } else { public_url }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacing_the_host_keeps_the_port_and_the_path() {
        for (address, replaced) in [
            ("{host}/files", "b/files"),
            ("a:81/a/a", "b:81/a/a"),
            ("[::1]/files", "b/files"),
            ("[::1]:81", "b:81"),
        ] {
            assert_eq!(with_host(address, "b"), replaced);
        }
    }

    #[test]
    fn only_a_plain_host_is_taken_from_a_request() {
        for (sent, host) in [
            ("dulse:9333", Some("dulse")),
            ("my_store", Some("my_store")),
            ("[::1]:9333", Some("[::1]")),
            ("[::1]", Some("[::1]")),
            (":9333", None),
            ("user@host", None),
            ("a/b", None),
            ("<b>", None),
            ("a:b:c", None),
        ] {
            let headers = HeaderMap::from_iter([(header::HOST, sent.parse().unwrap())]);
            assert_eq!(request_host(&headers), host, "{sent}");
        }
    }
}
