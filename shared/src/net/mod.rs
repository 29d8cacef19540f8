//! Listening, calling peers, background tasks, telemetry.

pub mod address;
pub mod admin_key;
pub mod batcher;
pub mod body_budget;
pub mod cluster_identity;
pub mod cluster_secret;
mod cluster_trust;
pub mod conditional;
pub mod connection_threads;
#[doc(hidden)]
pub mod disposition;
pub mod feature_level;
pub mod gateway;
mod head_timer;
pub mod incoming;
pub mod listening;
#[doc(hidden)]
pub mod metered;
pub mod metrics;
pub mod origin;
mod own_ports;
mod paced_body;
pub mod pages;
pub mod peer;
pub mod port;
pub mod public_tls;
pub mod public_url;
pub mod range;
pub mod reply;
mod secure_transport;
pub mod server;
pub mod server_verifier;
mod socket_memory;
pub mod table;
pub mod tasks;
pub mod telemetry;
pub mod token;
#[doc(hidden)]
pub mod wildcard;
mod write_limit;
