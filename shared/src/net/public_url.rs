//! Support for `{host}` in `--public-url`, which stands for the host by which each client reached
//! the cluster.
//!
//! A container has one name on its host and another for its sibling containers, and no fixed
//! address suits both.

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

/// Returns the host of `HOST` or `HOST:PORT`. An IPv6 address keeps its brackets.
pub fn host_of(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => host,
        _ => address,
    }
}

/// Returns `address` with its host replaced by `host`.
pub fn with_host(address: &str, host: &str) -> String {
    address.replacen(host_of(address), host, 1)
}

#[cfg(test)]
mod tests {
    use super::*;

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
