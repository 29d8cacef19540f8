//! The reference model of one S3 key: a stack of versions, and what each request may do to it.
//!
//! Every upload has a different body, so an ETag identifies its write.

use std::fmt;

use crate::{history::Moment, linearizability::Request};

/// The bucket without versioning.
pub const PLAIN: &str = "plain";
/// The bucket with versioning.
pub const VERSIONED: &str = "versioned";

/// An object version or a delete marker.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Version {
    /// The ETag, or `None` for a delete marker.
    pub etag: Option<String>,
    /// The version id. `None` without versioning, or if the response that named it was lost.
    pub id: Option<String>,
}

/// The precondition of a write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Condition {
    Always,
    IfAbsent,
    IfMatch(String),
}

/// What a request did or saw.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// A PUT, the completion of a multipart upload, or a DELETE without a version id.
    Write(Condition, Version),
    /// A write whose precondition failed.
    Rejected(Condition),
    /// The deletion of the version with this id.
    DeleteVersion(String),
    /// The current ETag, from a GET or a listing.
    Read(Option<String>),
    /// The ETag of the version with this id, from a GET.
    ReadVersion(String, Option<String>),
    /// All versions and markers in any order, from a listing while nothing is written.
    Versions(Vec<Version>),
    /// A response that is wrong in every state.
    Invalid(String),
}

/// One request, as far as it concerns one key.
#[derive(Clone, Debug)]
pub struct Operation {
    /// `bucket/key`.
    pub path: String,
    /// The S3 operation.
    pub name: &'static str,
    pub gateway: String,
    pub start: Moment,
    /// `None` if the outcome is unknown: the request then takes effect at most once, at any time
    /// after its start.
    pub end: Option<Moment>,
    pub event: Event,
}

impl Condition {
    fn holds(&self, current: Option<&String>) -> bool {
        match self {
            Self::Always => true,
            Self::IfAbsent => current.is_none(),
            Self::IfMatch(etag) => current == Some(etag),
        }
    }
}

impl Request for &Operation {
    /// The key's versions, oldest first.
    type State = Vec<Version>;

    fn start(&self) -> Moment {
        self.start
    }

    fn end(&self) -> Option<Moment> {
        self.end
    }

    fn apply(&self, before: &Vec<Version>) -> Option<Vec<Version>> {
        let current = before.last().and_then(|version| version.etag.as_ref());
        let mut after = before.clone();
        let is_possible = match &self.event {
            Event::Write(condition, version) => {
                if !self.path.starts_with(VERSIONED) {
                    after.clear();
                }
                after.push(version.clone());
                condition.holds(current)
            }
            Event::Rejected(condition) => !condition.holds(current),
            Event::DeleteVersion(id) => {
                after.retain(|version| version.id.as_ref() != Some(id));
                true
            }
            Event::Read(etag) => current == etag.as_ref(),
            Event::ReadVersion(id, etag) => {
                let version = before.iter().find(|version| version.id.as_ref() == Some(id));
                version.and_then(|version| version.etag.as_ref()) == etag.as_ref()
            }
            Event::Versions(listed) => {
                sorted_etags(listed) == sorted_etags(before)
                    && before.iter().all(|version| version.id.is_none() || listed.contains(version))
            }
            Event::Invalid(_) => false,
        };
        is_possible.then_some(after)
    }
}

fn sorted_etags(versions: &[Version]) -> Vec<&Option<String>> {
    let mut etags: Vec<_> = versions.iter().map(|version| &version.etag).collect();
    etags.sort();
    etags
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, name, gateway, start, end, event } = self;
        let end = end.map_or_else(|| "unknown".to_owned(), |end| end.to_string());
        write!(f, "{start}..{end} {name} {path} at {gateway}: {event:?}")
    }
}
