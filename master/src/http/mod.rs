//! The master's routes: the client API and status pages on the public port, and the cluster port.
//!
//! Handlers parse, call the layers below and render. They decide nothing. Errors are `Problem`s,
//! which the listener turns into responses.

mod actions;
mod admin_auth;
mod assign;
mod backup;
mod body_copy;
mod client_body;
mod client_location;
mod cluster;
mod collection;
mod collection_list;
mod console_port;
mod deprecated;
mod disk_usage;
mod events;
mod file_metadata;
mod file_pages;
mod grow;
mod health;
mod heartbeat;
mod local_server;
mod location_filter;
mod lookup;
mod openapi;
mod operator_routes;
mod overview;
mod page_routes;
mod params;
mod relay;
mod render;
mod restart;
mod routes;
mod server_list;
mod spool;
mod state;
mod status;
mod submit;
#[cfg(test)]
mod tests;
mod ui;
mod vacuum;
mod view;
mod volume_detail;

pub(crate) use cluster::cluster_routes;
pub use console_port::console_routes;
pub(crate) use local_server::LocalServer;
pub(crate) use operator_routes::operator_routes;
pub(crate) use page_routes::page_routes;
pub(crate) use relay::Relay;
pub(crate) use routes::public_router;
pub(crate) use state::{HttpState, Serving};
