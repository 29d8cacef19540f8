//! Replication traffic: between the members of a volume, and from the leading master to them.
//!
//! [`crate::replica`] decides what members send. Messages travel in order, over one connection per
//! volume and direction. If that breaks, messages may be lost, so the masters begin a new epoch.
//!
//! - `send`, `receive`: the two ends of a log stream, in the framing of `frame`.
//! - `ahead`: sends the data of a large upload before its record.
//! - `transfer`: replaces a replica by another's files.
//! - `staging`, `catch_up`: copy a volume to the target of a move, while it takes writes.
//! - `backup`, `restore`: send a volume to a backup, and receive one from it.
//! - `repair`, `intact_records`: fetch intact records for corrupt ones, and serve them.
//! - `unreadable`: finds the replicas that cannot be copied, because a read keeps failing.
//! - `disposal`: removes surplus replicas, and serves an operator's choice between replicas.
//! - `exhausted`: tells primaries that a follower's disk is full.

mod ahead;
mod backup;
mod catch_up;
mod disposal;
mod exhausted;
mod frame;
mod intact_records;
mod member_scrub;
mod receive;
mod repair;
mod restore;
mod send;
mod staging;
mod transfer;
mod unreadable;

pub use self::send::Replicator;
pub(crate) use self::{
    ahead::SendAhead,
    disposal::{member_log, remove_surplus},
    exhausted::warn_primaries,
    receive::routes,
    repair::copy_from_members,
};
