//! In-memory state that a loop shares with the routes and with other loops. None of it is replicated.
//!
//! A board holds data and queries on it. The work is done in the layer of the same name.

mod access;
mod coding;
mod colocation;
mod command_lines;
mod commits;
mod convergence;
mod discrepancies;
mod events;
mod gateways;
mod masters;
mod onsets;
mod progress;
mod stop_turn;

pub(crate) use access::{AccessBoard, AccessSettings};
pub(crate) use coding::{CodingBoard, CodingSettings, CodingSurvey, is_rebuilding, spare_shards};
pub(crate) use colocation::ColocationBoard;
pub use colocation::{Colocation, Colocations, MasterMovePermit};
pub(crate) use commits::CommitBoard;
pub(crate) use convergence::{ConvergenceBoard, ConvergenceSettings};
pub(crate) use discrepancies::DiscrepancyBoard;
pub use events::EventScope;
pub(crate) use events::{EventBoard, ListedEvent};
pub(crate) use gateways::GatewayBoard;
pub use gateways::GatewayView;
pub(crate) use masters::{MasterBoard, MasterProbe};
pub(crate) use onsets::{Awaited, OnsetBoard};
pub(crate) use progress::ProgressBoard;
pub(crate) use stop_turn::{StopTurn, StopTurns};
