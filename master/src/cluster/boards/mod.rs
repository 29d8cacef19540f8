//! In-memory state that a loop shares with the routes and with other loops. None of it is replicated.
//!
//! A board holds data and queries on it. The work is done in the layer of the same name.

mod coding;
mod colocation;
mod commits;
mod convergence;
mod events;
mod gateways;
mod masters;
mod stop_turn;

pub(crate) use coding::{CodingBoard, CodingSettings, Survey, spare_shards};
pub use colocation::Colocation;
pub(crate) use colocation::{ColocationBoard, Colocations, Permission};
pub(crate) use commits::CommitBoard;
pub(crate) use convergence::{ConvergenceBoard, Settings};
pub(crate) use events::{EventBoard, NumberedEvent, Scope};
pub(crate) use gateways::{GatewayBoard, GatewayView};
pub(crate) use masters::{MasterBoard, ProcessInfo};
pub(crate) use stop_turn::{StopTurn, StopTurns};
