//! Calls between servers over a framed connection, which cost a fraction of an HTTP request.
//!
//! A client upgrades a `GET` of a cluster port's route, so TLS and the route's access checks apply
//! as to any request. Concurrent calls share the connection, waiting frames share a write, and
//! responses return in any order. A call is executed at most once.
//!
//! Each route has connections of its own, so that a read never waits behind a large commit.

mod client;
mod frame;
mod route;
mod server;
#[cfg(test)]
mod tests;

pub use route::{CallClient, Calls, Encoding};
pub use server::serve_calls;
