//! CSRF and DNS rebinding protection. Any web page can make a browser send requests to any server
//! that the browser can reach, including those on localhost.

use axum::{extract::Request, middleware::Next, response::Response};
use http::{HeaderMap, HeaderName, header};

use super::address::is_loopback;
use crate::wire::{Code, Problem};

const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
/// Scripting tools whose default `User-Agent` starts like a browser's, but that are not treated as
/// browsers. This is an allowlist, because mail clients and link previewers look the same and fetch
/// untrusted URLs.
const SCRIPTING_TOOLS: [&str; 4] = ["PowerShell/", "WinHttp", "Indy Library", "Google-Apps-Script"];

/// Rejects requests that a web page or an email link may have triggered. The admin pages do not use these routes.
pub async fn refuse_pages(request: Request, next: Next) -> Result<Response, Problem> {
    if !is_of_page(request.headers()) {
        return Ok(next.run(request).await);
    }
    let text = "administrative requests from web browsers are forbidden; nothing was changed: use \
                the dulse command or curl. A script must send no Origin, Referer or Sec-Fetch-Site \
                header, and not a browser's User-Agent";
    Err(Problem::new(Code::Forbidden, text))
}

/// Rejects cross-origin requests.
pub async fn refuse_other_pages(request: Request, next: Next) -> Result<Response, Problem> {
    if is_cross_origin(request.headers()) {
        let text = "cross-origin uploads from web pages are forbidden; nothing was stored";
        return Err(Problem::new(Code::Forbidden, text));
    }
    Ok(next.run(request).await)
}

fn is_cross_origin(headers: &HeaderMap) -> bool {
    let Some(origin) = text(headers, &header::ORIGIN) else { return false };
    let is_same = origin.split_once("://").map(|(_scheme, host)| host)
        == text(headers, &header::HOST)
        // Behind a proxy, `Origin` and `Host` can differ for a same-origin request.
        || is_same_origin_page(headers);
    !is_same
}

/// Whether the browser says that a page of the request's own origin has sent it. No script can set
/// that header.
pub(super) fn is_same_origin_page(headers: &HeaderMap) -> bool {
    text(headers, &FETCH_SITE) == Some("same-origin")
}

pub(super) fn is_of_page(headers: &HeaderMap) -> bool {
    // Browsers send `Sec-Fetch-Site` only to secure origins and may omit `Referer`, hence the `User-Agent` check.
    [&FETCH_SITE, &header::ORIGIN, &header::REFERER].iter().any(|name| headers.contains_key(*name))
        || text(headers, &header::USER_AGENT).is_some_and(is_browser)
}

/// Whether a `User-Agent` is a browser's. A browser always names its platform in parentheses, while
/// a bare `Mozilla/5.0` comes from Qt or a script.
pub(super) fn is_browser(user_agent: &str) -> bool {
    user_agent.starts_with("Mozilla/")
        && user_agent.contains('(')
        && !SCRIPTING_TOOLS.iter().any(|tool| user_agent.contains(tool))
}

/// Rejects requests that have an `Origin`, or a `Host` other than loopback, which indicates DNS rebinding.
pub(super) async fn refuse_browsers(request: Request, next: Next) -> Result<Response, Problem> {
    let headers = request.headers();
    let host = text(headers, &header::HOST).unwrap_or_default();
    if !headers.contains_key(header::ORIGIN) && is_this_machine(host) {
        return Ok(next.run(request).await);
    }
    let text = format!(
        "host {host:?} is not allowed: without a cluster secret, the cluster port accepts only \
         requests to 127.0.0.1 or localhost; see `dulse cluster new-secret`"
    );
    Err(Problem::new(Code::Forbidden, text))
}

fn is_this_machine(host: &str) -> bool {
    is_loopback(host.rsplit_once(':').map_or(host, |(name, _port)| name))
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn cross_origin_requests_are_detected() {
        for (origin, site, expected) in [
            (None, None, false),
            (Some("http://store:9333"), None, false),
            (Some("https://proxy"), Some("same-origin"), false),
            (Some("http://store:8333"), Some("same-site"), true),
            (Some("http://evil.example"), None, true),
            (Some("null"), None, true),
        ] {
            let all =
                [(header::HOST, Some("store:9333")), (header::ORIGIN, origin), (FETCH_SITE, site)];
            let given = all
                .into_iter()
                .filter_map(|(name, value)| Some((name, HeaderValue::from_static(value?))));
            assert_eq!(is_cross_origin(&given.collect()), expected, "{origin:?} {site:?}");
        }
    }

    #[test]
    fn browser_requests_are_detected_by_their_headers() {
        for (name, value, expected) in [
            ("accept", "*/*", false),
            ("user-agent", "curl/8.5.0", false),
            ("sec-fetch-site", "none", true),
            ("sec-fetch-site", "same-origin", true),
            ("sec-fetch-site", "cross-site", true),
            ("origin", "null", true),
            ("referer", "https://evil.example/a", true),
            ("user-agent", "Mozilla/5.0 (X11; Linux x86_64)", true),
            ("user-agent", "Mozilla/4.0 (compatible; ms-office; MSOffice 16)", true),
            ("user-agent", "Mozilla/5.0 (Windows NT; en-US) WindowsPowerShell/5.1.19041.1", false),
            ("user-agent", "Mozilla/5.0 (Linux; Ubuntu 24.04; en-US) PowerShell/7.4.6", false),
            ("user-agent", "Mozilla/4.0 (compatible; Win32; WinHttp.WinHttpRequest.5)", false),
            ("user-agent", "Mozilla/5.0", false),
            ("sec-fetch-mode", "cors", false),
        ] {
            let header = (HeaderName::from_static(name), HeaderValue::from_static(value));
            assert_eq!(is_of_page(&HeaderMap::from_iter([header])), expected, "{name}: {value}");
        }
    }

    #[test]
    fn only_loopback_hosts_count_as_local() {
        for name in ["127.0.0.1:19333", "127.0.0.3", "[::1]:19333", "localhost:1"] {
            assert!(is_this_machine(name), "{name}");
        }
        for name in ["", "evil.example:19333", "localhost.evil.example", "10.0.0.1:19333"] {
            assert!(!is_this_machine(name), "{name}");
        }
    }
}
