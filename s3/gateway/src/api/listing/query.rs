//! The parameters that all listings share, and the rows that they select.

use std::borrow::Cow;

use dulse_s3_store::metadata::{
    keys::{ObjectPath, Table},
    store::Store,
    walk::Walk,
};
use dulse_shared::wire::{Fold, behind_all};
use percent_encoding::{AsciiSet, utf8_percent_encode};

use crate::api::{
    context::Context,
    errors::{S3Result, s3_error},
    fields::MAX_KEYS,
    request::query::PATH,
};

/// The characters that `encoding-type=url` encodes.
const NAMES: &AsciiSet = &PATH.remove(b'*');

pub(super) struct ListQuery<'a> {
    pub(super) bucket: &'a str,
    pub(super) prefix: &'a str,
    pub(super) delimiter: Option<&'a str>,
    /// The marker: only later keys are listed.
    pub(super) after: &'a str,
    pub(super) limit: i32,
    pub(super) is_encoded: bool,
}

impl<'a> ListQuery<'a> {
    /// Parses a listing's parameters. `after` is the marker, and `limit_name` names the page size
    /// parameter, such as `max-keys`.
    pub(super) fn of(cx: &'a Context, after: &'a str, limit_name: &str) -> S3Result<Self> {
        let parameters = &cx.head.query;
        let parse = |text: &str| {
            text.parse().ok().filter(|limit: &i32| *limit >= 0).ok_or_else(|| {
                s3_error!(
                    InvalidArgument,
                    "{limit_name} must be an integer between 0 and {}",
                    i32::MAX
                )
                .with_argument(limit_name, text)
            })
        };
        Ok(Self {
            bucket: &cx.head.bucket,
            prefix: parameters.get("prefix").unwrap_or_default(),
            delimiter: parameters.get("delimiter").filter(|text| !text.is_empty()),
            after,
            limit: parameters.get(limit_name).map_or(Ok(MAX_KEYS), parse)?.min(MAX_KEYS),
            is_encoded: parameters.get("encoding-type") == Some("url"),
        })
    }
}

impl ListQuery<'_> {
    /// Percent-encodes a key or prefix for the response if the client asked for
    /// `encoding-type=url`.
    pub(super) fn encode<'a>(&self, name: &'a str) -> Cow<'a, str> {
        if self.is_encoded { utf8_percent_encode(name, NAMES).into() } else { name.into() }
    }

    /// Scans the rows of a table after the marker. For the marker's own key, `last` is the last
    /// version or upload id that was listed: the scan then includes the later ids, and the current
    /// version, whose row has no id.
    pub(super) fn walk<'a>(&self, store: &'a Store, table: Table, last: Option<&str>) -> Walk<'a> {
        let all = table.in_bucket(self.bucket);
        let whole = format!("{all}{}", self.prefix);
        let fold =
            self.delimiter.map(|text| Fold { behind: whole.len(), delimiter: text.to_owned() });
        let after = format!("{all}{}", self.after);
        let from = match fold.as_ref().and_then(|fold| fold.prefix_of(&after)) {
            _ if self.after.is_empty() => String::new(),
            // Skip the common prefix that contains the marker. Listing it only when it has keys
            // after the marker would reveal their names to a caller who may not list them.
            Some(prefix) => behind_all(prefix).unwrap_or_default(),
            _ if table == Table::Objects && last.is_some() => after,
            _ => format!("{after}\0{}\0", last.unwrap_or("\u{10ffff}")),
        };
        store
            .walk(whole)
            .starting_at(from)
            .folded(fold)
            .page_size(self.limit.unsigned_abs() as usize + 1)
    }

    /// Whether the marker's key is under the prefix and is not folded into a common prefix.
    /// Otherwise its versions are not even read.
    pub(super) fn shows_marker_key(&self) -> bool {
        let name = self.after.strip_prefix(self.prefix).filter(|_| !self.after.is_empty());
        name.is_some_and(|name| self.delimiter.is_none_or(|delimiter| !name.contains(delimiter)))
    }

    /// Extracts the object key or common prefix from a catalog row's key.
    pub(super) fn name<'a>(&self, key: &'a str) -> &'a str {
        ObjectPath::of_row(key).key
    }
}
