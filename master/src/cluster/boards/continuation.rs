//! The progress of a survivor's recovery, which `dulse cluster forget` reads.

use std::collections::BTreeMap;

use dulse_shared::{id::ServerId, wire::Incarnation};
use parking_lot::Mutex;

/// The servers that the last round waited for.
#[derive(Default)]
pub(crate) struct AwaitedServers(pub(crate) Mutex<BTreeMap<ServerId, Incarnation>>);
