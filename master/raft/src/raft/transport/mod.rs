//! The requests between masters: their bodies, their sender, and the routes that serve them.

pub(super) mod address_book;
mod commit_index;
pub(super) mod network;
pub(super) mod routes;
pub(super) mod rpc;
