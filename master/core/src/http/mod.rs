//! The master's routes for clients and servers, and its status as JSON.
//!
//! Handlers parse, call the layers below and render. They decide nothing. Errors are `Problem`s,
//! which the listener turns into responses.

mod assign;
mod body_copy;
mod client_body;
pub mod client_location;
pub mod cluster;
pub mod css;
pub mod disk_usage;
mod download_links;
mod events;
pub mod fid_writes;
mod health;
mod heartbeat;
mod local_server;
pub mod location_filter;
pub mod lookup;
pub mod overview;
pub mod params;
mod relay;
pub mod render;
pub mod routes;
mod spool;
pub mod state;
pub mod status;
mod submit;
mod trust;
mod upload_links;
pub mod view;

pub use cluster::cluster_routes;
pub use local_server::LocalServer;
pub use relay::Relay;
pub use routes::public_router;
pub use state::{HandlerContext, HttpState};
