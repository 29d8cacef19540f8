//! Lets a client command or an added volume server use a server's configuration file. It recognizes
//! the servers' keys, and derives a command's `--master` from them.

use std::net::IpAddr;

use clap::Command;
use dulse_shared::net::{
    address::{DEFAULT_MASTER_PORT, bare, is_loopback},
    wildcard::is_this_machine,
};
use toml::Value;

use super::settings::find_flag;

const ROLES: [&str; 4] = ["server", "master", "volume", "s3"];

/// Looks up the flags of the commands that run servers.
pub(super) struct ServerCommands<'a> {
    root: &'a Command,
    /// Whether `dulse volume` reads the file, instead of a command that runs no server.
    is_for_volume_server: bool,
}

impl<'a> ServerCommands<'a> {
    /// Returns the server commands whose settings the command `name` may skip. `None` if `name`
    /// runs a master or a gateway, which must not ignore any setting.
    pub(super) fn other_than(root: &'a Command, name: &str) -> Option<Self> {
        let is_role = name.strip_prefix("dulse ").is_some_and(|name| ROLES.contains(&name));
        let is_for_volume_server = name == "dulse volume";
        (!is_role || is_for_volume_server).then_some(Self { root, is_for_volume_server })
    }

    /// Whether the reader of `entries` may skip `key`, for which it has no flag. A volume server
    /// skips keys only in a cluster's file, whose `peers` name the masters. In another file, a key
    /// such as `master-port` may be meant to name them.
    pub(super) fn may_skip(&self, key: &str, entries: &[(String, &Value)]) -> bool {
        if self.is_for_volume_server {
            let has_peers = entries.iter().any(|(key, it)| key == "peers" && !text(it).is_empty());
            has_peers && self.has_flag("server", key)
        } else {
            self.have_flag(key)
        }
    }

    /// Whether the reader of the file runs no server.
    pub(super) fn is_for_command(&self) -> bool {
        !self.is_for_volume_server
    }

    pub(super) fn have_flag(&self, key: &str) -> bool {
        ROLES.iter().any(|role| self.has_flag(role, key))
    }

    fn has_flag(&self, role: &str, key: &str) -> bool {
        self.root.find_subcommand(role).and_then(|role| find_flag(role, key)).is_some()
    }

    /// Derives the `--master` value that reaches the server configured by `entries`. `None` if they
    /// already set `master`, or contain no address.
    pub(super) fn masters(&self, entries: &[(String, &Value)]) -> Option<String> {
        let first_of = |keys: &[&str]| {
            let value_of = |key: &&str| entries.iter().find(|(name, _)| name == key);
            keys.iter().filter_map(value_of).map(|(_, it)| text(it)).find(|it| !it.is_empty())
        };
        if first_of(&["master"]).is_some() {
            return None;
        }
        if let Some(peers) = first_of(&["peers"]) {
            return Some(peers);
        }
        // `port` is also a flag of `dulse volume`.
        let is_master =
            entries.iter().all(|(key, _)| self.has_flag("master", key) || !self.have_flag(key));
        let port_of = |key: &str| {
            first_of(&[&format!("master-{key}")]).or_else(|| first_of(&[key]).filter(|_| is_master))
        };
        let port = port_of("port");
        let cluster_port = port_of("cluster-port");
        let host = first_of(&["advertise", "ip", "bind"]);
        host.as_ref().or(port.as_ref()).or(cluster_port.as_ref())?;

        let mut ports = port.unwrap_or_else(|| DEFAULT_MASTER_PORT.to_string());
        ports.extend(cluster_port.map(|port| format!(".{port}")));
        let host = host.map_or_else(|| "127.0.0.1".to_owned(), reachable);
        // Without a secret, the cluster port listens on loopback alone.
        let has_local_cluster_port = first_of(&["cluster-secret-file"]).is_none()
            && (is_loopback(&host) || is_this_machine(&host));
        Some(if has_local_cluster_port && host != "127.0.0.1" {
            format!("{host}:{ports},127.0.0.1:{ports}")
        } else {
            format!("{host}:{ports}")
        })
    }
}

fn reachable(host: String) -> String {
    match bare(&host).parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => "127.0.0.1".to_owned(),
        Ok(IpAddr::V6(ip)) => format!("[{ip}]"),
        _ => host,
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}
