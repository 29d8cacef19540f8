//! The flags of the S3 gateway, which `dulse server` and `dulse s3` share.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use clap::Args;
use dulse_catalog_postgres::Database;
use dulse_s3::{
    AccessLog, KeyFile, Keys, PortConfig, TrustedProxies, check_bucket_name,
    provisioning::Provisioning,
};
use dulse_s3_gateway::api::{ConsoleLocation, WebsiteHosts};
use dulse_shared::{net::address::DEFAULT_S3_PORT, process::Exit};

use super::{CatalogArgs, DeclarationFile, KeyFileArgs, parse_interval, root_key::RootKeyArgs};

/// The flags for a gateway's ports, credentials and settings.
#[derive(Debug, Args)]
pub struct S3Args {
    /// S3 port; 0 picks a free port.
    #[arg(long, value_name = "PORT", env = "DULSE_S3_PORT", default_value_t = DEFAULT_S3_PORT)]
    s3_port: u16,
    /// A further port that serves the S3 console, without the status pages [default: only on the master's port].
    #[arg(long, value_name = "[HOST:]PORT", env = "DULSE_S3_CONSOLE", value_parser = parse_address)]
    s3_console: Option<PortAddress>,
    /// Where to send a browser that opens the S3 port, or 'off' [default: the port of --s3-console, if any].
    #[arg(long, value_name = "URL", env = "DULSE_S3_CONSOLE_URL", value_parser = parse_console_url)]
    s3_console_url: Option<ConsoleUrl>,
    /// Port that serves buckets as static websites, to anonymous visitors [default: no such port].
    #[arg(long, value_name = "[HOST:]PORT", env = "DULSE_S3_WEBSITE", value_parser = parse_address)]
    s3_website: Option<PortAddress>,
    /// Comma-separated domains of websites at BUCKET.DOMAIN. Behind a proxy, write the first as its public URL,
    /// such as `https://sites.example.com` [default: localhost].
    #[arg(long, value_name = "DOMAIN", env = "DULSE_S3_WEBSITE_DOMAIN", value_delimiter = ',')]
    s3_website_domain: Vec<String>,
    #[command(flatten)]
    pub(crate) root_key: RootKeyArgs,
    #[command(flatten)]
    key_file: KeyFileArgs,
    #[command(flatten)]
    pub catalog: CatalogArgs,
    /// Comma-separated buckets to create at start, unless they exist.
    #[arg(long, value_name = "BUCKET", env = "DULSE_S3_BUCKETS", value_delimiter = ',')]
    s3_buckets: Vec<String>,
    /// Apply this file at start, as `dulse s3 apply` does, before S3 is ready.
    #[arg(long, value_name = "FILE", env = "DULSE_S3_APPLY")]
    s3_apply: Option<PathBuf>,
    /// Comma-separated domains for virtual-hosted requests to BUCKET.DOMAIN; '' allows path style only.
    #[arg(
        long,
        value_name = "DOMAIN",
        env = "DULSE_S3_DOMAIN",
        value_delimiter = ',',
        default_value = "localhost"
    )]
    s3_domain: Vec<String>,
    /// Append a JSON line for each S3 request and each other change to this file; - is standard output.
    #[arg(long, value_name = "PATH", env = "DULSE_S3_ACCESS_LOG")]
    s3_access_log: Option<PathBuf>,
    /// Append the access log's lines that have changes to this file too, to keep them longer.
    #[arg(long, value_name = "PATH", env = "DULSE_S3_CHANGE_LOG")]
    s3_change_log: Option<PathBuf>,
    /// Comma-separated addresses and CIDR blocks of reverse proxies. Their X-Forwarded-For and
    /// X-Forwarded-Proto describe the client to S3 policies and the access log.
    #[arg(long, value_name = "CIDR", env = "DULSE_TRUSTED_PROXIES", value_delimiter = ',')]
    trusted_proxies: Vec<String>,
    /// How long deleted or overwritten S3 data is kept before garbage collection, from 1s to 1d;
    /// the same on all gateways.
    #[arg(long, value_name = "TIME", env = "DULSE_S3_GC_GRACE", default_value = "15m", value_parser = parse_grace)]
    s3_gc_grace: Duration,
    /// Whether /metrics includes each bucket's name, usage and quota. Anyone who reaches the port can read them.
    #[arg(
        long,
        value_name = "BOOL",
        env = "DULSE_S3_BUCKET_METRICS",
        num_args = 0..=1,
        default_missing_value = "true",
        default_value = "false",
        value_parser = clap::builder::BoolishValueParser::new(),
        action = clap::ArgAction::Set
    )]
    s3_bucket_metrics: bool,
}

/// The address of a separate port for the console or for websites.
#[derive(Clone, Debug)]
pub struct PortAddress {
    /// The address to bind. `None` to bind the same address as the other ports.
    pub host: Option<String>,
    pub port: u16,
}

/// The URL to which the S3 port redirects browsers. `None` turns the redirect off.
#[derive(Clone, Debug)]
pub struct ConsoleUrl(Option<String>);

pub struct WebsiteSettings {
    pub address: PortAddress,
    domains: Vec<WebsiteDomain>,
}

struct WebsiteDomain {
    name: String,
    /// Whether the domain's public URL uses `https`, and that URL's explicit port. None if only a
    /// host name was given.
    url: Option<(bool, Option<u16>)>,
}

impl WebsiteSettings {
    /// The domains, scheme and port of websites' public URLs. `is_tls` and `port` describe the
    /// opened port, and apply unless the first domain was given as a URL.
    pub(crate) fn hosts(&self, is_tls: bool, port: u16) -> WebsiteHosts {
        let default_port = if is_tls { 443 } else { 80 };
        let own = (is_tls, Some(port).filter(|port| *port != default_port));
        let (is_tls, port) = self.domains.first().and_then(|first| first.url).unwrap_or(own);
        let domains = self.domains.iter().map(|domain| domain.name.clone()).collect();
        WebsiteHosts { domains, is_tls, port }
    }
}

/// A gateway's validated flags and the contents of the files that they name, read before anything
/// starts.
pub struct S3Settings {
    pub port: u16,
    pub console: Option<PortAddress>,
    pub(crate) website: Option<WebsiteSettings>,
    pub keys: Option<Keys>,
    pub key_file: Option<KeyFile>,
    pub database: Option<Arc<dyn Database>>,
    pub(crate) provisioning: Provisioning,
    console_url: Option<ConsoleUrl>,
    pub config: PortConfig,
    pub(crate) gc_grace: Duration,
    pub(crate) has_bucket_metrics: bool,
}

impl S3Settings {
    /// Where the S3 port redirects browsers, if anywhere. `port` is the console's own port, if it
    /// has one.
    pub(crate) fn console_location(&self, port: Option<u16>) -> Option<ConsoleLocation> {
        match &self.console_url {
            Some(ConsoleUrl(url)) => url.clone().map(ConsoleLocation::Url),
            None => port.map(ConsoleLocation::Port),
        }
    }
}

impl S3Args {
    fn access_log(&self) -> Result<Option<AccessLog>, Exit> {
        let unusable = |flag: &str, path: &Path, error| {
            Exit::Usage(format!("cannot open {flag} {}: {error}", path.display()))
        };
        let open = |path| AccessLog::open(path).map_err(|it| unusable("--s3-access-log", path, it));
        let log = self.s3_access_log.as_deref().map(open).transpose()?;
        let Some(path) = &self.s3_change_log else { return Ok(log) };
        let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
        if self.s3_access_log.as_ref().map(absolute) == Some(absolute(path)) {
            return Err(Exit::Usage("--s3-change-log and --s3-access-log must differ".to_owned()));
        }
        let log = AccessLog::with_change_log(log, path);
        log.map(Some).map_err(|error| unusable("--s3-change-log", path, error))
    }

    pub fn read(&self, data_dirs: &[PathBuf]) -> Result<S3Settings, Exit> {
        let keys = self.root_key.read()?;
        self.key_file.refuse_inside(data_dirs)?;
        let key_file = self.key_file.read()?;
        let buckets = read_list("--s3-buckets", &self.s3_buckets, |name| {
            check_bucket_name(name).map(|()| name.to_owned())
        })?;
        let mut config = PortConfig {
            domains: read_list("--s3-domain", &self.s3_domain, domain)?,
            ..PortConfig::default()
        };
        if self.s3_domain == ["localhost"] {
            config.domains.extend(minio_domains());
        }
        let proxies = self.trusted_proxies.iter().flat_map(|entry| entry.split_whitespace());
        config.trusted_proxies = TrustedProxies::parse(proxies)
            .map_err(|error| Exit::Usage(format!("--trusted-proxies: {error}")))?;
        config.access_log = self.access_log()?;
        let mut file = self.s3_apply.as_deref().map(DeclarationFile::read).transpose()?;
        let mut variables = DeclarationFile::of_minio()?;
        let rules = file.iter_mut().chain(&mut variables).find_map(|it| it.default_cors.take());
        config.default_cors = rules.unwrap_or_default();
        let provisioning = Provisioning {
            file: file.map(|it| it.declaration),
            variables: variables.map(|it| it.declaration),
            buckets: buckets.into_iter().collect(),
            root_key: keys.clone(),
        };
        Ok(S3Settings {
            port: self.s3_port,
            console: self.s3_console.clone(),
            website: self.website()?,
            keys,
            key_file,
            database: self.catalog.database()?,
            provisioning,
            console_url: self.s3_console_url.clone(),
            config,
            gc_grace: self.s3_gc_grace,
            has_bucket_metrics: self.s3_bucket_metrics,
        })
    }

    fn website(&self) -> Result<Option<WebsiteSettings>, Exit> {
        let mut domains =
            read_list("--s3-website-domain", &self.s3_website_domain, website_domain)?;
        let Some(address) = self.s3_website.clone() else {
            if domains.is_empty() {
                return Ok(None);
            }
            return Err(Exit::Usage("--s3-website-domain requires --s3-website PORT".to_owned()));
        };
        if self.s3_website_domain.is_empty() {
            domains.push(WebsiteDomain { name: "localhost".to_owned(), url: None });
        }
        Ok(Some(WebsiteSettings { address, domains }))
    }
}

/// Parses each entry of a list flag with `read`, ignoring spaces and empty entries.
fn read_list<T>(
    flag: &str,
    entries: &[String],
    read: impl Fn(&str) -> Result<T, String>,
) -> Result<Vec<T>, Exit> {
    let names = entries.iter().flat_map(|entry| entry.split_whitespace());
    names.map(|name| read(name).map_err(|error| Exit::Usage(format!("{flag}: {error}")))).collect()
}

/// Validates and normalizes a domain name. It also accepts the spellings of DNS records and
/// certificates, such as `*.example.com.`
fn domain(text: &str) -> Result<String, String> {
    let name = text.trim_start_matches("*.").trim_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    if name.split('.').all(is_label) && name.parse::<IpAddr>().is_err() {
        return Ok(name);
    }
    Err(format!("invalid domain {text:?}: expected a host name without scheme or port"))
}

fn website_domain(text: &str) -> Result<WebsiteDomain, String> {
    let invalid =
        || format!("invalid domain {text:?}: expected a host name, or a URL without a path");
    let (is_tls, authority) = match text.split_once("://") {
        None => return Ok(WebsiteDomain { name: domain(text).map_err(|_| invalid())?, url: None }),
        Some(("http", rest)) => (false, rest.trim_end_matches('/')),
        Some(("https", rest)) => (true, rest.trim_end_matches('/')),
        Some(_) => return Err(invalid()),
    };
    let (name, port) = match authority.split_once(':') {
        Some((name, port)) => (name, Some(port.parse().map_err(|_| invalid())?)),
        None => (authority, None),
    };
    Ok(WebsiteDomain { name: domain(name).map_err(|_| invalid())?, url: Some((is_tls, port)) })
}

/// The domains in `MINIO_DOMAIN`, each also as `minio.DOMAIN`, which MinIO treats as an endpoint
/// and not as a bucket. Invalid entries are only logged, because applications put URLs into this
/// variable too.
fn minio_domains() -> Vec<String> {
    let list = std::env::var("MINIO_DOMAIN").unwrap_or_default();
    let entries = list.split(',').flat_map(str::split_whitespace);
    let warn = |_: &String| tracing::warn!("ignoring a part of MINIO_DOMAIN that is no host name");
    let names = entries.filter_map(|text| domain(text).inspect_err(warn).ok());
    names.flat_map(|name| [format!("minio.{name}"), name]).collect()
}

fn parse_address(text: &str) -> Result<PortAddress, &'static str> {
    let (host, port) = text.rsplit_once(':').unwrap_or(("", text));
    let port = port.parse().map_err(|_| "expected PORT or HOST:PORT")?;
    Ok(PortAddress { host: Some(host.to_owned()).filter(|host| !host.is_empty()), port })
}

pub fn parse_console_url(text: &str) -> Result<ConsoleUrl, String> {
    /// The longest URL that browsers and proxies reliably accept.
    const MAX_BYTES: usize = 2_000;
    let rest = text.strip_prefix("https://").or(text.strip_prefix("http://"));
    let is_url = rest.is_some_and(|rest| !rest.is_empty())
        && text.len() <= MAX_BYTES
        && text.bytes().all(|byte| byte.is_ascii_graphic());
    match text {
        "off" => Ok(ConsoleUrl(None)),
        url if is_url => Ok(ConsoleUrl(Some(url.to_owned()))),
        _ => Err(format!(
            "expected off, or an http:// or https:// URL of up to {MAX_BYTES} ASCII characters"
        )),
    }
}

fn parse_grace(text: &str) -> Result<Duration, String> {
    let grace = parse_interval(text)?;
    match grace.as_secs() {
        1..=86_400 => Ok(grace),
        _ => Err("it must be between 1s and 1d".to_owned()),
    }
}
