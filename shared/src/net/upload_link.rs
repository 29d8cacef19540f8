//! What an *upload link* permits: the first upload to one fid, within limits of size and type.

use std::{collections::BTreeMap, fmt, str::FromStr, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{form::Metadata, id::Fid};

/// The longest time for which a link is valid.
pub const MAX_VALIDITY: Duration = Duration::from_secs(24 * 3600);
/// The size of the largest file that a link can permit, as a multiple of the largest needle: 250 GiB.
pub const MAX_NEEDLES: u64 = 1_000;
/// The maximum length of a list of types, which is part of the link's URL.
const MAX_TYPES_BYTES: usize = 512;

/// The claims of a link's token. It has no claim `fid`, so a server that knows no links refuses it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UploadLink {
    #[serde(rename = "upload")]
    pub fid: Fid,
    #[serde(rename = "maxSize", default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    #[serde(rename = "type", default, skip_serializing_if = "Option::is_none")]
    pub types: Option<MediaRanges>,
    /// What is stored with the file, as if by `Seaweed-` headers.
    #[serde(default, skip_serializing_if = "Metadata::is_empty")]
    pub meta: Metadata,
    /// The parameters of `/dir/assign` that restrict the servers. They apply to each chunk.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub location: BTreeMap<String, String>,
}

/// Content types such as `image/png` or `image/*`, separated by commas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MediaRanges(Vec<(String, String)>);

impl MediaRanges {
    /// Whether a `Content-Type` is among the ranges. Browsers take the last type of a list, so a list
    /// never is. A comma between codecs makes no list.
    pub fn admit(&self, content_type: &str) -> bool {
        let essence = content_type.split(';').next().and_then(type_and_subtype);
        let is_list = content_type.split_once(',').is_some_and(|(_, rest)| rest.contains('/'));
        let Some((kind, subtype)) = essence.filter(|_| !is_list) else {
            return false;
        };
        self.0.iter().any(|range| range.0 == kind && (range.1 == "*" || range.1 == subtype))
    }

    /// Whether a file name has no extension, or one of a type among the ranges.
    pub fn admit_name(&self, name: &str) -> bool {
        match name.rsplit_once('.') {
            Some((_, extension)) => {
                mime_guess::from_ext(extension).iter_raw().any(|known| self.admit(known))
            }
            // Browsers decode percent signs and MIME encoded words, which could hide an extension.
            None => !name.contains('%') && !name.contains("=?"),
        }
    }
}

fn type_and_subtype(text: &str) -> Option<(String, String)> {
    let is_name = |name: &str| {
        !name.is_empty()
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte))
    };
    let (kind, subtype) = text.trim().split_once('/')?;
    (is_name(kind) && (subtype == "*" || is_name(subtype)))
        .then(|| (kind.to_ascii_lowercase(), subtype.to_ascii_lowercase()))
}

impl FromStr for MediaRanges {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let ranges = text.split(',').map(type_and_subtype).collect::<Option<_>>();
        ranges.filter(|_| text.len() <= MAX_TYPES_BYTES).map(Self).ok_or_else(|| {
            format!(
                "expected up to {MAX_TYPES_BYTES} bytes of types such as image/*,application/pdf; in \
                 a URL, write + as %2B"
            )
        })
    }
}

impl fmt::Display for MediaRanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges: Vec<_> =
            self.0.iter().map(|(kind, subtype)| format!("{kind}/{subtype}")).collect();
        f.write_str(&ranges.join(","))
    }
}

crate::json_text!(MediaRanges);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_is_admitted_only_as_a_browser_would_read_it() {
        let ranges: MediaRanges = "image/*, Application/PDF".parse().unwrap();
        for admitted in [
            "image/png",
            "image/avif;codecs=a,b",
            "IMAGE/svg+xml; charset=utf-8",
            "application/pdf",
        ] {
            assert!(ranges.admit(admitted), "{admitted}");
        }
        let lists = ["image/png, text/html", "image/png;,text/html"];
        for refused in
            ["", "image", "image/", "image/p ng", "application/pdfx", "text/html;image/png"]
        {
            assert!(!ranges.admit(refused), "{refused}");
        }
        assert!(!lists.iter().any(|list| ranges.admit(list)));
        for invalid in ["", "*/*", "image", ".png", "image/svg xml", "image/png,"] {
            assert!(invalid.parse::<MediaRanges>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_name_is_admitted_only_if_no_browser_saves_it_as_another_type() {
        let ranges: MediaRanges = "image/*,text/x-markdown".parse().unwrap();
        for admitted in ["", "photo", "a.exe.JPG", "100%.png", "notes.md"] {
            assert!(ranges.admit_name(admitted), "{admitted}");
        }
        for refused in
            ["a.png.exe", "a.exe.", "a.exe ", ".profile", "a%2Eexe", "a =?utf-8?Q?=2Eexe?="]
        {
            assert!(!ranges.admit_name(refused), "{refused}");
        }
    }
}
