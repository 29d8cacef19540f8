//! Connection URLs as libpq writes them. No error and no `Debug` output repeats one, because of its password.

use std::{collections::BTreeMap, fmt, path::PathBuf, str::FromStr, time::Duration};

use percent_encoding::percent_decode_str;
use tokio_postgres::{
    Config,
    config::{Host, SslMode, TargetSessionAttrs},
};

use super::tls::{TlsSettings, Verification};
use crate::database::failure::describe;

const MAX_URL_BYTES: usize = 4_096;
const DEFAULT_POOL_SIZE: usize = 8;
/// An export holds one connection, and must leave some for reads and commits.
const POOL_SIZES: std::ops::RangeInclusive<usize> = 4..=256;
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// How to reach a database: `postgres://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE?PARAMETER=VALUE`.
#[derive(Clone)]
pub struct DatabaseUrl {
    /// One for each host, so that a host that hangs does not hide the others.
    pub(super) hosts: Vec<Config>,
    pub(super) tls: TlsSettings,
    pub(super) pool_size: usize,
}

impl DatabaseUrl {
    /// Parses a URL. What it leaves open may come from libpq's variables for the password and for TLS.
    pub fn parse(text: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let Parts { credentials, hosts, path, query } = Parts::of(text.trim())?;
        let Parameters { tls, pool_size, for_driver } = Parameters::of(query, &variable)?;
        let config_of = |host: &str| {
            let url = format!("postgres://{credentials}{host}{path}?{}", for_driver.join("&"));
            let mut config: Config = url.parse().map_err(|error| describe(&error))?;
            if let (None, Some(password)) = (config.get_password(), variable("PGPASSWORD")) {
                config.password(password);
            }
            complete(config, &tls)
        };
        let hosts = hosts.split(',').map(str::trim).map(config_of).collect::<Result<_, _>>()?;
        Ok(Self { hosts, tls, pool_size })
    }
}

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.hosts.iter().map(address)).finish()
    }
}

/// `HOST:PORT`, or the directory of a Unix socket.
pub(super) fn address(config: &Config) -> String {
    let port = config.get_ports().first().unwrap_or(&5432);
    match (config.get_hosts().first(), config.get_hostaddrs().first()) {
        (Some(Host::Tcp(host)), _) => format!("{host}:{port}"),
        (Some(Host::Unix(directory)), _) => directory.display().to_string(),
        (None, address) => address.map(|ip| format!("{ip}:{port}")).unwrap_or_default(),
    }
}

pub(super) fn connect_timeout(config: &Config) -> Duration {
    config.get_connect_timeout().copied().unwrap_or(DEFAULT_CONNECT_TIMEOUT)
}

impl FromStr for DatabaseUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text, |_| None)
    }
}

fn complete(mut config: Config, tls: &TlsSettings) -> Result<Config, String> {
    let hosts = config.get_hosts().len().max(config.get_hostaddrs().len());
    if hosts != 1 || config.get_ports().len() > 1 {
        return Err("expected each host once, as in postgres://USER@HOST:PORT,HOST:PORT/DATABASE"
            .to_owned());
    }
    if config.get_target_session_attrs() == TargetSessionAttrs::ReadOnly {
        return Err(
            "target_session_attrs must be read-write: a standby may be out of date".to_owned()
        );
    }
    let is_socket = matches!(config.get_hosts(), [Host::Unix(_)]);
    config.target_session_attrs(TargetSessionAttrs::ReadWrite);
    config.ssl_mode(if is_socket { SslMode::Disable } else { tls.mode });
    if config.get_application_name().is_none() {
        config.application_name("dulse");
    }
    Ok(config)
}

struct Parts<'a> {
    /// With the final `@`.
    credentials: &'a str,
    hosts: &'a str,
    /// With the leading `/`.
    path: &'a str,
    query: &'a str,
}

impl<'a> Parts<'a> {
    fn of(text: &'a str) -> Result<Self, String> {
        if text.len() > MAX_URL_BYTES || text.contains(char::is_control) {
            return Err(format!("expected one line of at most {MAX_URL_BYTES} bytes"));
        }
        let rest = ["postgres://", "postgresql://"].iter().find_map(|it| text.strip_prefix(it));
        let rest = rest.ok_or("expected postgres://USER:PASSWORD@HOST:PORT/DATABASE")?;
        let (credentials, rest) = rest.split_at(rest.find('@').map_or(0, |at| at + 1));
        // Otherwise a part of the password would be taken for a host, and logged.
        if credentials.contains(['/', '?']) || rest.contains('@') {
            return Err("in a user, password or parameter, write @ as %40, / as %2F and ? as %3F"
                .to_owned());
        }
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (hosts, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        Ok(Self { credentials, hosts, path, query })
    }
}

/// The driver knows neither certificates nor pools.
struct Parameters<'a> {
    tls: TlsSettings,
    pool_size: usize,
    for_driver: Vec<&'a str>,
}

impl<'a> Parameters<'a> {
    fn of(query: &'a str, variable: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let (mut own, mut for_driver) = (BTreeMap::new(), Vec::new());
        for parameter in query.split('&').filter(|it| !it.is_empty()) {
            match parameter.split_once('=').ok_or("a parameter has no value")? {
                (
                    name @ ("sslmode" | "sslrootcert" | "sslcert" | "sslkey" | "pool_max_conns"),
                    value,
                ) => {
                    own.insert(name, percent_decode_str(value).decode_utf8_lossy().into_owned());
                }
                _ => for_driver.push(parameter),
            }
        }
        let setting = |name: &str| {
            let inherited =
                || variable(&format!("PG{}", name.to_uppercase())).filter(|it| !it.is_empty());
            own.get(name).cloned().or_else(inherited)
        };
        let (mode, verification) = ssl_mode(setting("sslmode").as_deref().unwrap_or("prefer"))?;
        let [root_certificates, certificate, key] =
            ["sslrootcert", "sslcert", "sslkey"].map(|name| setting(name).map(PathBuf::from));
        let tls =
            TlsSettings { mode, verification, root_certificates, certificate, key }.validated()?;
        let pool_size =
            own.get("pool_max_conns").map_or(Ok(DEFAULT_POOL_SIZE), |it| parse_pool_size(it))?;
        Ok(Self { tls, pool_size, for_driver })
    }
}

fn ssl_mode(text: &str) -> Result<(SslMode, Verification), String> {
    match text {
        "disable" => Ok((SslMode::Disable, Verification::None)),
        "prefer" => Ok((SslMode::Prefer, Verification::None)),
        "require" => Ok((SslMode::Require, Verification::None)),
        "verify-ca" => Ok((SslMode::Require, Verification::Chain)),
        "verify-full" => Ok((SslMode::Require, Verification::ChainAndName)),
        _ => Err("sslmode must be disable, prefer, require, verify-ca or verify-full".to_owned()),
    }
}

fn parse_pool_size(text: &str) -> Result<usize, String> {
    text.parse().ok().filter(|size| POOL_SIZES.contains(size)).ok_or_else(|| {
        format!("pool_max_conns must be between {} and {}", POOL_SIZES.start(), POOL_SIZES.end())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_gets_the_credentials_and_the_parameters() {
        let url: DatabaseUrl =
            " postgresql://me:p%40ss@a:1,[::1],c/db?sslmode=verify-full&connect_timeout=7&pool_max_conns=5\n"
                .parse()
                .unwrap();
        assert_eq!(format!("{url:?}"), r#"["a:1", "::1:5432", "c:5432"]"#);
        assert_eq!((url.pool_size, url.tls.verification), (5, Verification::ChainAndName));
        for host in url.hosts {
            assert_eq!((host.get_password(), host.get_dbname()), (Some(&b"p@ss"[..]), Some("db")));
            assert_eq!(
                (connect_timeout(&host).as_secs(), host.get_ssl_mode()),
                (7, SslMode::Require)
            );
            assert_eq!(host.get_target_session_attrs(), TargetSessionAttrs::ReadWrite);
        }
    }

    #[test]
    fn variables_supply_what_the_url_leaves_open() {
        let variable = |name: &str| match name {
            "PGPASSWORD" => Some("inherited".to_owned()),
            "PGSSLMODE" => Some("verify-full".to_owned()),
            _ => None,
        };
        for (url, password, verification) in [
            ("postgres://me@a/db", "inherited", Verification::ChainAndName),
            ("postgres://me:own@a/db?sslmode=require", "own", Verification::None),
        ] {
            let url = DatabaseUrl::parse(url, variable).unwrap();
            assert_eq!(url.hosts[0].get_password(), Some(password.as_bytes()));
            assert_eq!(url.tls.verification, verification);
        }
    }

    #[test]
    fn a_unix_socket_is_a_host() {
        let url: DatabaseUrl = "postgres:///db?host=/run/postgresql".parse().unwrap();
        assert_eq!(format!("{url:?}"), r#"["/run/postgresql"]"#);
    }

    #[test]
    fn an_invalid_url_is_refused_without_its_password() {
        for url in [
            "mysql://me:hunter2@host/db",
            "host=a password=hunter2",
            "postgres://me:x@hunter2@host/db",
            "postgres://me:x/hunter2@host/db",
            "postgres://me:hunter2/db",
            "postgres://me:hunter2@/db",
            "postgres://me:hunter2@a,/db",
            "postgres://me:hunter2@a/db?host=b",
            "postgres://me:hunter2@a/db?port=1",
            "postgres://me:hunter2@a/db?sslmode=allow",
            "postgres://me:hunter2@a/db?sslcert=file",
            "postgres://me:hunter2@a/db?sslmode=disable&sslrootcert=file",
            "postgres://me:hunter2@a/db?unknown=1",
            "postgres://me:hunter2@a/db?pool_max_conns=0",
            "postgres://me:hunter2@a/db?target_session_attrs=read-only",
            "postgres://me:hunter2@a/db\npostgres://b",
        ] {
            let error = url.parse::<DatabaseUrl>().unwrap_err();
            assert!(!error.contains("hunter2"), "{url}: {error}");
        }
    }
}
