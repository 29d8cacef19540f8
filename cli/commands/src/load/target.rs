//! What the benchmark needs from the API that it measures.

use std::{fmt::Display, hash::Hash};

use axum::body::Bytes;
use dulse_shared::id::Fid;
use serde::Serialize;

use super::payload::Verifier;

/// The result of a delete that did not fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Deletion {
    Deleted,
    NotFound,
}

/// An API that stores objects. Errors are messages for the user.
pub(crate) trait Target: Send + Sync + 'static {
    /// The identifier of an object that this run wrote. A key never refers to anyone else's data.
    type Key: Copy + Eq + Hash + Display + Send + Sync + 'static;

    /// The API's name in the report: `fid` or `s3`.
    const API: &'static str;

    /// Checks that the cluster is usable, and creates what the writes need.
    fn prepare(&self) -> impl Future<Output = Result<(), String>>;

    /// Stores object number `index`. Calls `on_attempt` with each key before anything is written
    /// under it.
    fn write(
        &self,
        index: u32,
        content: Bytes,
        on_attempt: impl Fn(Self::Key) + Send + Sync,
    ) -> impl Future<Output = Result<Self::Key, String>> + Send;

    fn read(
        &self,
        key: Self::Key,
        verifier: &mut Verifier,
    ) -> impl Future<Output = Result<(), String>> + Send;

    fn delete(&self, key: Self::Key) -> impl Future<Output = Result<Deletion, String>> + Send;

    /// Removes what [`Target::prepare`] created.
    fn tear_down(&self) -> impl Future<Output = Result<(), String>>;

    /// Returns where the remaining objects can be found, which may involve writing `keys` to a
    /// file. Returns `None` if nothing remains.
    fn location(&self, keys: &[Self::Key]) -> Option<ObjectLocation>;
}

/// Where to find the objects that a run did not delete.
#[derive(PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ObjectLocation {
    Bucket(String),
    /// A file with one fid per line.
    FidFile(String),
    /// The list of fids itself, used if the fid file could not be written.
    Fids(Vec<Fid>),
}
