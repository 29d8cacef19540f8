//! Translates MinIO's webhook settings, from environment variables or `mc admin config set`, into a
//! declared target. It does no I/O.
//!
//! No error message quotes a value, because it may be a secret.

use dulse_s3_store::metadata::events::targets::{
    DEFAULT_MAX_BACKLOG, TargetEndpoint, TargetSettings,
};

use super::declared::DeclaredTarget;

/// The setting keys of a MinIO webhook, other than `enable`.
pub const KEYS: [&str; 7] =
    ["endpoint", "auth_token", "queue_limit", "queue_dir", "comment", "client_cert", "client_key"];
/// The target name for a webhook that is configured without a name.
pub const UNNAMED: &str = "_";

/// Extracts the webhook's name from `notify_webhook[:NAME]`. None if `subject` has another form.
pub(crate) fn name_in(subject: &str) -> Option<&str> {
    let (subsystem, name) = subject.split_once(':').unwrap_or((subject, UNNAMED));
    (subsystem == "notify_webhook").then_some(name)
}

/// Declares a webhook target that has no URL yet. As on MinIO, anyone who may configure a bucket's
/// notifications may use it.
pub fn blank(name: &str) -> DeclaredTarget {
    let mut settings = TargetSettings::new(TargetEndpoint::Webhook { url: String::new() });
    settings.users = vec!["*".to_owned()];
    DeclaredTarget::new(name.to_owned(), settings)
}

pub fn set(target: &mut DeclaredTarget, key: &str, value: &str) -> Result<(), String> {
    match (key, value) {
        ("endpoint", url) => {
            target.settings.endpoint = TargetEndpoint::Webhook { url: url.to_owned() }
        }
        ("auth_token", token) => target.token = Some(token.to_owned()).filter(|it| !it.is_empty()),
        ("queue_limit", limit) => {
            // MinIO ignores this limit without a queue_dir, and scripts set it as low as 10. dulse
            // queues every event, so such a limit would drop events that MinIO delivers.
            let limit = if limit.is_empty() { Ok(0) } else { limit.parse::<u64>() };
            let limit = limit.map_err(|_| "queue_limit must be a whole number")?;
            target.settings.max_backlog = limit.max(DEFAULT_MAX_BACKLOG);
        }
        // `queue_dir` is not needed, because every queue is durable.
        ("queue_dir" | "comment", _) | ("client_cert" | "client_key", "") => {}
        ("client_cert" | "client_key", _) => {
            return Err("client certificates are not implemented: use auth_token".to_owned());
        }
        _ => return Err(format!("a webhook has only the keys enable, {}", KEYS.join(", "))),
    }
    Ok(())
}

/// Parses a boolean in any of MinIO's spellings, such as `on` or `enabled`.
pub fn parse_switch(text: &str) -> Result<bool, String> {
    match &*text.to_ascii_lowercase() {
        "on" | "true" | "t" | "1" | "enabled" => Ok(true),
        "off" | "false" | "f" | "0" | "disabled" => Ok(false),
        _ => Err("enable must be on or off".to_owned()),
    }
}
