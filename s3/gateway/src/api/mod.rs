//! The S3 protocol. `pipeline` processes a request, `routes` lists the operations, and their
//! handlers are in a folder for each subject.

pub mod admin_api;
pub mod authorization;
pub mod bucket;
mod context;
mod documents;
pub mod error_codes;
pub mod errors;
mod fields;
pub mod foreign;
pub mod handler;
mod listing;
mod object;
mod pipeline;
mod port;
pub mod request;
pub mod response;
pub mod routes;
pub mod signing;
mod website;

pub use bucket::cors::DefaultCors;
pub use port::{GatewayPort, PortConfig, console_redirect::ConsoleLocation};
pub use request::{head::check_bucket_name, proxies::TrustedProxies};
pub use response::access_log::AccessLog;
pub use website::{WebsiteHosts, WebsitePort};
