//! Scripted histories of gateways that share background work.

mod cluster;
mod fixture;
mod idle;
mod ranges;
pub(super) mod renewals;
mod targets;
