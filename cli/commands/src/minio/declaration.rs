//! Translates MinIO's variables for CORS, webhooks and OpenID Connect into a declaration.
//!
//! The declaration reaches the server through the environment, because other users can read a
//! process's arguments.

use std::process::Command;

use dulse_cli_roles::flags::DECLARATION_VARIABLE;
use dulse_s3::{
    DeclaredTarget,
    declaration::minio_webhook::{self, UNNAMED, parse_switch},
};
use serde_json::{Value, json};

use super::{browser, openid, variables::Variables};

const WEBHOOK: &str = "MINIO_NOTIFY_WEBHOOK";

pub(super) fn translate(variables: &mut Variables, dulse: &mut Command) {
    let mut declaration = openid::declaration(variables);
    declaration["default-cors"] = browser::cors_rules(variables);
    declaration["targets"] = targets(variables, dulse).into();
    dulse.env(DECLARATION_VARIABLE, declaration.to_string());
}

fn targets(variables: &mut Variables, dulse: &mut Command) -> Vec<Value> {
    let mut entries = Vec::new();
    for suffix in variables.suffixes_of(&format!("{WEBHOOK}_ENABLE")) {
        match webhook(variables, &suffix) {
            Ok(Some(DeclaredTarget { name, settings, token, .. })) => {
                let variable = format!("{WEBHOOK}_AUTH_TOKEN{suffix}");
                entries.push(json!({
                    "name": name,
                    "webhook": settings.endpoint.into_url_and_subject().0,
                    "users": settings.users,
                    "max-backlog": settings.max_backlog,
                    "token-variable": token.is_some().then_some(&variable),
                }));
                // Export the token, which may have come from `MINIO_CONFIG_ENV_FILE`.
                dulse.envs(token.map(|token| (variable, token)));
            }
            Ok(None) => {}
            Err(cause) => {
                tracing::warn!("ignoring {WEBHOOK}_ENABLE{}: {cause}", suffix.escape_debug())
            }
        }
    }
    entries
}

/// Takes the variables of the webhook with this name suffix, and declares its target. None if the
/// webhook is disabled.
fn webhook(variables: &mut Variables, suffix: &str) -> Result<Option<DeclaredTarget>, String> {
    let mut take = |key: &str| {
        variables
            .take(&format!("{WEBHOOK}_{}{suffix}", key.to_ascii_uppercase()))
            .unwrap_or_default()
    };
    let settings = minio_webhook::KEYS.map(|key| (key, take(key)));
    if !parse_switch(&take("enable"))? {
        return Ok(None);
    }
    let mut target = minio_webhook::blank(suffix.strip_prefix('_').unwrap_or(UNNAMED));
    for (key, value) in settings {
        minio_webhook::set(&mut target, key, &value)?;
    }
    Ok(Some(target))
}
