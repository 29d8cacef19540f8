//! Parses the server settings that `mc admin config set` has stored.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::error::{Error, Result};

/// The setting keys that hold an address. A subsystem with one of them set is connected to another
/// service.
const ADDRESSES: [&str; 10] = [
    "address",
    "broker",
    "brokers",
    "config_url",
    "connection_string",
    "dsn_string",
    "endpoint",
    "nsqd_address",
    "server_addr",
    "url",
];

pub struct ServerSetting {
    /// The setting's name as `mc admin config get` takes it: `SUBSYSTEM` or `SUBSYSTEM:TARGET`.
    pub name: String,
    /// Whether this setting makes MinIO refuse some requests.
    pub restricts_access: bool,
    /// The setting's keys and values. Some values are secrets.
    pub values: BTreeMap<String, String>,
}

/// Parses MinIO's `config.json`, and returns only the settings that restrict access or connect to
/// another service.
pub(crate) fn parse(json: &[u8]) -> Result<Vec<ServerSetting>> {
    let config: Value = serde_json::from_slice(json).map_err(Error::damaged)?;
    let mut settings = Vec::new();
    for (subsystem, targets) in config.as_object().into_iter().flatten() {
        for (target, pairs) in targets.as_object().into_iter().flatten() {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let pairs = pairs.as_array().into_iter().flatten();
            let values: BTreeMap<_, _> =
                pairs.map(|pair| (text(&pair["key"]), text(&pair["value"]))).collect();
            let value = |key: &str| values.get(key).map_or("", String::as_str);
            let is_connected =
                value("enable") != "off" && ADDRESSES.iter().any(|key| !value(key).is_empty());
            let restricts_access = value("root_access") == "off"
                || !["", "*"].contains(&value("cors_allow_origin"))
                || (is_connected && subsystem.starts_with("policy_"));
            if is_connected || restricts_access {
                let name = match &**target {
                    "_" => subsystem.clone(),
                    _ => format!("{subsystem}:{target}"),
                };
                settings.push(ServerSetting { name, restricts_access, values });
            }
        }
    }
    Ok(settings)
}

pub(crate) fn upload_expiry(json: &[u8]) -> Result<Option<String>> {
    let config: Value = serde_json::from_slice(json).map_err(Error::damaged)?;
    let mut pairs = config["api"]["_"].as_array().into_iter().flatten();
    let pair = pairs.find(|pair| pair["key"] == "stale_uploads_expiry");
    Ok(pair.and_then(|pair| pair["value"].as_str()).filter(|it| !it.is_empty()).map(str::to_owned))
}
