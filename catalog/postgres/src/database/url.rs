//! Parses libpq connection URLs. Errors and `Debug` output never include the URL, because it may contain a password.

use std::{collections::BTreeMap, fmt, path::PathBuf, str::FromStr, time::Duration};

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode, utf8_percent_encode};
use tokio_postgres::{
    Config,
    config::{Host, SslMode, TargetSessionAttrs},
};

use super::{
    search_path::Options,
    tls::{TlsSettings, Verification},
};
use crate::database::failure::describe;

const MAX_URL_BYTES: usize = 4_096;
const DEFAULT_POOL_SIZE: usize = 8;
/// The valid pool sizes. An export holds one connection for a long time, and must leave some for
/// reads and commits.
const POOL_SIZES: std::ops::RangeInclusive<usize> = 4..=256;
const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const DEFAULT_PORT: u16 = 5432;
/// libpq parameters, and the driver parameters that they map to.
const RENAMED: [(&str, &str); 2] =
    [("keepalives_count", "keepalives_retries"), ("fallback_application_name", "application_name")];
/// libpq parameters that are not configurable here, with the values that every connection satisfies.
const FIXED: [(&str, &[&str]); 5] = [
    // Only the primary is used, because a standby may be out of date.
    ("target_session_attrs", &["read-write", "primary", "any"]),
    ("client_encoding", &["UTF8", "UTF-8", "auto"]),
    ("gssencmode", &["disable", "prefer"]),
    ("sslsni", &["1"]),
    ("sslcompression", &["0"]),
];

/// How to reach a database: `postgres://USER:PASSWORD@HOST:PORT,HOST:PORT/DATABASE?PARAMETER=VALUE`.
#[derive(Clone)]
pub struct DatabaseUrl {
    /// One configuration per host, so that an unresponsive host does not block failover to the others.
    pub(super) hosts: Vec<Config>,
    pub(super) tls: TlsSettings,
    pub(super) pool_size: usize,
    /// The `SET LOCAL` statements that each transaction begins with.
    pub(super) settings: String,
}

impl DatabaseUrl {
    /// Parses a URL. The password and TLS settings default to libpq's environment variables, read through `variable`.
    pub fn parse(text: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let Parts { credentials, hosts, path, query } = Parts::of(text.trim())?;
        let mut parameters = Parameters::of(query)?;
        let tls = parameters.take_tls(&variable)?;
        let pool_size = parameters.take("pool_max_conns");
        let pool_size = pool_size.map_or(Ok(DEFAULT_POOL_SIZE), |it| parse_pool_size(&it))?;
        let Options { settings, others } =
            Options::parse(&parameters.take("options").unwrap_or_default())?;
        let targets = parameters.take_targets(hosts)?;
        parameters.translate_for_driver()?;
        let config_of = |target: Vec<(&str, String)>| {
            let target = target.iter().map(|(name, value)| query_part(name, value));
            let query: Vec<_> = target.chain(parameters.query_parts()).collect();
            let url = format!("postgres://{credentials}{path}?{}", query.join("&"));
            let mut config: Config = url.parse().map_err(|error| describe(&error))?;
            if let (None, Some(password)) = (config.get_password(), variable("PGPASSWORD")) {
                config.password(password);
            }
            if !others.is_empty() {
                config.options(&others);
            }
            Ok(complete(config, &tls))
        };
        let hosts = targets.into_iter().map(config_of).collect::<Result<_, String>>()?;
        Ok(Self { hosts, tls, pool_size, settings })
    }

    /// Whether the two URLs name the same hosts, database, options and pool size. Credentials and
    /// other connection settings may differ.
    pub(super) fn has_same_target(&self, other: &Self) -> bool {
        let target = |url: &Self| {
            let hosts = url.hosts.iter().map(|it| {
                let database = it.get_dbname().or(it.get_user()).map(str::to_owned);
                let addresses = (it.get_hosts().to_vec(), it.get_hostaddrs().to_vec());
                (addresses, it.get_ports().to_vec(), database, it.get_options().map(str::to_owned))
            });
            (hosts.collect::<Vec<_>>(), url.settings.clone(), url.pool_size)
        };
        target(self) == target(other)
    }

    /// Begins each transaction with this setting, as if it were the server's default.
    #[cfg(test)]
    pub(crate) fn with_default(mut self, setting: &str) -> Self {
        self.settings += &format!("SET LOCAL {setting}; ");
        self
    }
}

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.hosts.iter().map(address)).finish()
    }
}

/// Formats a host's address as `HOST:PORT`, or as the directory of its Unix socket.
pub(super) fn address(config: &Config) -> String {
    let port = config.get_ports().first().unwrap_or(&DEFAULT_PORT);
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

fn complete(mut config: Config, tls: &TlsSettings) -> Config {
    let is_socket = matches!(config.get_hosts(), [Host::Unix(_)]);
    config.target_session_attrs(TargetSessionAttrs::ReadWrite);
    config.ssl_mode(if is_socket { SslMode::Disable } else { tls.mode });
    if config.get_application_name().is_none() {
        config.application_name("dulse");
    }
    config
}

struct Parts<'a> {
    /// The user and password, including the final `@`.
    credentials: &'a str,
    hosts: &'a str,
    /// The database name, including the leading `/`.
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

/// The decoded query parameters of a URL. Any that the driver lacks, or interprets differently from
/// libpq, are removed before the driver gets the rest.
struct Parameters(BTreeMap<String, Vec<u8>>);

impl Parameters {
    fn of(query: &str) -> Result<Self, String> {
        let mut parameters = BTreeMap::new();
        for parameter in query.split('&').filter(|it| !it.is_empty()) {
            let (name, value) = match parameter.split_once('=') {
                // JDBC's way to require TLS.
                Some(("ssl", "true")) => ("sslmode", "require"),
                pair => pair.ok_or("a parameter has no value")?,
            };
            parameters.insert(decoded(name), percent_decode_str(value).collect());
        }
        Ok(Self(parameters))
    }

    fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).map(|value| String::from_utf8_lossy(&value).into_owned())
    }

    fn query_parts(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(name, value)| query_part(name, value))
    }

    fn take_tls(
        &mut self,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<TlsSettings, String> {
        let mut setting = |name: &str| {
            let inherited =
                || variable(&format!("PG{}", name.to_uppercase())).filter(|it| !it.is_empty());
            self.take(name).or_else(inherited)
        };
        let (mode, verification) = ssl_mode(setting("sslmode").as_deref().unwrap_or("prefer"))?;
        let [root_certificates, certificate, key] =
            ["sslrootcert", "sslcert", "sslkey"].map(|name| setting(name).map(PathBuf::from));
        TlsSettings { mode, verification, root_certificates, certificate, key }.validated()
    }

    /// Removes `host`, `hostaddr` and `port` from the parameters, and returns their values for each
    /// host. They override the URL's `authority`.
    fn take_targets(
        &mut self,
        authority: &str,
    ) -> Result<Vec<Vec<(&'static str, String)>>, String> {
        let mut list = |name| {
            self.take(name)
                .map(|it| it.split(',').map(|it| it.trim().to_owned()).collect::<Vec<_>>())
        };
        let (hosts, ports) = authority.split(',').map(host_and_port).unzip();
        let mut hosts = list("host").unwrap_or(hosts);
        let ports = list("port").unwrap_or(ports);
        let addresses = list("hostaddr").unwrap_or_default();
        if hosts == [""] && !addresses.is_empty() {
            hosts = vec![String::new(); addresses.len()];
        }
        if ![1, hosts.len()].contains(&ports.len()) || ![0, hosts.len()].contains(&addresses.len())
        {
            return Err("host, hostaddr and port must be lists of the same length, unless there is one port"
                .to_owned());
        }
        let addresses = addresses.into_iter().chain(std::iter::repeat(String::new()));
        let targets = hosts.into_iter().zip(addresses).zip(ports.into_iter().cycle());
        let target = |((host, address), port): ((String, String), String)| {
            if host.is_empty() && address.is_empty() {
                return Err("expected a host, as in postgres://USER@HOST:PORT,HOST:PORT/DATABASE"
                    .to_owned());
            }
            let port = if port.is_empty() { DEFAULT_PORT.to_string() } else { port };
            let parameters = [("host", host), ("hostaddr", address), ("port", port)];
            Ok(parameters.into_iter().filter(|(_, value)| !value.is_empty()).collect())
        };
        targets.map(target).collect()
    }

    fn translate_for_driver(&mut self) -> Result<(), String> {
        for (name, drivers_name) in RENAMED {
            if let Some(value) = self.0.remove(name) {
                self.0.entry(drivers_name.to_owned()).or_insert(value);
            }
        }
        for (name, values) in FIXED {
            let is_met = |value: &String| values.iter().any(|it| it.eq_ignore_ascii_case(value));
            if !self.take(name).as_ref().is_none_or(is_met) {
                return Err(format!("{name} must be {}", values.join(" or ")));
            }
        }
        Ok(())
    }
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn query_part(name: &str, value: impl AsRef<[u8]>) -> String {
    let name = utf8_percent_encode(name, NON_ALPHANUMERIC);
    format!("{name}={}", percent_encode(value.as_ref(), NON_ALPHANUMERIC))
}

/// Splits `HOST`, `HOST:PORT`, `[IPV6]` or `[IPV6]:PORT`. A missing part is empty.
fn host_and_port(text: &str) -> (String, String) {
    let text = text.trim();
    let (host, port) = match text.strip_prefix('[').and_then(|it| it.split_once(']')) {
        Some((host, rest)) => (host, rest.strip_prefix(':').unwrap_or(rest)),
        None => text.split_once(':').unwrap_or((text, "")),
    };
    (decoded(host), decoded(port))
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
    fn environment_variables_supply_defaults() {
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
    fn parameters_select_hosts_as_in_libpq() {
        for (url, hosts) in [
            ("postgres://a/db?port=7", r#"["a:7"]"#),
            ("postgres://a:1,b:2/db?port=7", r#"["a:7", "b:7"]"#),
            ("postgres:///db?host=a,b", r#"["a:5432", "b:5432"]"#),
            ("postgres://me@?host=a,::1&port=1,2&dbname=db", r#"["a:1", "::1:2"]"#),
            ("postgres://a:1/db?host=b,c", r#"["b:1", "c:1"]"#),
            (
                "postgres:///db?hostaddr=127.0.0.1,127.0.0.2&port=,2",
                r#"["127.0.0.1:5432", "127.0.0.2:2"]"#,
            ),
            ("postgres://%2Frun%2Fpostgresql/db", r#"["/run/postgresql"]"#),
        ] {
            let parsed: DatabaseUrl = url.parse().unwrap();
            assert_eq!(format!("{parsed:?}"), hosts, "{url}");
            assert!(parsed.hosts.iter().all(|host| host.get_dbname() == Some("db")), "{url}");
        }
    }

    #[test]
    fn parameters_have_the_names_and_values_of_libpq() {
        let url = "postgres://a/db?keepalives_count=4&target_session_attrs=primary&client_encoding=utf8\
                   &fallback_application_name=app&gssencmode=disable&ssl=true&password=a%26b";
        let host = url.parse::<DatabaseUrl>().unwrap().hosts.remove(0);
        assert_eq!(
            (host.get_keepalives_retries(), host.get_application_name()),
            (Some(4), Some("app"))
        );
        assert_eq!(
            (host.get_ssl_mode(), host.get_password()),
            (SslMode::Require, Some(&b"a&b"[..]))
        );
        assert_eq!(host.get_target_session_attrs(), TargetSessionAttrs::ReadWrite);
    }

    #[test]
    fn only_credentials_and_connection_settings_leave_the_target_the_same() {
        let url = |text: &str| text.parse::<DatabaseUrl>().unwrap();
        let known = url("postgres://me:old@a/db");
        assert!(known.has_same_target(&url("postgres://you:new@a:5432/db?sslmode=require")));
        for other in ["b/db", "a:1/db", "a/copy", "a/db?options=-csearch_path%3Dcopy"] {
            assert!(!known.has_same_target(&url(&format!("postgres://me:old@{other}"))), "{other}");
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
            "postgres://me:hunter2@a/db?port=1,2",
            "postgres://me:hunter2@a,b/db?hostaddr=127.0.0.1",
            "postgres://me:hunter2@a/db?gssencmode=require",
            "postgres://me:hunter2@a/db?target_session_attrs=prefer-standby",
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
