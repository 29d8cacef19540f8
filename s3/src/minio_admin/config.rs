//! `mc admin config set` for webhooks, and the restart that scripts ask for afterwards.
//!
//! A webhook makes gateways call a URL, so only those who may manage the cluster can set one.

use std::{
    env, fs,
    time::{Duration, UNIX_EPOCH},
};

use dulse_s3_gateway::{
    api::errors::{S3Error, S3Result, s3_error},
    gateway::Gateway,
};
use dulse_s3_store::{
    auth::{authorize::Resource, policy::action::Action},
    error::Error,
    metadata::events::targets::{self, Pause, TargetEndpoint},
};
use serde_json::json;

use super::request::{Reply, Request};
use crate::declaration::{Declaration, DeclaredTarget, apply_and_log, find_target, minio_webhook};

const ENV_FILE: &str = "MINIO_CONFIG_ENV_FILE";

/// Handles `mc admin config set notify_webhook`. As on MinIO, omitted keys keep their values,
/// except that `enable` defaults to on.
pub(super) async fn set(request: &Request<'_>) -> S3Result<Reply> {
    request.call.require(Action::ManageCluster, Resource::cluster())?;
    let text =
        String::from_utf8(request.plaintext().await?).map_err(|_| invalid("it is not UTF-8"))?;
    let (name, settings) = split_line(text.trim())?;
    let store = request.store();
    let stored = find_target(store, name).await?;
    let mut target = match &stored {
        Some(stored) => DeclaredTarget::of(store, name, stored)?,
        None => minio_webhook::blank(name),
    };
    if !matches!(target.settings.endpoint, TargetEndpoint::Webhook { .. }) {
        return Err(invalid(format!("the target {name} exists, and is no webhook")));
    }
    let mut is_enabled = true;
    for (key, value) in pairs(settings).map_err(invalid)? {
        match key {
            "enable" => is_enabled = minio_webhook::parse_switch(&value).map_err(invalid)?,
            _ => minio_webhook::set(&mut target, key, &value).map_err(invalid)?,
        }
    }
    let declaration = Declaration { targets: vec![target], ..Declaration::default() };
    apply_and_log(store, &declaration).await.map_err(|problem| match problem.code.status() {
        500.. => Error::Cluster(problem).into(),
        _ => invalid(problem.message),
    })?;
    if !is_enabled {
        targets::pause(store, name, Pause::Operator).await?;
    } else if stored.is_some_and(|it| it.paused_by == Some(Pause::Operator)) {
        targets::resume(store, name).await?;
    }
    Ok(Reply::Applied)
}

/// Handles `mc admin service restart` without restarting, because every setting that `mc` can
/// change is already in effect.
pub(super) async fn restart(request: &Request<'_>) -> S3Result<Reply> {
    request.call.require(Action::ManageCluster, Resource::cluster())?;
    if request.one("action")? != "restart" {
        return Err(s3_error!(
            NotImplemented,
            "`mc admin service` cannot stop or freeze dulse: use its service manager"
        ));
    }
    if has_new_variables(request.call.gateway).await {
        return Err(s3_error!(
            NotImplemented,
            "the file of {ENV_FILE} has changed, and `mc admin service` cannot reload it: restart dulse with its \
             service manager"
        ));
    }
    tracing::info!(
        "S3: `mc admin service restart` restarts no process: what `mc` has set is in effect"
    );
    Ok(Reply::Json(json!({
        "action": "restart",
        "dryRun": request.all("dry-run") == ["true"],
        "results": [{"host": request.call.head.header("host")}],
    })))
}

/// Whether the file in `MINIO_CONFIG_ENV_FILE` has changed since the gateway started. MinIO rereads
/// that file on a restart, which is how its operators change the root key.
async fn has_new_variables(gateway: &Gateway) -> bool {
    let Some(path) = env::var_os(ENV_FILE) else { return false };
    let clock = &gateway.store().clock;
    let now = UNIX_EPOCH + Duration::from_nanos(clock.wall_ns());
    let opened = now - clock.since(gateway.opened_at);
    let modified = tokio::task::spawn_blocking(move || fs::metadata(path)?.modified()).await;
    matches!(modified, Ok(Ok(time)) if time > opened)
}

fn invalid(cause: impl std::fmt::Display) -> S3Error {
    s3_error!(ValidationError, "invalid setting: {cause}")
}

/// Splits `notify_webhook[:NAME] SETTINGS` into the name and the settings.
fn split_line(line: &str) -> S3Result<(&str, &str)> {
    if line.contains('\n') {
        return Err(invalid("send one line at a time"));
    }
    let (subject, settings) = line.split_once(' ').unwrap_or((line, ""));
    match minio_webhook::name_in(subject) {
        Some(name) => Ok((name, settings)),
        None => Err(s3_error!(
            NotImplemented,
            "`mc admin config set` is implemented only for notify_webhook: use `dulse s3 apply`, or the server's variables"
        )),
    }
}

/// Splits `settings` into keys and values. A shell has usually removed the quotes, so a value
/// extends to the next word that begins like `some_key=`.
fn pairs(settings: &str) -> Result<Vec<(&str, String)>, &'static str> {
    let mut pairs: Vec<(&str, String)> = Vec::new();
    for word in settings.split_whitespace() {
        let is_key = |key: &str| {
            !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
        };
        let is_quoted = pairs.last().is_some_and(|(_, value)| unquoted(value).is_none());
        match word.split_once('=').filter(|(key, _)| is_key(key) && !is_quoted) {
            Some((key, value)) => pairs.push((key, value.to_owned())),
            None => pairs.last_mut().ok_or("expected KEY=VALUE")?.1.extend([" ", word]),
        }
    }
    for (_, value) in &mut pairs {
        *value = unquoted(value).ok_or("a quote is not closed")?.to_owned();
    }
    Ok(pairs)
}

/// Strips the quotes around `value`, if it has any. None if the closing quote is missing.
fn unquoted(value: &str) -> Option<&str> {
    match value.split_at_checked(1) {
        Some((quote @ ("\"" | "'"), rest)) => rest.strip_suffix(quote),
        _ => Some(value),
    }
}
