//! Asks a master for a link with which a browser stores or reads one file.

use std::time::Duration;

use dulse_shared::{id::Fid, wire::DownloadLinkResponse};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::client::{AssignOptions, Client};
use crate::error::ClientError;

/// The placement and the limits of an upload by a link.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LinkOptions {
    /// The collection, replication and TTL.
    pub assign: AssignOptions,
    /// The maximum size of the file; `None` allows 256 MiB. A larger file must be sent by tus.
    pub max_bytes: Option<u64>,
    /// The allowed content types, such as `image/*`; none allows all.
    pub types: Vec<String>,
    /// How long the link is valid: 15 minutes by default, and at most a day.
    pub expires: Duration,
}

impl Default for LinkOptions {
    fn default() -> Self {
        let expires = Duration::from_secs(15 * 60);
        Self { assign: AssignOptions::default(), max_bytes: None, types: Vec::new(), expires }
    }
}

/// A URL that takes one upload, by PUT, POST or tus.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Link {
    /// The fid that the file will have.
    pub fid: Fid,
    pub upload_url: String,
}

impl Client {
    /// Makes an upload link. The cluster needs a write key, and must trust this client.
    pub async fn upload_link(&self, options: &LinkOptions) -> Result<Link, ClientError> {
        let mut query = vec![format!("expires={}s", options.expires.as_secs())];
        query.extend(options.max_bytes.map(|bytes| format!("maxSize={bytes}")));
        if !options.types.is_empty() {
            query.push(format!(
                "type={}",
                utf8_percent_encode(&options.types.join(","), NON_ALPHANUMERIC)
            ));
        }
        let assigned = self.assign_for(&options.assign, &query.join("&")).await?;
        if assigned.upload_url.is_empty() {
            let why = "the master makes no upload links: upgrade it".to_owned();
            return Err(ClientError::unreadable("/dir/assign", why));
        }
        Ok(Link { fid: assigned.fid, upload_url: assigned.upload_url })
    }

    /// Makes a download link, which is valid for up to a week. `parameters` are those of a thumbnail,
    /// `dl` or `response-content-disposition`. The cluster needs a read key, and must trust this client.
    pub async fn download_link(
        &self,
        fid: Fid,
        expires: Duration,
        parameters: &[(&str, &str)],
    ) -> Result<String, ClientError> {
        let encoded = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
        let mut path = format!("/dir/lookup?fileId={fid}&expires={}s", expires.as_secs());
        for (name, value) in parameters {
            path += &format!("&{}={}", encoded(name), encoded(value));
        }
        let link: DownloadLinkResponse = self.fetch_trusted(&path, self.timeouts.lookup).await?;
        Ok(link.download_url)
    }
}
