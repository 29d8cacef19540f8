//! Warns about declared CORS origins that no browser would send. S3 accepts such origins, so they
//! are not errors.

use serde_json::Value;

/// Logs a warning for each origin in `rules`, in the AWS CLI's JSON, that can never match. Invalid
/// rules are ignored here and rejected elsewhere.
pub(super) fn warn_of_unmatchable(subject: &str, rules: &str) {
    let value: Value = serde_json::from_str(rules).unwrap_or_default();
    let rules = value.get("CORSRules").unwrap_or(&value).as_array().into_iter().flatten();
    let origins = rules.filter_map(|rule| rule.get("AllowedOrigins")?.as_array()).flatten();
    for origin in origins.filter_map(Value::as_str) {
        if let Some(sent) = correction(origin) {
            tracing::warn!(
                "{subject}: the CORS origin {origin:?} never matches, because a browser sends it as {sent:?}"
            );
        }
    }
}

/// Returns `origin` as a browser would send it: in lowercase, with a scheme, and without a path or
/// a default port. None if it already has that form.
fn correction(origin: &str) -> Option<String> {
    let lowercase = origin.trim().to_ascii_lowercase();
    let (scheme, rest) = match lowercase.split_once("://") {
        Some((scheme, rest)) => (format!("{scheme}://"), rest),
        // The wildcard can stand for the scheme, and sandboxed pages send `null`.
        None if lowercase.contains('*') || lowercase == "null" => (String::new(), &*lowercase),
        None => ("https://".to_owned(), &*lowercase),
    };
    let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let default_port = match &*scheme {
        "http://" => ":80",
        "https://" => ":443",
        _ => "",
    };
    let sent = scheme + host.strip_suffix(default_port).unwrap_or(host);
    Some(sent).filter(|sent| sent != origin)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_origin_that_no_browser_sends_is_corrected() {
        for origin in ["*", "null", "https://*.a.test", "*.a.test", "http://a.test:443", "app://."]
        {
            assert_eq!(correction(origin), None, "{origin}");
        }
        for origin in [
            "https://a.test/",
            "https://a.test/*",
            "a.test",
            "https://A.test:443",
            " https://a.test",
        ] {
            assert_eq!(correction(origin).as_deref(), Some("https://a.test"), "{origin}");
        }
    }
}
