//! Which bucket a `Host` header selects, and the address of a bucket's website. Pure.

use crate::api::request::head::check_bucket_name;

/// How visitors reach the website port.
#[derive(Clone, Debug, Default)]
pub struct WebsiteHosts {
    /// Lowercase host names under which `BUCKET.DOMAIN` selects a bucket. The first is used in the
    /// website URLs that are shown to users.
    pub domains: Vec<String>,
    /// Whether the website URLs that are shown use `https`. They may be a proxy's URLs.
    pub is_tls: bool,
    /// The port in the website URLs that are shown. `None` for the default port of their scheme.
    pub port: Option<u16>,
}

/// A `Host` header that selects a bucket.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct SiteHost {
    pub(super) bucket: String,
    /// The host name. It consists only of a valid bucket name and a configured domain, so it is
    /// safe in a URL.
    pub(super) name: String,
    pub(super) port: Option<u16>,
}

impl WebsiteHosts {
    /// Finds the bucket that a `Host` header selects. `BUCKET.DOMAIN` always selects `BUCKET`, even
    /// if that does not exist, and never a bucket named like the whole host. Otherwise the creator
    /// of either bucket could take over the other's visitors.
    pub(super) fn select(&self, header: &str) -> Option<SiteHost> {
        let (name, port) = match header.split_once(':') {
            Some((name, port)) => (name, Some(port.parse().ok()?)),
            None => (header, None),
        };
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let prefixes = self.domains.iter().filter_map(|domain| {
            if name == *domain {
                return Some("");
            }
            name.strip_suffix(domain)?.strip_suffix('.')
        });
        let prefix = prefixes.min_by_key(|prefix| prefix.len());
        let bucket = prefix.filter(|prefix| !prefix.is_empty()).unwrap_or(&name).to_owned();
        check_bucket_name(&bucket).ok()?;
        Some(SiteHost { bucket, name, port })
    }

    pub(super) fn host_of(&self, bucket: &str) -> SiteHost {
        let name = match self.domains.first() {
            Some(domain) => format!("{bucket}.{domain}"),
            None => bucket.to_owned(),
        };
        SiteHost { bucket: bucket.to_owned(), name, port: self.port }
    }
}

impl SiteHost {
    pub(super) fn authority(&self) -> String {
        match self.port {
            Some(port) => format!("{}:{port}", self.name),
            None => self.name.clone(),
        }
    }
}

pub(super) fn scheme(is_tls: bool) -> &'static str {
    if is_tls { "https" } else { "http" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_selects_one_bucket_or_none() {
        let domains = vec!["example.com".to_owned(), "sites.example.com".to_owned()];
        let hosts = WebsiteHosts { domains, ..WebsiteHosts::default() };
        for (header, bucket) in [
            ("docs.sites.example.com", Some("docs")),
            ("Docs.Example.COM.:8080", Some("docs")),
            ("a.b.c.example.com", Some("a.b.c")),
            ("sites.example.com", Some("sites.example.com")),
            ("www.example.org:443", Some("www.example.org")),
            ("notexample.com", Some("notexample.com")),
            ("ab.example.com", None),
            ("docs.example.com:80@other.org", None),
            ("other.org/.example.com", None),
            ("127.0.0.1:8080", None),
            ("[::1]:8080", None),
            ("", None),
        ] {
            assert_eq!(hosts.select(header).map(|it| it.bucket).as_deref(), bucket, "{header}");
        }
    }
}
