//! What SeaweedFS's listing of versions can skip at the end of a page. Pure.
//!
//! SeaweedFS fills a page by walking its directories in the order of their entries' names. That is
//! not the order of keys: `a/` precedes `a-b/`, and the versions of `a` are in the entry
//! `a.versions`. It then sorts the page, and resumes after its greatest key. So it skips what the
//! two orders put on different sides of that key. They differ only at characters up to `/`.

/// The keys that may lack some or all of their versions, because a page ended at a marker.
#[derive(PartialEq, Eq, Debug, Default)]
pub struct Gaps {
    /// Single keys: the marker, and some of its beginnings.
    pub keys: Vec<String>,
    /// Whole prefixes. Each is longer than that of the listing, so listing them in turn ends.
    pub prefixes: Vec<String>,
}

impl Gaps {
    pub fn at(marker: &str, listed_prefix: &str) -> Self {
        let mut gaps = Self::default();
        if marker.is_empty() || !marker.starts_with(listed_prefix) {
            return gaps;
        }
        gaps.keys.push(marker.to_owned());
        for (position, next) in marker.char_indices() {
            let stem = &marker[..position];
            let is_name = !matches!(stem.rsplit('/').next(), Some("" | "." | ".."));
            if position < listed_prefix.len() || next > '/' || !is_name {
                continue;
            }
            gaps.keys.push(stem.to_owned());
            let endings = if next == '/' { '\u{1}'..='.' } else { '/'..='/' };
            gaps.prefixes.extend(endings.map(|ending| format!("{stem}{ending}")));
        }
        gaps
    }
}

/// The prefix under which SeaweedFS lists the versions that a key got while versioning was enabled,
/// however many other keys begin with the key.
pub fn versions_prefix(key: &str) -> String {
    format!("{key}.versions")
}

/// Whether SeaweedFS is sure to reach `longer` only after all versions of `key`.
pub fn follows_versions(key: &str, longer: &str) -> bool {
    longer.strip_prefix(key).and_then(|rest| rest.chars().next()).is_some_and(|next| next > '/')
}
