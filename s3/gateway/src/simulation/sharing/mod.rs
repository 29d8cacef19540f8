//! Scripted histories of gateways that share background work.

mod cluster;
mod fixture;
mod ranges;
mod targets;
