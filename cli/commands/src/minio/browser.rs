//! Translates MinIO's variables for browsers: which origins may call S3, and where the console is.

use dulse_cli_roles::flags::parse_console_url;
use dulse_s3::declaration::minio_webhook::parse_switch;
use serde_json::{Value, json};

use super::variables::Variables;

/// The response headers that CORS exposes. They are listed by name, because `*` does not apply to a
/// page that sends credentials.
const EXPOSED: [&str; 9] = [
    "*",
    "Accept-Ranges",
    "Content-Disposition",
    "Content-Encoding",
    "Content-Range",
    "Date",
    "ETag",
    "Retry-After",
    "X-Amz-Bucket-Region",
];

/// Translates `MINIO_API_CORS_ALLOW_ORIGIN` into the declaration's `default-cors`. Without the
/// variable, MinIO allows every origin.
pub(super) fn cors_rules(variables: &mut Variables) -> Value {
    let list = variables.take("MINIO_API_CORS_ALLOW_ORIGIN").unwrap_or("*".to_owned());
    let mut origins = Vec::new();
    for origin in list.split(',').map(str::trim).filter(|origin| !origin.is_empty()) {
        if origin == "*" {
            // MinIO lets pages send credentials, which a bare wildcard does not.
            origins.extend(["http://*", "https://*", "*"]);
        } else if origin.matches('*').count() > 1 || origin.contains(['?', '"', '\'', ' ']) {
            tracing::warn!(
                "ignoring {origin:?} in MINIO_API_CORS_ALLOW_ORIGIN: an origin can have one *, and no ?, quote or space"
            );
        } else {
            origins.push(origin);
        }
    }
    if origins.is_empty() {
        return json!([]);
    }
    json!([{
        "AllowedOrigins": origins,
        "AllowedMethods": ["GET", "HEAD", "PUT", "POST", "DELETE"],
        "AllowedHeaders": ["*"],
        "ExposeHeaders": EXPOSED,
    }])
}

/// Translates MinIO's browser redirect variables into a value for `--s3-console-url`. None if they
/// give no valid one.
pub(super) fn console_url(variables: &mut Variables) -> Option<String> {
    let url = variables.take("MINIO_BROWSER_REDIRECT_URL");
    if variables.take("MINIO_BROWSER_REDIRECT").is_some_and(|it| parse_switch(&it) == Ok(false)) {
        return Some("off".to_owned());
    }
    let warn = |cause: &String| tracing::warn!("ignoring MINIO_BROWSER_REDIRECT_URL: {cause}");
    url.filter(|url| parse_console_url(url).inspect_err(warn).is_ok())
}
