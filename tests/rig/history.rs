//! The history of a run: client requests, their outcomes and the partitions, all on one clock.
//!
//! Clients record a history, checks read it, and the checks' tests construct one. Every request has
//! one of three outcomes: it succeeded, it failed without effect, or its effect is unknown.

use std::{fmt, time::Duration};

use dulse_shared::{
    clock::{BootTime, Clock},
    id::Fid,
};

/// Time since the run began.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Moment(pub Duration);

/// The clock of a run.
#[derive(Clone, Debug)]
pub struct Stopwatch {
    clock: Clock,
    begin: BootTime,
}

/// How a request ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome<T> {
    /// The request succeeded with this result.
    Ok(T),
    /// The request was refused or never reached a server, so it never takes effect.
    Failed(String),
    /// The request may take effect at any time after its start, or never.
    Unknown(String),
}

/// Identifies one write to a needle.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Version(pub u32);

/// The result of reading a needle.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Content {
    /// The complete body of this version.
    Version(Version),
    /// The needle does not exist.
    Absent,
    /// Bytes that no client wrote.
    Wrong(String),
}

/// A request and its outcome.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    Assign(Outcome<Fid>),
    Put(Fid, Version, Outcome<()>),
    Delete(Fid, Outcome<()>),
    Get(Fid, Outcome<Content>),
}

/// One request of one client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Operation {
    pub client: String,
    pub server: String,
    /// A time just before the request was sent.
    pub start: Moment,
    /// A time just after the response arrived or the request timed out.
    pub end: Moment,
    pub event: Event,
}

/// An interval in which a server was partitioned in at least one direction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Isolation {
    pub server: String,
    /// The time by which the partition was in effect.
    pub from: Moment,
    /// The earliest time at which the partition may have ended.
    pub until: Moment,
}

/// The history of a whole run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    /// The requests, in no particular order.
    pub operations: Vec<Operation>,
    /// The partitions of masters.
    pub isolations: Vec<Isolation>,
}

impl Stopwatch {
    pub fn start() -> Self {
        let clock = Clock::System;
        Self { begin: clock.boot(), clock }
    }

    pub fn now(&self) -> Moment {
        Moment(self.clock.since(self.begin))
    }
}

impl Moment {
    pub fn plus(self, by: Duration) -> Self {
        Self(self.0 + by)
    }

    /// The time since `earlier`, or zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl History {
    /// All assigned fids, each with its request.
    pub fn assigned(&self) -> impl Iterator<Item = (&Operation, Fid)> {
        self.operations.iter().filter_map(|operation| match operation.event {
            Event::Assign(Outcome::Ok(fid)) => Some((operation, fid)),
            _ => None,
        })
    }

    /// Every needle that a put may have written.
    pub fn written(&self) -> Vec<Fid> {
        let puts = self.operations.iter().filter_map(|operation| match &operation.event {
            Event::Put(fid, _, Outcome::Ok(()) | Outcome::Unknown(_)) => Some(*fid),
            _ => None,
        });
        let mut fids: Vec<Fid> = puts.collect();
        fids.sort_by_key(|fid| fid.key);
        fids.dedup();
        fids
    }

    /// Formats one line per partition, then one per request in order of start time.
    pub fn lines(&self) -> String {
        let mut sorted: Vec<&Operation> = self.operations.iter().collect();
        sorted.sort_by_key(|operation| operation.start);
        let isolations = self.isolations.iter().map(|isolation| {
            let Isolation { server, from, until } = isolation;
            format!("{from}..{until} {server} is cut off\n")
        });
        isolations.chain(sorted.iter().map(|operation| format!("{operation}\n"))).collect()
    }

    /// A readable count of the requests by kind and outcome.
    pub fn summary(&self) -> String {
        let count = |name: &str| {
            let of_it = self.operations.iter().filter(|o| o.event.name() == name);
            let ways: Vec<&str> = of_it.map(|operation| operation.event.ending()).collect();
            let number = |way: &str| ways.iter().filter(|w| **w == way).count();
            format!("{} {name}s ({} unknown)", number("ok"), number("unknown"))
        };
        ["assign", "put", "get", "delete"].map(count).join(", ")
    }
}

impl Event {
    /// The needle that the request addresses. `None` for an assign.
    pub fn fid(&self) -> Option<Fid> {
        match self {
            Self::Assign(_) => None,
            Self::Put(fid, ..) | Self::Delete(fid, _) | Self::Get(fid, _) => Some(*fid),
        }
    }

    fn name(&self) -> &'static str {
        match self {
            Self::Assign(_) => "assign",
            Self::Put(..) => "put",
            Self::Delete(..) => "delete",
            Self::Get(..) => "get",
        }
    }

    fn ending(&self) -> &'static str {
        match self {
            Self::Assign(outcome) => outcome.name(),
            Self::Put(_, _, outcome) | Self::Delete(_, outcome) => outcome.name(),
            Self::Get(_, outcome) => outcome.name(),
        }
    }
}

impl<T> Outcome<T> {
    /// Maps the value of a successful outcome.
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Outcome<U> {
        match self {
            Self::Ok(value) => Outcome::Ok(change(value)),
            Self::Failed(why) => Outcome::Failed(why),
            Self::Unknown(why) => Outcome::Unknown(why),
        }
    }

    /// Parses a successful response with `read`. If that fails, the outcome is unknown.
    pub fn and_then_known<U>(self, read: impl FnOnce(T) -> Option<U>) -> Outcome<U> {
        match self {
            Self::Ok(value) => read(value)
                .map_or_else(|| Outcome::Unknown("it cannot be read".to_owned()), Outcome::Ok),
            Self::Failed(why) => Outcome::Failed(why),
            Self::Unknown(why) => Outcome::Unknown(why),
        }
    }

    fn name(&self) -> &'static str {
        match self {
            Self::Ok(_) => "ok",
            Self::Failed(_) => "failed",
            Self::Unknown(_) => "unknown",
        }
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.4}", self.0.as_secs_f64())
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { client, server, start, end, event } = self;
        write!(f, "{start}..{end} {client} -> {server}: {event}")
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Assign(Outcome::Ok(fid)) => write!(f, "assign: {fid}"),
            Self::Assign(other) => write!(f, "assign: {other:?}"),
            Self::Put(fid, version, outcome) => write!(f, "put {fid} {version:?}: {outcome:?}"),
            Self::Delete(fid, outcome) => write!(f, "delete {fid}: {outcome:?}"),
            Self::Get(fid, outcome) => write!(f, "get {fid}: {outcome:?}"),
        }
    }
}
