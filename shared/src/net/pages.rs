//! What the web pages of all servers share: static assets, template helpers and response headers.
//!
//! Pages load nothing from other hosts, and remain readable without JavaScript. Their links to the
//! same server are relative, so that a proxy can serve them under any path.

use std::{fmt::Display, ops::Deref};

use axum::{
    Json,
    response::{IntoResponse, Response},
};
use http::{HeaderValue, Uri, header};

use crate::{
    duration::in_words,
    history::{History, Span},
    size::ByteSize,
    wire::{Code, DirReport, Problem},
};

const POLICY: HeaderValue = HeaderValue::from_static("default-src 'self'; frame-ancestors 'none'");

const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The static assets of the web pages, each with its path, content type and contents.
const ASSETS: &[(&str, &str, &str)] = &[
    ("/ui/style.css", CSS, include_str!("../../pages/style.css")),
    ("/ui/page.js", SCRIPT, include_str!("../../pages/page.js")),
    ("/ui/focus.js", SCRIPT, include_str!("../../pages/focus.js")),
    ("/ui/graphs.js", SCRIPT, include_str!("../../pages/graphs.js")),
    ("/ui/graph-points.js", SCRIPT, include_str!("../../pages/graph-points.js")),
    ("/ui/units.js", SCRIPT, include_str!("../../pages/units.js")),
    ("/ui/icon.svg", "image/svg+xml", include_str!("../../pages/icon.svg")),
    ("/ui/uplot.js", SCRIPT, include_str!("../../pages/uplot.js")),
    ("/ui/uplot.css", CSS, include_str!("../../pages/uplot.css")),
];

/// The layout that surrounds every page, and the formatting helpers for templates.
#[derive(Clone, Debug, Default)]
pub struct Frame {
    /// The address of a master, for links to the cluster's pages; empty on a master's own pages.
    pub cluster: String,
    /// The active tab, one of [`Frame::tabs`].
    pub tab: &'static str,
}

/// A part of a message that is either plain text or a command.
#[derive(PartialEq, Eq, Debug)]
pub struct MessagePart {
    pub text: String,
    pub is_code: bool,
}

impl Frame {
    /// The four tabs of the first release, with their paths. [`Frame::tabs`] returns all current
    /// tabs.
    pub const TABS: [(&'static str, &'static str); 4] = [
        ("Cluster", "/ui"),
        ("Volumes", "/ui/volumes"),
        ("Events", "/ui/events"),
        ("Files", "/ui/files"),
    ];

    /// Returns the title of each tab, and its path on a master.
    pub fn tabs(&self) -> Vec<(&'static str, &'static str)> {
        let [cluster, volumes, events, _] = Self::TABS;
        let files = ("Files", "/ui/fids");
        let s3 = ("S3", "/ui/s3");
        vec![cluster, files, s3, volumes, ("Collections", "/ui/collections"), events]
    }

    /// The CSS class of a disk's usage bar. The bar shows a warning when free space is below twice
    /// the reserve, as the alert does, or when the disk is at least 85 % full.
    pub fn disk_shade(&self, dir: &DirReport) -> &'static str {
        if dir.is_low {
            "bad"
        } else if dir.free_bytes / 2 < dir.min_free_bytes || dir.used_percent() >= 85 {
            "warn"
        } else {
            "good"
        }
    }

    pub fn is_at(&self, tab: &str) -> bool {
        self.tab == tab
    }

    /// Splits a message for `message.html`. Messages are written for the command line, and have
    /// their commands between backticks.
    pub fn parts(&self, message: &str) -> Vec<MessagePart> {
        let part = |(index, text): (usize, &str)| MessagePart {
            text: text.to_owned(),
            is_code: index % 2 == 1,
        };
        message.split('`').enumerate().map(part).collect()
    }

    pub fn bytes(&self, bytes: &u64) -> String {
        ByteSize(*bytes).to_string()
    }

    /// Formats a count with commas as thousands separators.
    pub fn count(&self, count: &u64) -> String {
        match count / 1_000 {
            0 => count.to_string(),
            thousands => format!("{},{:03}", self.count(&thousands), count % 1_000),
        }
    }

    /// Formats a per-second rate, with one decimal below 10.
    pub fn rate(&self, value: &f32) -> String {
        let digits = usize::from(*value > 0.0 && *value < 10.0);
        format!("{value:.digits$}")
    }

    pub fn millis(&self, value: &f32) -> String {
        format!("{value:.1} ms")
    }

    pub fn time(&self, secs: &u64) -> String {
        in_words(*secs)
    }

    /// Formats how long ago the Unix time `secs` was. A time of 0 gives "never".
    pub fn ago(&self, now_secs: &u64, secs: &u64) -> String {
        match secs {
            0 => "never".to_owned(),
            secs => format!("{} ago", in_words(now_secs.saturating_sub(*secs))),
        }
    }
}

/// The [`Frame`] of a page at a known path, to which it dereferences.
#[derive(Clone, Debug)]
pub struct PageFrame {
    /// The relative URL of the server's `/`, without the final slash.
    pub root: String,
    frame: Frame,
}

impl PageFrame {
    pub fn new(frame: Frame, uri: &Uri) -> Self {
        let root = match uri.path().matches('/').count() {
            0 | 1 => ".".to_owned(),
            slashes => vec![".."; slashes - 1].join("/"),
        };
        Self { root, frame }
    }

    /// The URL of a master's `/`, without the final slash.
    pub fn master(&self) -> &str {
        if self.cluster.is_empty() { &self.root } else { &self.cluster }
    }
}

impl Deref for PageFrame {
    type Target = Frame;

    fn deref(&self) -> &Frame {
        &self.frame
    }
}

/// The response for a static asset, if `path` is one.
pub fn asset(path: &str) -> Option<Response> {
    asset_among(ASSETS, path)
}

/// Like `asset`, but searches `assets`, whose entries are a path, a content type and the contents.
pub fn asset_among(assets: &'static [(&str, &str, &str)], path: &str) -> Option<Response> {
    let (_, kind, contents) = assets.iter().find(|(known, ..)| *known == path)?;
    // Cache briefly, because an upgrade changes the assets but not their URLs.
    let headers = [(header::CONTENT_TYPE, *kind), (header::CACHE_CONTROL, "max-age=60")];
    Some((headers, *contents).into_response())
}

/// The graph data as JSON: the last hour, or the last day with `span=day`.
pub fn graphs(history: &History, uri: &Uri) -> Response {
    let span = if uri.query() == Some("span=day") { Span::Day } else { Span::Hour };
    Json(history.of(span)).into_response()
}

/// The response for a rendered template, with a content security policy and caching disabled.
pub fn page(html: Result<String, impl Display>) -> Result<Response, Problem> {
    let html = html.map_err(|error| {
        Problem::new(Code::Internal, format!("cannot render the status page: {error}"))
    })?;
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8")),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
    ];
    Ok((headers, html).into_response())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_in_a_message_become_code() {
        let parts = Frame::default().parts("1.5 GB of 'a': run `dulse x 3MB`");
        let texts: Vec<_> = parts.iter().map(|part| (part.text.as_str(), part.is_code)).collect();
        assert_eq!(texts, [("1.5 GB of 'a': run ", false), ("dulse x 3MB", true), ("", false)]);
    }

    #[test]
    fn sizes_have_three_digits_and_a_space_and_counts_have_commas() {
        let frame = Frame::default();
        let sizes = [0, 1_023, 1_024, 4_100_000, 77_000_000_000, 252 << 30, u64::MAX];
        let expected = ["0 B", "1023 B", "1 KB", "3.91 MB", "71.7 GB", "252 GB", "16384 PB"];
        assert_eq!(sizes.map(|size| frame.bytes(&size)), expected);
        assert_eq!([0, 999, 1_000_020].map(|count| frame.count(&count)), ["0", "999", "1,000,020"]);
    }
}
