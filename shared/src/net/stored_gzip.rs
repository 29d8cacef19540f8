//! Responses that carry the stored bytes of a needle that dulse has compressed: who gets them, and
//! the headers with which servers ask each other for them. Pure.

use http::{HeaderMap, HeaderName, HeaderValue, Method, header};

use super::origin::is_browser;

/// The request header that asks for a compressed needle's stored bytes, whole or by range. Any other
/// needle is sent as usual.
pub const WANTS_STORED: HeaderName = HeaderName::from_static("dulse-stored");
/// The header with the table of a compressed needle. A gateway passes it from a read of the stored
/// bytes to their copy.
pub const GZIP_TABLE: HeaderName = HeaderName::from_static("dulse-gzip-table");
/// The header with the ETag that the body of a gateway's copy must have.
pub const SOURCE_ETAG: HeaderName = HeaderName::from_static("dulse-source-etag");

/// Whether a request is a browser's GET of a whole file, and accepts gzip. Libraries often accept
/// gzip unasked, but expect the upload's ETag and length.
pub fn is_browsers_whole_read(method: &Method, request: &HeaderMap) -> bool {
    let user_agent = request.get(header::USER_AGENT).and_then(|value| value.to_str().ok());
    method == Method::GET
        && user_agent.is_some_and(is_browser)
        && !request.contains_key(header::RANGE)
        && accepts_gzip(request)
}

/// Whether a content type is text, JSON, JavaScript or SVG.
pub fn is_textual(content_type: &[u8]) -> bool {
    let essence = content_type.split(|byte| *byte == b';').next().unwrap_or_default();
    let essence = essence.trim_ascii();
    let ends_with =
        |end: &[u8]| essence[essence.len().saturating_sub(end.len())..].eq_ignore_ascii_case(end);
    essence.get(..5).is_some_and(|start| start.eq_ignore_ascii_case(b"text/"))
        || [&b"json"[..], b"javascript", b"/svg+xml"].into_iter().any(ends_with)
}

/// Marks a browser's response as gzip. It offers no ranges, because a cache would cut them from the
/// compressed bytes.
pub fn mark_as_gzip(response: &mut HeaderMap) {
    response.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    response.remove(header::ACCEPT_RANGES);
}

/// Whether `Accept-Encoding` allows gzip, by name or by `*`, with a weight above 0.
pub fn accepts_gzip(request: &HeaderMap) -> bool {
    let values = request.get_all(header::ACCEPT_ENCODING).iter();
    let mut codings = values.filter_map(|value| value.to_str().ok()).flat_map(|v| v.split(','));
    codings.any(|coding| {
        let mut fields = coding.split(';').map(str::trim);
        let name = fields.next().unwrap_or_default();
        let weight = fields.find_map(|field| field.strip_prefix("q="));
        let is_refused =
            weight.and_then(|weight| weight.parse::<f32>().ok()).is_some_and(|q| q <= 0.0);
        !is_refused && (name == "*" || name.eq_ignore_ascii_case("gzip"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_is_taken_by_name_or_star_unless_its_weight_is_zero() {
        for (value, takes) in [
            ("gzip", true),
            ("deflate, GZIP;q=0.5", true),
            ("*", true),
            ("gzip;q=0", false),
            ("gzip; q=0.000, br", false),
            ("identity", false),
            ("", false),
        ] {
            let headers =
                HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(value))]);
            assert_eq!(accepts_gzip(&headers), takes, "{value}");
        }
        assert!(!accepts_gzip(&HeaderMap::new()));
    }
}
